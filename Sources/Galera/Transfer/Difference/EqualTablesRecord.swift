import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Platform
import Probes
import Synchronization

/// The tables that a resynchronisation has found equal so far, in `<data_dir>/resync-tables.json`. (docs/decisions/0079)
///
/// A later attempt skips such a table if this site has not changed, and the primary site's log has no change to it.
/// All calls block.
final class EqualTablesRecord: Sendable {
    private struct Content: Codable {
        var job: String
        var site: FencedSiteVersion
        /// The primary site's snapshot, in which the tables were equal.
        var origin: ResyncOrigin?
        var tables: Set<TableName> = []
    }

    private let path: String
    private let content: Mutex<Content>

    /// Keeps what earlier attempts of the same job have recorded, if the site is still as they left it.
    ///
    /// - Parameters:
    ///   - before: The site before this attempt wrote its markers.
    ///   - site: The site after that.
    init(in directory: String, job: String, before: FencedSiteVersion, site: FencedSiteVersion) {
        path = Self.path(in: directory)
        var content: Content = Content(job: job, site: site)
        if let data = FileManager.default.contents(atPath: path),
            let saved = try? JSONDecoder().decode(Content.self, from: data), saved.job == job, saved.site == before,
            before.hasSameServers(as: site)
        {
            content.origin = saved.origin
            content.tables = saved.tables
        }
        self.content = Mutex(content)
    }

    static func remove(in directory: String) throws { try DurableFile.remove(path(in: directory)) }

    private static func path(in directory: String) -> String { directory + "/resync-tables.json" }

    /// Nil if no table is recorded.
    var origin: ResyncOrigin? { content.withLock { $0.tables.isEmpty ? nil : $0.origin } }

    /// Brings the tables forward to the primary site's new snapshot, and returns those that are still equal there.
    func advance(to order: ResyncReadingOrder) -> Set<TableName> {
        content.withLock { content in
            content.origin = order.origin
            content.tables.formIntersection(order.unchanged)
            return content.tables
        }
    }

    func add(_ table: TableName) { content.withLock { _ = $0.tables.insert(table) } }

    func save() throws { try content.withLock { try DurableFile.write(Array(try JSONEncoder().encode($0)), to: path) } }
}

/// A value that changes when a node of a fenced site restarts, commits, logs or writes anything.
struct FencedSiteVersion: Codable, Equatable, Sendable {
    private struct Node: Codable, Equatable {
        var run: [String?]
        var position: [String?]
    }

    private let nodes: [Node]

    /// Blocks.
    init(_ logins: [SQLConfiguration]) throws(SQLError) {
        nodes = try logins.map { login throws(SQLError) in
            var login: SQLConfiguration = login
            login.initStatements += [DataCopySessionSettings.statement, "SET SESSION wsrep_sync_wait = 1"]
            let session: SQLSession = try SQLSession(login)
            defer { session.close() }
            func status(_ name: String) -> SQL {
                "(SELECT VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = \(value: name))"
            }
            let row: [String?] = try session.query(
                """
                SELECT \(OrdinaryServerProbe.startTime), \(status("WSREP_GCOMM_UUID")), \
                \(status("WSREP_LAST_COMMITTED")), @@gtid_binlog_state
                """
            ).rows[0]
            return Node(
                run: ["\(login.address)"] + row.prefix(2),
                position: Array(row.dropFirst(2)) + [try Self.writeCounts(session)])
        }
    }

    /// Only the server's counters show a write that bypasses both Galera and the binlog.
    ///
    /// The agent makes such a write itself in each new term, to ``PrimarySiteTable``. That is one `CREATE TABLE`, and one
    /// `REPLACE` that writes and updates a row, so the differences between those counters stay the same.
    private static func writeCounts(_ session: SQLSession) throws(SQLError) -> String {
        let rows: [[String?]] = try session.query(
            "SHOW GLOBAL STATUS WHERE Variable_name RLIKE '^(Handler|Com)_'"
        ).rows
        func count(_ name: String) -> Int { rows.first { $0[0] == name }?[1].flatMap { Int($0) } ?? 0 }
        let shared: [Int] = ["Com_create_table", "Handler_write", "Handler_update"].map {
            count($0) - count("Com_replace")
        }
        return "\(shared + ["Handler_delete", "Com_truncate", "Com_rename_table"].map(count))"
    }

    func hasSameServers(as other: FencedSiteVersion) -> Bool { nodes.map(\.run) == other.nodes.map(\.run) }
}
