import DataTransfer
import Foundation
import MariaDBClient
import Platform
import Probes

/// One round of a table's repair at the standby site: a transaction on each node, while the applier is paused.
///
/// The transactions bypass Galera and the binary logs, so the site gets no GTIDs of its own. (docs/decisions/0050)
@NodeLoop
final class StandbyTableRepair {
    let nodeNames: [String]
    private let sessions: [SQLRunner]
    private let table: RepairableTable
    private let export: RepairExport
    /// The primary site's checksum of each range in this round.
    private var expected: [(query: SQL, checksum: [ChecksumResult])] = []
    private var pendingEvents: Data = Data()

    private static let pendingBytesMax: Int = 2 * CrossSiteTableRepair.rowBytesMax
    private static let duplicateKey: UInt32 = 1062
    private static let settings: [SQL] = [
        DataCopySessionSettings.statement,
        // The node must have applied all that the replica channel has committed on another node.
        "SET SESSION wsrep_sync_wait = 1", "SELECT 1 FROM mysql.gtid_slave_pos LIMIT 1",
        "SET SESSION wsrep_on = OFF, sql_log_bin = 0, innodb_lock_wait_timeout = 10, lock_wait_timeout = 10",
        // The timeout releases the row locks if the agent's host is lost.
        "SET SESSION autocommit = 0, idle_transaction_timeout = 120",
    ]

    /// - Parameter nodes: All nodes of the site, in the order in which they commit.
    init(_ queries: TableChecksumQueries, on nodes: [MonitoredGaleraNode], export: RepairExport) async throws {
        self.export = export
        nodeNames = nodes.map(\.name)
        sessions = nodes.map { node in
            var login = node.login
            login.initStatements += Self.settings
            return SQLRunner(login, deadline: .seconds(60), name: "repair", keepsTransactions: true)
        }
        table = try await sessions[0].run { session throws(SQLError) in try RepairableTable(queries, session) }
        try await onEachNode { [table] session throws(SQLError) in
            try table.prepareForWriting(session)
            try session.query("START TRANSACTION")
        }
    }

    var tableName: String { table.queries.description }
    /// How many rows this round deletes or overwrites although all nodes have them, and the log does not contradict them.
    var unexplainedRemovals: Int { export.uncontradictedRows(deletedOn: nodeNames.count) }

    /// Rolls back whatever is not committed.
    func close() { for session in sessions { session.close() } }

    /// Deletes the range's rows, except those that the primary site and every node here have in common.
    ///
    /// - Returns: The digests of the rows that must be inserted.
    func prune(_ range: TableChecksumQueries.Range, to digests: [String], checksum: [ChecksumResult]) async throws
        -> [String]
    {
        expected.append((table.queries.sum(of: range), checksum))
        let query = table.queries.select(table.queries.rowDigest, in: range, digests: digests)
        // A table without a key may have several copies of a row.
        let wanted: [String: Int] = Self.countCopies(digests)
        var common: [String: Int] = wanted
        for session in sessions {
            let copies: [String: Int] = Self.countCopies(try await session.query(query).rows.compactMap { $0[0] })
            common = common.filter { copies[$0.key] == $0.value }
        }
        try await onEachNode { [table, common, export] session throws(SQLError) in
            var copies: [String: Int] = [:]
            try table.deleteRows(in: range, except: Array(common.keys), session) { image, digest throws(SQLError) in
                copies[digest, default: 0] += 1
                // The primary site's copies are inserted again. Applying an export that has them would double them.
                let surplus: Int = copies[digest, default: 0] - wanted[digest, default: 0]
                if surplus > 0 { try export.add(image, copy: surplus, table.encoder) }
            }
        }
        return digests.filter { common[$0] == nil }
    }

    private static func countCopies(_ digests: [String]) -> [String: Int] {
        Dictionary(digests.map { ($0, 1) }, uniquingKeysWith: +)
    }

    func insert(_ fragment: Data, isLast: Bool) async throws {
        guard pendingEvents.count + fragment.count <= Self.pendingBytesMax else {
            throw AgentError("a row is too large to be repaired")
        }
        pendingEvents += fragment
        guard isLast else { return }
        let events = exchange(&pendingEvents, with: Data())
        try await onEachNode { session throws(SQLError) in try RepairableTable.apply(events, session) }
    }

    /// Commits only if every range on every node has the primary site's checksum, and the deleted rows are on disk. (I19)
    ///
    /// - Returns: Nil if no row was removed or overwritten.
    func commit() async throws -> RepairExport.Summary? {
        try await onEachNode { [expected] session throws(SQLError) in
            for (query, checksum) in expected where try session.query(query).rows.map(ChecksumResult.init) != checksum {
                throw SQLError(kind: .client, message: "the rows still differed, so the changes were rolled back")
            }
        }
        let saved: RepairExport.Summary? = try await BlockingThread.run("repair-export", export.publish)
        try await onEachNode { session throws(SQLError) in
            // A runner replaces a lost session, in which COMMIT would succeed.
            guard try session.query("SELECT @@in_transaction").scalar == "1" else {
                throw SQLError(kind: .lost, message: "the connection was lost during the repair")
            }
            try session.query("COMMIT")
        }
        // No log could replay these commits after a power cut, and Galera nodes rarely sync their commits. (I20)
        // Each node takes up to a second for that, during which the applier is paused.
        try await withThrowingDiscardingTaskGroup { group in
            for session in sessions {
                group.addTask {
                    try await session.run { session throws(SQLError) in try RedoLogProbe.awaitSync(session) }
                }
            }
        }
        return saved
    }

    private func onEachNode(_ body: @escaping @Sendable (SQLSession) throws(SQLError) -> Void) async throws {
        for (name, session) in zip(nodeNames, sessions) {
            do throws(SQLError) { try await session.run(body) } catch {
                // The server's message would quote a row's values.
                let isDuplicate = error.errno == Self.duplicateKey
                throw AgentError(
                    "\(name): \(isDuplicate ? "another row has the same unique key" : error.redactedMessage)")
            }
        }
    }
}
