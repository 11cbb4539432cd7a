import APIModel
import ClusterCore
import Config
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// A backend with the production reconciler and state machine, whose actions change only a few flags.
@NodeLoop
package final class FakeServer: DatabaseBackend, RoleActionExecutor {
    package typealias Machine = DatabaseRoleMachine

    package let environment: NodeEnvironment
    package let reconciler: RoleReconciler<DatabaseRoleMachine>
    private let leadership: LeadershipCoordinator

    /// The actions that have completed, in order.
    package var actions: [DatabaseAction] = []
    package private(set) var isWritable = false
    /// The entry at which the applier is stalled; nil while it keeps up.
    package var stalledAt: LSN?
    package var vetoesLeadership = false
    /// Runs before each action. It may throw, or return an outcome in place of the action's.
    package var onAction: @NodeLoop (DatabaseAction) async throws -> RoleActionResult? = { _ in nil }
    package var onNotice: @NodeLoop (DatabaseNotice) -> Void = { _ in }

    package init(_ node: TestNode) {
        environment = node.environment
        leadership = node.leadership
        reconciler = RoleReconciler(DatabaseRoleMachine(), leadership: leadership, logger: node.logger)
        reconciler.executor = self
    }

    package var appliedLSN: LSN { stalledAt ?? cluster.committed }
    package var state: DatabaseServingState { reconciler.machine.state.serving }

    package func start() { reconciler.start() }
    package func reconcile() { reconciler.reconcile() }
    package func stop() { reconciler.stop() }
    package func leadershipChanged(to view: LocalLeadershipState) { reconciler.leadershipChanged(to: view) }
    package func stepDown(to target: NodeNumber?, abandoning: Bool) { reconciler.handle(.stepDown(target: target)) }

    package func willApply(_ effects: DatabaseEffects) {}
    package func failed(_ action: DatabaseAction, _ error: any Error) -> RoleActionResult {
        .failed(reason: "\(error)")
    }
    package func report(_ notice: DatabaseNotice) { onNotice(notice) }
    package func handOver(to target: NodeNumber?) { leadership.transfer(to: target) }

    package func perform(_ action: DatabaseAction) async throws -> RoleActionResult {
        try await clock.sleep(for: action == .pause ? .seconds(1) : .milliseconds(5))
        if let outcome = try await onAction(action) { return outcome }
        defer { actions.append(action) }
        switch action {
        case .start: return .started(.fresh)
        case .inspect: return .inspected(.contained)
        case .kill:
            isWritable = false
            return .killed
        case .openWrites: isWritable = true
        case .closeWrites, .shutDown, .rebuild: isWritable = false
        case .awaitApplied(let lsn): while appliedLSN < lsn { try await clock.sleep(for: .milliseconds(20)) }
        case .exportOrphans, .follow, .unfollow, .holdCommits, .attachCapture, .settle, .releaseCommits, .pause: break
        }
        return .done
    }
}

extension TestCluster {
    /// Starts each node with a ``FakeServer``, or as a witness, and returns the primary.
    @discardableResult
    package func startServers() async throws -> TestNode {
        for node in nodes {
            node.start(node.configuration.node.role == .witness ? WitnessBackend(node.consensus) : FakeServer(node))
        }
        return try await settle()
    }
}

extension TestNode {
    package var server: FakeServer {
        guard let server = backend as? FakeServer else { preconditionFailure("\(identity.nodeID) has no FakeServer") }
        return server
    }
}
