import ClusterCore
import Jobs
import Logging
import Platform
import Replication

/// Lets a database apply a long backlog while that is still arriving.
///
/// Only the whole log can show that a database has transactions of its own. But its beginning can show that it has none.
@NodeLoop
final class EarlyStart: DatabaseComponent {
    private let driver: DatabaseDriver
    var database: LocalDatabase { driver.database }
    private lazy var job = jobs.makeJob("comparing the database with a partial log")
    private var committed: LSN
    private var hasStarted = false

    init(_ driver: DatabaseDriver) {
        self.driver = driver
        committed = driver.cluster.committed
    }

    /// The database follows, and is too old for clients.
    var isCatchingUp: Bool { hasStarted && role.state == .replica && !cluster.isSettled }

    /// Called now and then.
    func run() {
        defer { committed = cluster.committed }
        guard !cluster.isSettled else { return hasStarted = false }
        // A log that grows is the leader's.
        guard role.state == .recovering, cluster.committed > committed else { return }
        job.startIfDue { [self, monitor = driver.monitor] in
            guard case .contained = try await driver.inspector.compareWithLog(), driver.monitor === monitor else {
                return
            }
            hasStarted = true
            handle(.foundInLog)
        }
    }
}
