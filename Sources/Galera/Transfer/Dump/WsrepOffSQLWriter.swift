import DataTransfer
import Foundation
import MariaDBClient
import Synchronization

/// Writes what Galera does not replicate to each node of the cluster separately, outside the binary logs.
final class WsrepOffSQLWriter: Sendable {
    private let logins: [SQLConfiguration]
    private let state = Mutex((rowSessions: [BulkInsertSession](), isClosed: false))
    /// Held while the row sessions are in use.
    private let writing = NSLock()

    init(_ nodes: [SQLConfiguration]) {
        logins = nodes.map { node in
            var login = node
            login.initStatements += [
                DataCopySessionSettings.statement,
                // The node must have applied the DDL statements that were executed at another node.
                "SET SESSION wsrep_sync_wait = 1", "SELECT 1 FROM mysql.global_priv LIMIT 1",
                "SET SESSION wsrep_on = OFF, sql_log_bin = 0",
            ]
            return login
        }
    }

    var count: Int { logins.count }

    /// Executes an INSERT of ``TableRowDumper``. All tables must exist before the first call.
    func write(rows statement: [UInt8]) throws {
        writing.lock()
        defer { writing.unlock() }
        if state.withLock({ $0.rowSessions.isEmpty }) {
            let sessions = try logins.map { login in try connect { () throws(SQLError) in try BulkInsertSession(login) }
            }
            state.withLock { $0.rowSessions = sessions }
        }
        let (sessions, isClosed) = state.withLock { ($0.rowSessions, $0.isClosed) }
        if isClosed { throw CancellationError() }
        for session in sessions { try session.write(statement) }
    }

    /// Calls `body` with a new session at each node.
    func forEach(_ body: (SQLSession) throws -> Void) throws {
        for login in logins {
            let session: SQLSession = try connect { () throws(SQLError) in try SQLSession(login) }
            defer { session.close() }
            try body(session)
        }
    }

    /// Returns when each node that answers has applied everything so far. Rows that follow DDL must wait for this, or they
    /// can deadlock a node's parallel appliers. (decision 64)
    func waitUntilApplied() throws {
        for login in logins where logins.count > 1 {
            do { try connect { () throws(SQLError) in try SQLSession(login) }.close() } catch is SQLError {}
        }
    }

    /// A node that is still building an index lets the sync wait time out, for as long as that takes.
    private func connect<Session>(_ open: () throws(SQLError) -> Session) throws -> Session {
        while !state.withLock({ $0.isClosed }) {
            do { return try open() } catch { if error.errno != Self.lockWaitTimeout { throw error } }
        }
        throw CancellationError()
    }

    private static let lockWaitTimeout: UInt32 = 1205

    /// Aborts the writes on all nodes. May be called from any thread.
    func close() {
        state.withLock { state in
            state.isClosed = true
            for session in state.rowSessions { session.interrupt() }
        }
    }
}
