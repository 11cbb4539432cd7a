import ClusterCore
import Jobs
import Platform
import Replication

/// Lets a replica start to apply a long backlog while the log is still arriving.
///
/// Only the complete log can prove that a database has orphans, but a prefix can prove that it has none.
@NodeLoop
final class EarlyReplicaStart: DriverComponent {
    let driver: DatabaseDriver
    private lazy var job = jobs.makeJob("comparing the database with a partial log")
    private var committed: LSN
    private var hasStarted = false

    init(_ driver: DatabaseDriver) {
        self.driver = driver
        committed = driver.cluster.committed
    }

    /// Whether the replica is applying a backlog, and is too stale to serve reads.
    var isCatchingUp: Bool { hasStarted && role.state == .replica && !cluster.isSettled }

    /// Compares the database with the log received so far. Called on every reconciliation.
    func run() {
        defer { committed = cluster.committed }
        guard !cluster.isSettled else { return hasStarted = false }
        // An advancing commit index shows that the local log matches the leader's.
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
