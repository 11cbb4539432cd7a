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

    /// These also count the writes that bypass both Galera and the binlog.
    private static let writeCounters: SQL = """
        'HANDLER_WRITE', 'HANDLER_UPDATE', 'HANDLER_DELETE', 'COM_TRUNCATE', 'COM_CREATE_TABLE', 'COM_RENAME_TABLE'
        """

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
                \(status("WSREP_LAST_COMMITTED")), @@gtid_binlog_state, \
                (SELECT SUM(VARIABLE_VALUE) FROM information_schema.GLOBAL_STATUS \
                WHERE VARIABLE_NAME IN (\(Self.writeCounters)))
                """
            ).rows[0]
            return Node(run: ["\(login.address)"] + row.prefix(2), position: Array(row.dropFirst(2)))
        }
    }

    func hasSameServers(as other: FencedSiteVersion) -> Bool { nodes.map(\.run) == other.nodes.map(\.run) }
}
