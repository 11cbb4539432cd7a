import ClusterCore
import MariaDBWire
import NIOCore
import Reconciler
import ReplicatedLog

/// Where a site's own transactions end in the log.
struct LogEnd: Sendable {
    let domain: UInt32
    /// The log's position, including baselines and accepted transactions.
    let position: GTIDPosition
    /// The site's last transaction that the log itself holds.
    let last: GTID?
    /// The site's transactions through this sequence number are in a baseline or accepted, or precede such a one.
    let floor: UInt64
    /// The site's last transaction after ``floor`` that has a seqno.
    private(set) var anchor: LoggedTransaction?

    var sequence: UInt64 { position.sequence(in: domain) }

    /// Reads the log, and so blocks.
    init(of log: Log, through lsn: LSN, domain: UInt32, known: GTIDPosition) throws {
        let logged = try log.state(through: lsn).position
        (self.domain, last, floor) = (domain, logged[domain], known.sequence(in: domain))
        position = GTIDPosition(known.gtids + logged.gtids)
        var tail = try tail(of: log)
        repeat { anchor = try tail.next() } while anchor != nil && anchor?.seqno == nil
    }

    /// The site's transactions after ``floor``, back to its last promotion.
    func tail(of log: Log) throws -> ReverseLogReader { try ReverseLogReader(log, from: last, above: floor) }
}

/// A complete transaction in the log.
struct LoggedTransaction: Sendable {
    let gtid: GTID
    /// Nil for DDL, and for other writes that are no commit of InnoDB.
    let seqno: UInt64?
    /// Nil for a transaction that is stored in fragments.
    let events: ByteBuffer?

    init(_ gtid: GTID, endingWith events: ByteBuffer, isWhole: Bool) {
        let isStatement = isWhole && GTIDEvent(events)?.flags.contains(.standalone) == true
        (self.gtid, seqno, self.events) = (gtid, isStatement ? nil : events.closingXID, isWhole ? events : nil)
    }

    /// Whether this is DDL or a change of accounts. The server does not commit those together with its position.
    var isStatement: Bool { events?.beginsStatement == true }
}

/// Reads the transactions of one GTID domain backwards, until another site's write comes. It blocks.
struct ReverseLogReader {
    private let newest: GTID?
    private let floor: UInt64
    private var entries: ReverseLogEntries

    init(_ log: Log, from newest: GTID?, above floor: UInt64 = 0) throws {
        (self.newest, self.floor) = (newest, floor)
        entries = ReverseLogEntries(log, from: try newest.flatMap { try log.locate($0) } ?? .zero)
    }

    mutating func next() throws -> LoggedTransaction? {
        while let newest, let entry = try entries.next() {
            guard let gtid = entry.gtid, entry.part == nil || entry.part == .last else { continue }
            // A site that led without ever opening may have put its markers between another site's transactions.
            if gtid.domain != newest.domain, entry.part == nil, Self.isMarker(entry.body) { continue }
            guard gtid.domain == newest.domain, gtid.sequence > floor else { return nil }
            if gtid.sequence > newest.sequence { continue }
            return LoggedTransaction(gtid, endingWith: entry.body, isWhole: entry.part == nil)
        }
        return nil
    }

    private static func isMarker(_ events: ByteBuffer) -> Bool {
        let table: String = "wolfscale_marks"
        let transaction: DecodedBinlogTransaction = DecodedBinlogTransaction(events)
        return transaction.problem == nil && transaction.changes.allSatisfy { $0.table.name.name == table }
            && transaction.statements.allSatisfy { $0.contains(table) }
    }
}

/// Reads the entries that end transactions backwards, starting with the whole batch of an LSN. It blocks.
struct ReverseLogEntries {
    private let log: Log
    private var lsn: LSN
    private var entries: [RaftLogEntry] = []

    init(_ log: Log, from lsn: LSN) { (self.log, self.lsn) = (log, lsn) }

    mutating func next() throws -> RaftLogEntry? {
        while entries.isEmpty, lsn >= log.first, let batch = try log.read(from: lsn, bytesMax: 1).first {
            lsn = batch.first.previous
            if batch.kind == .transactions || batch.kind == .fragmentLast { entries = try batch.entries() }
        }
        return entries.popLast()
    }
}

extension Log {
    /// The first transaction after `position`; nil if there is none, or if it is stored in fragments. This blocks.
    func transaction(after position: GTIDPosition) throws -> LoggedTransaction? {
        guard let entry = try entry(after: position), entry.kind == .transaction else { return nil }
        return entry.gtid.map { LoggedTransaction($0, endingWith: entry.body, isWhole: true) }
    }

    /// Whether the first transaction after `position` is DDL or a change of accounts, of any size. This blocks.
    func hasStatement(after position: GTIDPosition) throws -> Bool {
        try entry(after: position)?.body.beginsStatement == true
    }

    /// The GTID of the first transaction after `position`, if that is a `CREATE TABLE … SELECT` with rows. This blocks.
    func createSelect(after position: GTIDPosition) throws -> GTID? {
        guard case .success = try retainedStart(for: position), let entry = try entry(after: position),
            CreateTableSelect(entry.body)?.hasRows == true
        else { return nil }
        return entry.gtid
    }

    private func entry(after position: GTIDPosition) throws -> RaftLogEntry? {
        let lsn = try start(for: position)
        guard lsn <= last, let batch = try read(from: lsn, bytesMax: 1).first,
            batch.kind == .transactions || batch.kind == .fragmentFirst
        else { return nil }
        return try batch.entries()[Int(lsn - batch.first)]
    }
}

extension ByteBuffer {
    private static let xidEventBytes: Int = 31
    private static let xidOffset: Int = 19

    fileprivate var beginsStatement: Bool {
        GTIDEvent(self)?.flags.contains(.standalone) == true || BinlogDDLStatement.isDDL(self)
    }

    /// The number in the XID event with which these events end. On a Galera node, that is the seqno.
    fileprivate var closingXID: UInt64? {
        let start = writerIndex - Self.xidEventBytes
        guard start >= readerIndex, let header = BinlogEventHeader(self, at: start), header.type == .xid,
            header.length == Self.xidEventBytes
        else { return nil }
        return getInteger(at: start + Self.xidOffset, endianness: .little)
    }
}
