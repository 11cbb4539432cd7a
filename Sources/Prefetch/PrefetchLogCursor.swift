import ClusterCore
import DequeModule
import MariaDBWire
import NIOCore
import ReplicatedLog

/// Reads the row changes that a server has yet to apply, in small steps however large a transaction is.
///
/// It also reads entries that are not committed yet. Should one be discarded, a page was read in vain.
struct PrefetchLogCursor {
    enum Step {
        case rows([RowChange], of: GTID)
        /// The server has applied DDL, so table definitions may have changed.
        case definitionsChanged
        /// The log ends here, or continues with DDL that the server has not applied.
        case blocked
    }

    private let log: Log
    private var next: LSN
    private var entries: Deque<RaftLogEntry> = []
    /// The batches that follow ``entries``, still compressed.
    private var batches: Deque<LogBatch> = []
    private var scanner: BinlogChangeScanner?

    private static let readBytesMax: Int = 64 << 10
    private static let stepBytesMax: Int = 8 << 10
    /// A row that is larger than this is not prefetched.
    private static let eventBytesMax: Int = 1 << 20

    /// Starts after the last entry that the server has committed. A position can lack domains that were applied, so
    /// the first entry that it does not cover may be far too early. Blocks.
    init(_ log: Log, at sample: ApplierSample) throws {
        self.log = log
        func end(of position: GTIDPosition) throws -> LSN? { try position.gtids.compactMap(log.locate).max()?.next }
        next =
            try end(of: sample.position) ?? end(of: sample.replicaPosition)
            ?? log.start(for: GTIDPosition(sample.position.gtids + sample.replicaPosition.gtids))
    }

    /// Skips whatever `position` covers. Blocks.
    mutating func step(after position: GTIDPosition) throws -> Step {
        while let entry = try current() {
            let isStart: Bool = entry.kind == .transaction || entry.part == .first
            let isDDL: Bool = isStart && GTIDEvent(entry.body)?.flags.contains(.ddl) == true
            guard let gtid = entry.gtid, !position.covers(gtid) else {
                entries.removeFirst()
                if isDDL { return .definitionsChanged }
                continue
            }
            // Later rows may need the new definition, and a lookup must not hold a lock that the DDL waits for.
            if isDDL { return .blocked }
            if isStart { scanner = BinlogChangeScanner(eventBytesMax: Self.eventBytesMax) }
            return .rows(try readRows(), of: gtid)
        }
        return .blocked
    }

    private mutating func current() throws -> RaftLogEntry? {
        guard entries.isEmpty else { return entries.first }
        if batches.isEmpty { batches = Deque(try log.read(from: next, bytesMax: Self.readBytesMax)) }
        guard let batch = batches.popFirst() else { return nil }
        (entries, next) = (Deque(try batch.entries()), batch.last.next)
        return entries.first
    }

    /// Decodes the next piece of the current entry. What is left of it then counts as a fragment.
    private mutating func readRows() throws -> [RowChange] {
        var entry: RaftLogEntry = entries.removeFirst()
        let piece: ByteBuffer? = entry.body.readSlice(length: min(Self.stepBytesMax, entry.body.readableBytes))
        if entry.body.readableBytes > 0 {
            (entry.kind, entry.part) = (.fragment, .middle)
            entries.prepend(entry)
        }
        var rows: [RowChange] = []
        try scanner?.scan(piece ?? ByteBuffer()) { item, _ in
            if case .row(let change) = item { rows.append(change) }
        }
        return rows
    }
}
