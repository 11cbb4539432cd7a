import DataTransfer
import MariaDBClient
import NIOPosix
import Platform

/// A MariaDB server that either the agent or the administrator runs.
package protocol DatabaseServer: ReplaceableDataDirectory {
    /// How the agent logs in for administration.
    var administration: SQLConfiguration { get }

    /// The error log, the schema files and the binlog are nil if the agent has no access to the server's files.
    var errorLog: ErrorLogTailer? { get }
    var schemaFiles: UnsyncedSchemaFiles? { get }
    var binlog: BinlogDirectory? { get }
    /// The account that the agent maintains for itself; nil if the administrator provides one.
    var agentAccount: AgentAccount? { get }

    /// Adopts the server if it is running, and starts it otherwise. Returns when it accepts logins.
    func start() async throws -> MariaDBStartResult
    /// Syncs what the server has written to its redo log and its binlog. Blocks.
    func syncLogFiles() throws
    /// Makes durable what a server that skipped syncs has written, right after its process has exited.
    func syncAfterExit() async

    /// The configured values of the variables that decide which statements the server accepts as a primary.
    var strictness: [ServerRoleRequirements.RequiredVariable] { get }

    /// Whether the event scheduler runs while this server is the primary.
    var runsEvents: Bool { get }

    /// What `mariadb-backup` needs to copy this server while it runs.
    func copySource(isPrimary: Bool) throws -> PhysicalCopyDonor.MariabackupSettings
}

/// The steps that replace a server's data directory with a copy. All of them block.
package protocol ReplaceableDataDirectory: Sendable {
    /// A receiver that stores a copy of another member's data beside this server's data directory.
    func copyReceiver() throws -> PhysicalCopyReceiver
    /// Throws if this host cannot use or store the copy. Called while the server still runs.
    func check(_ copy: PhysicalCopyHeader) throws
    /// Removes the old data if the disk cannot hold the copy as well. The server must be stopped.
    func makeRoom(for copy: PhysicalCopyHeader) throws
    /// Replaces this server's data directory with the completed copy.
    func finishReplacing() throws
    /// Deletes the old data directory that ``finishReplacing()`` set aside.
    func removeReplaced() throws
}

package struct MariaDBStartResult: Sendable {
    var process: any RunningMariaDBHandle
    /// Whether the server was already running.
    var adopted: Bool
    /// Whether the data directory was just installed, and is empty.
    var isNew = false
    /// Whether this is the first start on a copy of another member's data.
    var isCopy = false
    /// InnoDB's last binlog coordinates, which a former primary needs after a power cut.
    var recorded: InnoDBRecordedPosition?
}

protocol RunningMariaDBHandle: Sendable {
    /// Kills the server so that no waiting commit can complete. Returns when it has exited.
    func fence() async throws
    /// Shuts the server down cleanly. Safe only if no commit waits for its quorum.
    func stop() async throws
}

enum MariaDBLoginOutcome: Sendable {
    case succeeded
    /// The server does not run, or is still starting.
    case noListener
    case failed
}

extension DatabaseServer {
    /// Only a managed server ever skips syncs.
    package func syncLogFiles() throws {}
    package func syncAfterExit() async {}

    /// Runs `body` on a pool thread, with a new administrative session.
    func withSession<Value: Sendable>(
        on threads: any BlockingWorkPool, _ body: @escaping @Sendable (SQLSession) throws -> Value
    ) async throws -> Value {
        try await threads.runIfActive {
            let session = try SQLSession(administration)
            defer { session.close() }
            return try body(session)
        }
    }

    func attemptLogin(_ threads: any BlockingWorkPool) async -> MariaDBLoginOutcome {
        var configuration = administration
        configuration.connectTimeout = .seconds(2)
        configuration.readTimeout = .seconds(2)
        do {
            try await threads.runIfActive { [configuration] in try SQLSession(configuration).close() }
            return .succeeded
        } catch { return (error as? SQLError)?.hasNoListener == true ? .noListener : .failed }
    }

    /// Whether the server accepts the agent's login.
    func answers(_ threads: any BlockingWorkPool) async -> Bool { await attemptLogin(threads) == .succeeded }
}
