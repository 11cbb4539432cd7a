import APIModel
import ClusterCore
import Config
import Logging
import Platform
import ReplicatedLog
import Replication

/// Runs `hooks.fence_command` before this member takes the writes from a primary that may still accept some.
@NodeLoop
package final class FencingHook: NodeComponent {
    package let environment: NodeEnvironment
    /// Why the promotion waits; nil unless the command has failed.
    package private(set) var problem: Problem?
    /// The `node.id` of the member that last took writes.
    private var lastPrimary: String? {
        didSet { if let lastPrimary, lastPrimary != oldValue { saveState(lastPrimary, as: Self.key) } }
    }

    private static let key: String = "last_primary"
    private static let retryPause: Duration = .seconds(2)
    /// After a switchover, the former primary's report may arrive a moment after the leadership.
    private static let reportWait: Duration = .seconds(1)

    init(_ environment: NodeEnvironment) {
        self.environment = environment
        lastPrimary = loadState(Self.key, "cannot read which member was the last primary")
    }

    func received(reportFrom peer: NodeNumber) {
        guard peer == cluster.leader, cluster.reports[peer]?.content.database == .primary else { return }
        lastPrimary = cluster.membership[peer]?.id
    }

    /// Returns when the command has succeeded, or is not needed. It is repeated until then, or until the promotion is
    /// cancelled.
    package func fenceFormerPrimary() async throws {
        defer { problem = nil }
        if !configuration.hooks.fenceCommand.isEmpty, let former = lastPrimary.flatMap({ cluster.membership[id: $0] }),
            former.number != identity.number
        {
            try await clock.wait(upTo: Self.reportWait) {
                cluster.recentReport(of: former.number) == nil || hasFencedItself(former)
            }
            while !hasFencedItself(former), await !runCommand(for: former) {
                try await clock.sleep(for: Self.retryPause)
            }
        }
        try Task.checkCancellation()
        lastPrimary = identity.nodeID
    }

    /// An agent that reaches none of its Galera nodes cannot know that they are read-only.
    private func hasFencedItself(_ member: Member) -> Bool {
        guard let report = cluster.recentReport(of: member.number), report.database != .primary else { return false }
        guard let site = report.site else { return true }
        let answering: [GaleraNodeStatus] = site.nodes.filter { $0.verdict != "unreachable" }
        return !answering.isEmpty && answering.allSatisfy(\.readOnly)
    }

    private func runCommand(for former: Member) async -> Bool {
        var event: HookEvent = HookEvent(.fence, at: environment)
        event.formerPrimary = HookEvent.FormerPrimary(node: former.id, site: former.site, address: former.address)
        do {
            try await event.run(configuration.hooks.fenceCommand, timeoutSeconds: configuration.hooks.timeoutSeconds)
        } catch {
            let reason: String =
                "this member takes no writes, because hooks.fence_command has not fenced \(former.id): \(error)"
            if problem == nil {
                logger.error(
                    "\(reason)",
                    metadata: [
                        "advice": "test hooks.fence_command as the agent's user; the agent repeats it until it succeeds"
                    ])
                history.record("hook", reason)
            }
            problem = Problem(
                .awaitingFence, reason: reason, action: "repeating the command",
                advice:
                    "test hooks.fence_command as the agent's user: it must exit with 0. Or make sure yourself that \(former.id) takes no writes, remove "
                    + "hooks.fence_command from the configuration of \(identity.nodeID), and restart its agent")
            return false
        }
        let text: String = "hooks.fence_command has fenced \(former.id)"
        logger.notice("\(text)")
        history.record("hook", text)
        return true
    }
}
