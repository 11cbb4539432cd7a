import ClusterCore
import DataTransfer
import MariaDBClient
import NIOPosix

/// A server that the agent looks after: one that it runs itself (``ManagedServer``), or one that somebody else set up
/// (``AttachedServer``).
package protocol DatabaseServer: Sendable {
    /// How the agent logs in for administration.
    var administration: SQLConfiguration { get }

    /// Nil where the agent has no access to the server's files.
    var errorLog: ErrorLog? { get }
    var schemaFiles: SchemaFiles? { get }
    var binlog: BinlogDirectory? { get }
    /// The account that the agent maintains for itself; nil if the administrator provides one.
    var agentAccount: AgentAccount? { get }

    /// Adopts the server when it runs and starts it when not; returns when it answers.
    func start() async throws -> StartedServer

    /// ``DatabaseRules/acceptance`` as the administrator wants it.
    var acceptance: [DatabaseRules.Setting] { get }

    /// Whether the events of the schemas run here while this server takes writes.
    var runsEvents: Bool { get }

    // MARK: Copies

    /// What `mariadb-backup` needs to copy this server while it runs.
    func copySource(isPrimary: Bool) throws -> CopyDonor.Source
    /// Takes in a copy of another member's data, beside this server's own.
    func copyReceiver() throws -> CopyReceiver
    /// Refuses a copy that this server cannot take in. It still runs.
    func check(_ copy: CopyBeginning) throws
    /// Removes the old data if there is no room for both. This server is stopped.
    func makeRoom(for copy: CopyBeginning) throws
    /// Puts a whole copy in the place of this server's data.
    func finishReplacing() throws
    /// Removes what ``finishReplacing()`` set aside.
    func removeReplaced() throws
}

package struct StartedServer: Sendable {
    var process: any RunningServer
    /// It ran already.
    var adopted: Bool
    /// It was installed just now, and is empty.
    var isNew = false
    /// It is the first server to run on a copy.
    var isCopy = false
}

/// A server that runs.
protocol RunningServer: Sendable {
    /// Ends it at once, without giving a waiting commit the chance to go through; returns when it is gone.
    func fence() async throws
    /// Ends it in order. Only for a server in which no commit waits.
    func stop() async throws
}

enum LoginAttempt: Sendable {
    case succeeded
    /// The server does not run, or is still starting.
    case noListener
    case failed
}

extension DatabaseServer {
    /// Runs `body` on a pool thread, with a new administrative session.
    func withSession<Value: Sendable>(
        on threads: NIOThreadPool, _ body: @escaping @Sendable (SQLSession) throws -> Value
    ) async throws -> Value {
        try await threads.runIfActive {
            let session = try SQLSession(administration)
            defer { session.close() }
            return try body(session)
        }
    }

    func attemptLogin(_ threads: NIOThreadPool) async -> LoginAttempt {
        var configuration = administration
        configuration.connectTimeout = .seconds(2)
        configuration.readTimeout = .seconds(2)
        do {
            try await threads.runIfActive { [configuration] in try SQLSession(configuration).close() }
            return .succeeded
        } catch { return (error as? SQLError)?.hasNoListener == true ? .noListener : .failed }
    }

    /// Whether it accepts a login now.
    func answers(_ threads: NIOThreadPool) async -> Bool { await attemptLogin(threads) == .succeeded }
}
