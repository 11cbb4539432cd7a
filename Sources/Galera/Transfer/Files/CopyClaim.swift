import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import MariaDBWire
import NIOCore
import ReplicatedLog
import RowCheck

/// What a physical copy of a Galera node must hold, if it stands at the position that it claims. (I27, decision 60)
///
/// That position comes from the node's binlog, which can be ahead of its rows. The claim has the log's last transactions
/// before the position, for comparison with the copy's own InnoDB.
package struct CopyClaim: Codable, Sendable {
    /// The cluster that was copied, and a seqno that it had reached before the copy.
    struct Origin: Codable, Sendable {
        var stateID: String
        var domain: UInt32
        var seqno: UInt64
    }

    struct Transaction: Codable, Sendable {
        /// Has the transaction's GTID.
        private let state: GTIDState
        let seqno: UInt64?
        let isStatement: Bool
        /// Nil if the rows of this transaction, and so of all earlier ones, are not compared.
        var events: Data?

        var gtid: GTID { state.gtids.first ?? GTID(domain: 0, server: 0, sequence: 0) }

        init(_ logged: LoggedTransaction) {
            state = GTIDState([logged.gtid])
            seqno = logged.seqno
            isStatement = logged.isStatement
            events = logged.events.map { Data($0.readableBytesView) }
        }
    }

    /// What a prepared copy shows about its position.
    struct Evidence {
        /// The cluster's UUID and the seqno of InnoDB's last commit; nil if InnoDB has none.
        var checkpoint: (stateID: String, seqno: UInt64)?
        /// The cluster's GTID domain; nil if the copy does not record it.
        var domain: UInt32?
        /// The newest position rows, by site id.
        var positionRows: [UInt32: GTIDState] = [:]
        /// `gtid_slave_pos`.
        var replicated: GTIDPosition = GTIDPosition()
    }

    private enum FrameKind: UInt8 { case claim = 1, failed }

    let bridge: String
    /// Nil for a stored backup.
    var origin: Origin?
    /// The transactions that end at the position, the oldest first.
    private(set) var last: [Transaction] = []
    /// The transaction after the position; nil if the log has none yet.
    private(set) var next: Transaction?

    /// What to do about a donor's copy that contradicts its claim.
    package static let remedy: String = """
        Check that no node's wsrep_node_name begins with another's, that no node has no-lock in its options for \
        mariadb-backup, and that nobody changes rows outside the binary log
        """

    private static let transactionsMax: Int = 1_000
    private static let eventBytesMax: Int = 2 << 20
    private static let encodedBytesMax: Int = 8 << 20
    private static let framing: DataTransferFraming<FrameKind> = DataTransferFraming(
        payloadBytesMax: encodedBytesMax,
        unreadable: "the log's last transactions for the copy cannot be read; run the same release on both hosts")

    /// - Parameter previous: Returns the transactions that the copy must hold, from the newest backwards.
    init(bridge: String, next: LoggedTransaction?, previous: () throws -> LoggedTransaction?) rethrows {
        self.bridge = bridge
        self.next = next.map(Transaction.init)
        self.next?.events = nil
        var bytes: Int = 0
        var hasSeqno: Bool = false
        while last.count < Self.transactionsMax, bytes <= Self.eventBytesMax || !hasSeqno, let logged = try previous() {
            var transaction: Transaction = Transaction(logged)
            bytes += transaction.events?.count ?? Self.eventBytesMax + 1
            if bytes > Self.eventBytesMax { transaction.events = nil }
            hasSeqno = hasSeqno || transaction.seqno != nil
            last.append(transaction)
        }
        last.reverse()
    }

    /// The claim of a stored backup.
    ///
    /// - Parameters:
    ///   - nextEntry: The entry after the backup.
    ///   - previousEntry: Returns the entries that were logged during the backup, from the newest backwards.
    package init(bridge: String, nextEntry: RaftLogEntry?, previousEntry: () throws -> RaftLogEntry?) rethrows {
        try self.init(bridge: bridge, next: nextEntry.flatMap(LoggedTransaction.init(endedBy:))) {
            while let entry = try previousEntry() {
                if let transaction = LoggedTransaction(endedBy: entry) { return transaction }
            }
            return nil
        }
    }

    // MARK: Comparing

    /// How a prepared copy contradicts the claim; nil if it does not. Blocks.
    ///
    /// - Parameter session: A session at a server that runs on the copy. Its settings are changed.
    package func contradiction(in files: BackupInfoFiles, _ session: SQLSession) throws -> String? {
        let replicated: String? = try session.query("SELECT @@global.gtid_slave_pos").scalar
        let evidence: Evidence = Evidence(
            checkpoint: files.galeraPosition, domain: files.galeraDomain,
            positionRows: try PositionTable.read(session) ?? [:],
            replicated: replicated.flatMap { GTIDPosition($0) } ?? GTIDPosition())
        let found: [String] = [contradiction(in: evidence), try differingRows(session)].compactMap(\.self)
        return found.isEmpty ? nil : found.joined(separator: ", and ")
    }

    func contradiction(in copy: Evidence) -> String? {
        guard let (stateID, seqno) = copy.checkpoint else { return "InnoDB has no Galera seqno" }
        if let origin, stateID != origin.stateID || seqno < origin.seqno {
            return "InnoDB is at \(stateID):\(seqno), but the cluster had reached \(origin.stateID):\(origin.seqno)"
        }
        guard let domain = origin?.domain ?? copy.domain else { return nil }
        let commit: Transaction? = last.last { $0.seqno != nil }
        // Seqnos start again in a new cluster. One that follows a known seqno of this cluster is from this cluster too.
        let known: UInt64? = origin?.seqno ?? (commit?.gtid.domain == domain ? commit?.seqno : nil)
        if let commit, commit.gtid.domain == domain, let number = commit.seqno {
            if seqno < number { return "InnoDB is at seqno \(seqno), before \(commit.gtid) with seqno \(number)" }
            // A statement has no XID event, but takes a seqno.
            if seqno == number, let end = last.last, end.isStatement, end.gtid.domain == domain {
                return "InnoDB is at seqno \(seqno), before the statement \(end.gtid)"
            }
        }
        if let next, next.gtid.domain == domain, let number = next.seqno, let known, known < number, number <= seqno {
            return "InnoDB is at seqno \(seqno), so it already has \(next.gtid) with seqno \(number)"
        }
        // The log has another site's seqnos for what came through the channel. There, the position rows take their place.
        let siteID: UInt32 = PositionRowEvents(bridge: bridge, domain: domain).siteID
        let rows: GTIDPosition = copy.positionRows[siteID]?.position ?? GTIDPosition()
        if let commit, commit.gtid.domain != domain, let row = rows[commit.gtid.domain],
            !rows.covers(commit.gtid), !copy.replicated.covers(commit.gtid)
        {
            return "its position row is at \(row), before \(commit.gtid)"
        }
        if let next, next.gtid.domain != domain, next.seqno != nil, rows.covers(next.gtid) {
            return "its position row shows that it already has \(next.gtid)"
        }
        return nil
    }

    private func differingRows(_ session: SQLSession) throws -> String? {
        try session.query(DataCopySessionSettings.statement)
        try session.query("SET SESSION sql_mode = 'ALLOW_INVALID_DATES'")
        var rows: ExpectedRows = ExpectedRows()
        for case let events? in last.map(\.events) { try rows.expect(ByteBuffer(bytes: events), at: .zero, session) }
        try rows.compare(session)
        // The server may lack a plugin or a key that a table needs, so only rows that it has read count.
        let tables: [String] = rows.findings.mismatches.filter { $0.value.rows > 0 }
            .map { "\($0.value.rows) in \($0.key)" }.sorted()
        return tables.isEmpty ? nil : "rows differ from the log's last changes (\(tables.joined(separator: ", ")))"
    }

    // MARK: On the wire

    /// The frame that follows a copy's stream.
    func frame() throws -> [UInt8] { Self.framing.frame(.claim, try JSONEncoder().encode(self), level: 1) }

    /// The frame that is sent instead, if the claim cannot be read from the log.
    static func frame(failure: String) -> [UInt8] { framing.frame(.failed, failure.utf8.prefix(8_192)) }

    /// Blocks.
    package static func read(from source: some BlockingByteReader) throws -> CopyClaim {
        guard let (kind, payload) = try framing.read(from: source) else { throw framing.unreadable }
        switch kind {
        case .claim: return try framing.json(try framing.decompress(payload, bytesMax: encodedBytesMax))
        case .failed: throw DataTransferError(String(decoding: payload, as: UTF8.self))
        }
    }
}

extension LoggedTransaction {
    /// Nil unless the entry ends a transaction.
    init?(endedBy entry: RaftLogEntry) {
        guard let gtid = entry.gtid, entry.part == nil || entry.part == .last else { return nil }
        self.init(gtid, endingWith: entry.body, isWhole: entry.part == nil)
    }
}
