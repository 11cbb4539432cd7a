import ClusterCore
import Logging
import Platform
import Replication

/// Lets a database apply a long backlog while that is still arriving.
///
/// Only the whole log can show that a database has transactions of its own. But its beginning can show that it has none.
@NodeLoop
package final class EarlyStart {
    private let driver: DatabaseDriver
    private var looking: Task<Void, Never>?
    private var committed: LSN
    private var hasStarted = false

    package init(_ driver: DatabaseDriver) {
        self.driver = driver
        committed = driver.cluster.committed
    }

    /// The database follows, and is too old for clients.
    package var isCatchingUp: Bool { hasStarted && driver.role.state == .replica && !driver.cluster.isSettled }

    package func stop() { looking?.cancel() }

    /// Called now and then.
    package func run() {
        let cluster = driver.cluster
        defer { committed = cluster.committed }
        guard !cluster.isSettled else { return hasStarted = false }
        // A log that grows is the leader's.
        guard looking == nil, driver.role.state == .recovering, cluster.committed > committed else { return }
        looking = Task { [server = driver.monitor] in
            defer { looking = nil }
            do {
                guard case .contained = try await driver.compareWithLog(), driver.monitor === server else { return }
                hasStarted = true
                driver.handle(.foundInLog)
            } catch { driver.logger.debug("the database waits for more of the log", metadata: ["reason": "\(error)"]) }
        }
    }
}
