import Logging
import MariaDBClient
import NodeRuntime

/// Keeps everybody from writing to a leader that hands over, whatever their privileges. `read_only` does not stop accounts with
/// `ALL PRIVILEGES ON *.*`, nor events and replica channels.
///
/// The global read lock makes statements wait before they begin, so one that is killed then has done nothing. `BACKUP STAGE` does not: it would
/// leave an account behind that nobody has logged. The lock belongs to a session, so it ends with the agent at the latest.
struct WriteBarrier: Sendable {
    private let runner: SQLRunner
    /// Of its session, which must not be ended with the clients'.
    let threadID: UInt
    private static let lockWaitTimeout: UInt32 = 1205

    /// Returns when nobody can write any more. Commits that wait for their quorum go through first.
    init(_ server: SQLConfiguration) async throws {
        runner = SQLRunner(server, name: "write-barrier", keepsTransactions: true)
        do throws(SQLError) {
            threadID = try await runner.run(deadline: .seconds(10)) { session throws(SQLError) in
                try session.query("SET SESSION lock_wait_timeout = 2")
                try session.query("FLUSH TABLES WITH READ LOCK")
                return session.threadID
            }
        } catch {
            runner.close()
            guard error.errno == Self.lockWaitTimeout else { throw error }
            throw KeeperError.wrongState("a long statement keeps this leader from stopping all writes")
        }
    }

    /// Whoever waits for it goes on.
    func remove() { runner.close() }
}
