import ClusterCore
import MariaDBClient
import MariaDBWire
import NIOCore
import ReplicatedLog

/// Checks a server's rows against one range of the log. All functions block.
struct LogRowCheck {
    private(set) var rows: ExpectedRows
    /// The DDL statements in the range, up to a limit.
    private(set) var statements: [BinlogDDLStatement] = []
    /// The size of the events whose rows were read.
    private(set) var bytes: Int = 0
    private var reader: LogEntryReader
    /// The first entry of the fragmented transaction that is being read.
    private var openTransaction: LSN?

    private static let statementsMax: Int = 1_000
    /// How many entries past the server's position may hold DDL that is running there.
    private static let lookaheadEntries: Int = 64

    init(_ log: Log, from first: LSN, _ rows: ExpectedRows) {
        reader = LogEntryReader(log, from: first)
        self.rows = rows
    }

    /// The last entry that has been read.
    var last: LSN { reader.position.previous }

    /// Compares the rows that the entries through `end` change. The server must have applied them.
    mutating func compare(through end: LSN, until deadline: ContinuousClock.Instant?, _ session: SQLSession) throws {
        while reader.position <= end, let (lsn, entry) = try reader.next() {
            guard let start = beginning(of: entry, at: lsn) else { continue }
            try rows.expect(entry.body, at: start, session)
            bytes += entry.body.readableBytes
            if entry.part == nil, statements.count < Self.statementsMax, let ddl = BinlogDDLStatement(entry.body) {
                statements.append(ddl)
            }
            if let deadline, .now > deadline { break }
        }
        try rows.compare(session)
    }

    /// Compares the rest of a fragmented transaction in which the range has ended.
    mutating func finishTransaction(_ session: SQLSession) throws {
        while openTransaction != nil, let (lsn, entry) = try reader.next() {
            guard let start = beginning(of: entry, at: lsn) else { continue }
            // The log has abandoned the transaction, and the server may not have this one.
            guard start != lsn else { return rows.giveUp() }
            try rows.expect(entry.body, at: start, session)
        }
        try rows.compare(session)
    }

    /// Gives up on the differing rows that later entries may have changed.
    ///
    /// - Parameters:
    ///   - horizon: The furthest position that the server has claimed after its rows were read.
    ///   - bytesMax: If more of the log precedes the horizon, nothing counts as differing.
    mutating func explain(through horizon: GTIDPosition, bytesMax: Int, _ session: SQLSession) throws {
        var bytesLeft: Int = bytesMax
        var lookahead: Int = Self.lookaheadEntries
        while lookahead > 0, rows.needsExplanation, let (lsn, entry) = try reader.next() {
            guard beginning(of: entry, at: lsn) != nil, let gtid = entry.gtid else { continue }
            if !horizon.covers(gtid) {
                lookahead -= 1
                // Only DDL and XA statements can take effect before a position shows them.
                guard entry.part == nil || entry.part == .first,
                    GTIDEvent(entry.body)?.flags.isDisjoint(with: [.ddl, .standalone]) == false
                else { continue }
            }
            try rows.explain(by: entry.body, session)
            if !horizon.covers(gtid) { rows.abandonTransaction() }
            bytesLeft -= entry.body.readableBytes
            if bytesLeft < 0 { rows.giveUp() }
        }
    }

    /// The first entry of the transaction to which `entry` belongs; nil if it has none, or that was not read.
    private mutating func beginning(of entry: RaftLogEntry, at lsn: LSN) -> LSN? {
        guard entry.gtid != nil else { return nil }
        guard entry.part == nil || entry.part == .first else {
            return entry.part == .last ? openTransaction.take() : openTransaction
        }
        if openTransaction != nil { rows.abandonTransaction() }
        openTransaction = entry.part == .first ? lsn : nil
        return lsn
    }
}
