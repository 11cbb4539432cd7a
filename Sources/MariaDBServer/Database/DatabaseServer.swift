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
    var dataDirectory: String? { get }
    /// Adopts the server when it runs and starts it when not; returns when it answers.
    func start() async throws -> StartedServer
    /// Writes what the server's binlog holds after `position` into `directory`, as binlog and as readable SQL.
    func exportOrphans(after position: String, to directory: String) async throws
    /// Whether the binlog file has exactly these bytes before `offset`; then acknowledging up to it is safe.
    func holdsBinlog(file: String, endingWith end: [UInt8], at offset: UInt64) async -> Bool
    /// Where the binlog ends now; nil where the agent cannot read it.
    func binlogEnd() async -> BinlogPlace?
    /// ``BinlogPlace/ownTransactions(of:in:)``; nil also where the agent cannot read the binlog.
    func ownTransactions(of server: UInt32, since place: BinlogPlace) async -> BinlogPlace.OwnTransactions?
    /// ``BinlogPlace/transactions(in:)``; nil also where the agent cannot read the binlog.
    func transactions(since place: BinlogPlace) async -> Set<GTID>?

    /// ``DatabaseRules/acceptance`` as the administrator wants it.
    var acceptance: [DatabaseRules.Setting] { get }

    /// Whether the events of the schemas run here while this server takes writes.
    var runsEvents: Bool { get }

    /// Makes the agent's account again if somebody has dropped or changed it. An open session keeps its privileges; a new one could not log in.
    func keepAccount(_ session: SQLSession) throws(SQLError)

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
    /// Returns when the server has ended. One that can't be watched is found lost by the monitor.
    func waitUntilEnded() async
}

enum LoginAttempt: Sendable {
    case succeeded
    /// The server does not run, or is still starting.
    case noListener
    case failed
}

extension DatabaseServer {
    func attemptLogin(_ threads: NIOThreadPool) async -> LoginAttempt {
        var configuration = administration
        configuration.connectTimeout = .seconds(2)
        configuration.readTimeout = .seconds(2)
        do {
            return try await threads.runIfActive { [configuration] in
                do throws(SQLError) { try SQLSession(configuration).close() } catch {
                    return error.hasNoListener ? .noListener : .failed
                }
                return .succeeded
            }
        } catch { return .failed }
    }

    /// Whether it accepts a login now.
    func answers(_ threads: NIOThreadPool) async -> Bool { await attemptLogin(threads) == .succeeded }
}
