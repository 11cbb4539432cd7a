import DataTransfer
import Foundation
import MariaDBClient
import Synchronization

/// Writes what Galera does not replicate to each node of the cluster separately, outside the binary logs.
final class SiteCopyNodes: Sendable {
    private let logins: [SQLConfiguration]
    private let state = Mutex((rowSessions: [RowSession](), isClosed: false))
    /// Held while the row sessions are in use.
    private let writing = NSLock()

    init(_ nodes: [SQLConfiguration]) {
        logins = nodes.map { node in
            var login = node
            login.initStatements += [
                SessionDefaults.statement,
                // The node must have applied the DDL statements that were executed at another node.
                "SET SESSION wsrep_sync_wait = 1", "SELECT 1 FROM mysql.global_priv LIMIT 1",
                "SET SESSION wsrep_on = OFF, sql_log_bin = 0",
            ]
            return login
        }
    }

    /// Executes an INSERT of ``TableRows``. All tables must exist before the first call.
    func write(rows statement: [UInt8]) throws {
        writing.lock()
        defer { writing.unlock() }
        if state.withLock({ $0.rowSessions.isEmpty }) {
            let sessions = try logins.map { try RowSession($0) }
            state.withLock { $0.rowSessions = sessions }
        }
        let (sessions, isClosed) = state.withLock { ($0.rowSessions, $0.isClosed) }
        if isClosed { throw CancellationError() }
        for session in sessions { try session.write(statement) }
    }

    /// Calls `body` with a new session at each node.
    func forEach(_ body: (SQLSession) throws -> Void) throws {
        for login in logins {
            if state.withLock({ $0.isClosed }) { throw CancellationError() }
            let session = try SQLSession(login)
            defer { session.close() }
            try body(session)
        }
    }

    /// Aborts the writes on all nodes. May be called from any thread.
    func close() {
        state.withLock { state in
            state.isClosed = true
            for session in state.rowSessions { session.interrupt() }
        }
    }
}
