import ClusterCore
import Logging
import NodeRuntime
import Proxy

/// Lets open transactions finish before a planned move.
///
/// The leader announces a drain with a random id. Each proxy then holds new statements for the leader, and reports that id
/// once none of its sessions is busy there. Safety does not depend on this: the move still fences the old leader.
@NodeLoop
final class ProxyDrain: NodePart {
    let context: NodeContext
    /// The drain that this node announces as the leader.
    private(set) var announced: UInt32?
    /// The last drain that this node's proxy completed: 0 before the first, nil without a proxy.
    private(set) var completed: UInt32?
    private var standaloneProxies: [UInt32: (completed: UInt32, polledAt: ContinuousClock.Instant)] = [:]
    private var watching: Task<Void, Never>?

    private static let pollInterval = Duration.milliseconds(5)
    /// A standalone proxy that has not polled for this long is not waited for.
    private static let silenceMax = Duration.milliseconds(2_500)
    private static let standaloneProxiesMax = 4_096

    init(_ context: NodeContext) { self.context = context }

    // MARK: On the leader

    /// Returns when all proxies have drained, or after `proxy.drain_timeout_ms`. They hold statements until ``end()``.
    func begin() async {
        let id = announced ?? UInt32.random(in: 1 ... .max)
        announce(id)
        let deadline = ContinuousClock.now + .milliseconds(configuration.proxy.drainTimeoutMs)
        while announced == id, consensus.raft.role == .leader, !isComplete(id) {
            guard ContinuousClock.now < deadline, (try? await Task.sleep(for: Self.pollInterval)) != nil else {
                return logger.notice(
                    "the switchover stopped waiting for open transactions, so their clients may lose their connections; to wait longer, raise proxy.drain_timeout_ms"
                )
            }
        }
    }

    func end() { announce(nil) }

    func standaloneProxyPolled(_ proxy: UInt32, completed: UInt32) {
        if standaloneProxies[proxy] == nil {
            forgetSilentProxies()
            guard standaloneProxies.count < Self.standaloneProxiesMax else { return }
        }
        standaloneProxies[proxy] = (completed, .now)
    }

    private func announce(_ id: UInt32?) {
        announced = id
        context.sendReport()
        context.onChange?()
    }

    private func isComplete(_ id: UInt32) -> Bool {
        forgetSilentProxies()
        let members = context.others.map { context.recentReport(of: $0.number)?.drained } + [completed]
        return members.allSatisfy { $0 == nil || $0 == id }
            && standaloneProxies.values.allSatisfy { $0.completed == id }
    }

    private func forgetSilentProxies() {
        let oldest = ContinuousClock.now - Self.silenceMax
        standaloneProxies = standaloneProxies.filter { $0.value.polledAt > oldest }
    }

    // MARK: On every member

    /// The drain that the current leader announces.
    var current: UInt32? {
        consensus.raft.role == .leader
            ? announced : consensus.raft.leader.flatMap { context.reports[$0]?.content.drain }
    }

    /// Reports to the leader when the proxy has completed the drain in its view. Call this after each change of the view.
    func watch(_ proxy: MySQLProxy) {
        completed = completed ?? 0
        watching?.cancel()
        guard let id = proxy.view.drain else { return }
        watching = Task {
            while await proxy.completedDrain() != id {
                guard !context.isStopping, (try? await Task.sleep(for: Self.pollInterval)) != nil else { return }
            }
            completed = id
            context.sendReport()
        }
    }
}
