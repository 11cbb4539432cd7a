/// Finds the last transaction in a former primary's engine after a power cut.
///
/// With each commit, InnoDB stores the transaction's binlog coordinates in one of its rollback segments. Its crash
/// recovery reports the highest ones. They may be left from an earlier binlog, so they prove a position only if
/// the current binlog never reuses the file names of an earlier one.
///
/// The caller adds, in log order, the transactions that the primary logged after its checkpoint.
public struct EnginePositionResolver: Sendable {
    private let recorded: SourceBinlogPosition
    private var previous: SourceBinlogPosition
    private var isOrdered = true
    private var found: LSN?

    /// - Parameters:
    ///   - recorded: The coordinates that InnoDB reports.
    ///   - end: Coordinates that no transaction through `checkpoint` exceeds, and that all later ones do.
    public init(recorded: SourceBinlogPosition, checkpoint: LSN, end: SourceBinlogPosition) {
        self.recorded = recorded
        previous = end
        found = recorded <= end ? checkpoint : nil
    }

    public mutating func add(_ source: SourceBinlogPosition, at lsn: LSN) {
        // After RESET MASTER, or when the file number gains a digit, the highest coordinates are not the latest.
        if source <= previous { isOrdered = false }
        previous = source
        if source == recorded { found = lsn }
    }

    /// The entry through which the engine has every transaction, and after which it has none; nil if uncertain.
    public var position: LSN? { isOrdered ? found : nil }
}

extension SourceBinlogPosition: Comparable {
    /// The order in which InnoDB looks for its highest coordinates: by the bytes of the file name, then by offset.
    public static func < (a: Self, b: Self) -> Bool {
        a.file == b.file ? a.offset < b.offset : a.file.utf8.lexicographicallyPrecedes(b.file.utf8)
    }
}
