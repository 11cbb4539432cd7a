import ClusterCore
import Config
import Jobs
import Logging
import Platform
import Replication

/// Lets open transactions finish before a planned move.
///
/// The leader announces a drain with a random id. Each proxy then holds new statements for the leader, and reports that id
/// once none of its sessions is busy there. Safety does not depend on this: the move still fences the old leader.
@NodeLoop
package final class ProxyDrain: NodeComponent {
    package let environment: NodeEnvironment
    /// The drain that this node announces as the leader.
    package private(set) var announced: UInt32?
    /// The last drain that this node's proxy completed: 0 before the first, nil without a proxy.
    package private(set) var completed: UInt32?
    private var standaloneProxies: [UInt32: (completed: UInt32, polledAt: ClusterCore.Instant)] = [:]
    /// False once the proxies have drained. HTTP writes are short, so they continue until then.
    private var admitsAPIWrites: Bool = true
    private var apiWritesInFlight: Int = 0
    private lazy var watching = jobs.makeJob("proxy drain")

    private static let pollInterval = Duration.milliseconds(5)
    /// A standalone proxy that has not polled for this long is not waited for.
    private static let silenceMax = Duration.milliseconds(2_500)
    private static let standaloneProxiesMax = 4_096

    package init(_ environment: NodeEnvironment) { self.environment = environment }

    // MARK: On the leader

    /// Returns when all proxies have drained, or after `proxy.drain_timeout_ms`. They hold statements until ``end()``.
    package func begin() async {
        let id = announced ?? UInt32.random(in: 1 ... .max)
        announce(id)
        let limit = Duration.milliseconds(configuration.proxy.drainTimeoutMs)
        let isOver = try? await clock.wait(upTo: limit, pollingEvery: Self.pollInterval) {
            guard announced == id, cluster.isLeader else { return true }
            guard isComplete(id) else { return false }
            admitsAPIWrites = false
            return apiWritesInFlight == 0
        }
        guard isOver != true else { return }
        logger.notice(
            "the switchover stopped waiting for open transactions, so their clients may lose their connections; to wait longer, raise proxy.drain_timeout_ms"
        )
    }

    package func end() {
        admitsAPIWrites = true
        announce(nil)
    }

    /// Makes a drain wait for ``endAPIWrite()``. Returns false if it is too late to start a write.
    package func beginAPIWrite() -> Bool {
        if admitsAPIWrites { apiWritesInFlight += 1 }
        return admitsAPIWrites
    }

    package func endAPIWrite() {
        precondition(apiWritesInFlight > 0, "an HTTP write has ended that never began, so a drain would miss another")
        apiWritesInFlight -= 1
    }

    package func standaloneProxyPolled(_ proxy: UInt32, completed: UInt32) {
        if standaloneProxies[proxy] == nil {
            forgetSilentProxies()
            guard standaloneProxies.count < Self.standaloneProxiesMax else { return }
        }
        standaloneProxies[proxy] = (completed, clock.now)
    }

    /// Returns when every standalone proxy has polled again, or has fallen silent.
    package func awaitStandalonePolls() async {
        let begun = clock.now
        _ = try? await clock.wait(upTo: Self.silenceMax, pollingEvery: Self.pollInterval) {
            forgetSilentProxies()
            return standaloneProxies.values.allSatisfy { $0.polledAt > begun }
        }
    }

    private func announce(_ id: UInt32?) {
        announced = id
        peers.sendReport()
        cluster.routingChanged()
    }

    private func isComplete(_ id: UInt32) -> Bool {
        forgetSilentProxies()
        let members = cluster.others.map { cluster.recentReport(of: $0.number)?.drained } + [completed]
        return members.allSatisfy { $0 == nil || $0 == id }
            && standaloneProxies.values.allSatisfy { $0.completed == id }
    }

    private func forgetSilentProxies() {
        standaloneProxies = standaloneProxies.filter { clock.now - $0.value.polledAt < Self.silenceMax }
    }

    // MARK: On every member

    /// The drain that the current leader announces.
    package var current: UInt32? {
        cluster.isLeader
            ? announced : cluster.leader.flatMap { cluster.reports[$0]?.content.drain }
    }

    /// Reports to the leader when the proxy has completed the drain in its view. Call this after each change of the view.
    package func watch(_ id: UInt32?, completedDrain: @escaping @Sendable () async -> UInt32?) {
        completed = completed ?? 0
        guard let id else { return watching.cancel() }
        watching.start { [self] in
            while await completedDrain() != id { try await clock.sleep(for: Self.pollInterval) }
            completed = id
            peers.sendReport()
        }
    }
}
