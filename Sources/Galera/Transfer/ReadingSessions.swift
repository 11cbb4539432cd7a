import DataTransfer
import Logging
import MariaDBClient
import Platform

/// Decides in how many sessions a comparison, or a drill's snapshot, reads a node. Applications come first. (I22)
enum ReadingSessions {
    /// The operation's other sessions need some of these connections, and applications keep the rest.
    private static let reservedConnections: Int = 20

    /// The further sessions take at most half of the free connections above the reserve.
    static func count(wanted: Int, freeConnections: Int) -> Int {
        min(wanted, 1 + max(0, freeConnections - reservedConnections) / 2)
    }

    /// Asks the nodes how many connections they have free.
    static func count(wanted: Int, at nodes: [SQLConfiguration]) async throws -> Int {
        guard wanted > 1 else { return 1 }
        let free: [Int] = try await BlockingThread.run("connections") { try nodes.map(freeConnections) }
        return count(wanted: wanted, freeConnections: free.min() ?? 0)
    }

    private static func freeConnections(at node: SQLConfiguration) throws(SQLError) -> Int {
        var login: SQLConfiguration = node
        login.initStatements.append(DataCopySessionSettings.statement)
        let session: SQLSession = try SQLSession(login)
        defer { session.close() }
        let free: String? = try session.query(
            """
            SELECT CAST(@@max_connections - VARIABLE_VALUE AS SIGNED) FROM information_schema.GLOBAL_STATUS \
            WHERE VARIABLE_NAME = 'THREADS_CONNECTED'
            """
        ).scalar
        return Int(free ?? "") ?? 0
    }

    /// Explains why the operation is slower than `galera.compare_sessions` would allow.
    static func note(_ count: Int, of wanted: Int, to logger: Logger) {
        guard count < wanted else { return }
        logger.notice(
            """
            this site is read in \(count) of \(wanted) sessions, because its node is short of connections, or commits \
            too often for more sessions to share a snapshot
            """)
    }
}
