import APIModel
import ClusterCore
import ControlPlaneSupport
import NIOCore
import Platform
import Reconciler
import ReplicatedLog

@testable import Galera
@testable import Replication

/// A bridge backend with the production reconciler, state machine and switchover, but no Galera cluster and no lease.
@NodeLoop
final class FakeSite: DatabaseBackend, RoleActionExecutor, SwitchoverSiteView {
    typealias Machine = BridgeRoleMachine

    let node: TestNode
    let reconciler: RoleReconciler<BridgeRoleMachine>
    private(set) lazy var mover = SiteSwitchover(node.leadership, reconciler, site: self)
    private(set) lazy var replacement: SiteAgentReplacement = .init(node.consensus, reconciler)
    private(set) var isWritable = false
    /// The actions that have completed, in order.
    var actions: [BridgeAction] = []
    /// Runs before each action, and may fail it.
    var onAction: @NodeLoop (BridgeAction) throws -> Void = { _ in }
    /// The entry at which the applier is stalled; nil while it keeps up.
    var stalledAt: LSN?
    var problemReason: String?
    var fencingObstacle: String?
    var noNodeReason: String?
    let vetoesLeadership = false

    init(_ node: TestNode) {
        self.node = node
        reconciler = RoleReconciler(BridgeRoleMachine(), leadership: node.leadership, logger: node.logger)
        reconciler.executor = self
        cluster.subscribe { [weak self] in self?.mover.handle($0) }
        node.start(self)
    }

    /// Appends a transaction to the log, as the capture would.
    @discardableResult
    func write() throws -> LSN {
        let gtid = GTID(domain: UInt32(identity.number.rawValue), server: 1, sequence: cluster.last.rawValue)
        return try node.consensus.propose([
            RaftLogEntry(kind: .transaction, gtid: gtid, body: ByteBuffer(string: "row"))
        ])
    }

    var environment: NodeEnvironment { node.environment }
    var appliedLSN: LSN { stalledAt ?? cluster.committed }
    var state: DatabaseServingState { reconciler.machine.state.serving }

    func start() {
        reconciler.start()
        reconciler.handle(.endpoint(GaleraNodeID(0), reason: ""))
    }

    func reconcile() {
        replacement.reconcile()
        mover.reconcileVotes()
    }

    func effectiveLeadership(_ view: LocalLeadershipState) -> LocalLeadershipState {
        replacement.effectiveLeadership(view)
    }

    func stop() { reconciler.stop() }
    func leadershipChanged(to view: LocalLeadershipState) { reconciler.leadershipChanged(to: view) }
    func stepDown(to target: NodeNumber?, abandoning: Bool) { mover.stepDown(to: target, abandoning: abandoning) }
    func handOver(to target: NodeNumber?) { mover.handOver(to: target) }
    func report(_ notice: BridgeNotice) { mover.handle(notice) }
    func willApply(_ effects: BridgeEffects) {}
    func failed(_ action: BridgeAction, _ error: any Error) -> BridgeActionResult { .failed(reason: "\(error)") }
    func membershipReleasingLease() -> Membership? { nil }
    func named(_ text: String) -> String { text }

    func perform(_ action: BridgeAction) async throws -> BridgeActionResult {
        try await clock.sleep(for: action == .pause ? BridgeRetryPolicy.longPause : .milliseconds(5))
        try onAction(action)
        defer { actions.append(action) }
        switch action {
        case .close: isWritable = false
        case .open: isWritable = true
        case .compare: return .compared(.contained(complete: true))
        case .awaitApplied(_, let lsn): while appliedLSN < lsn { try await clock.sleep(for: .milliseconds(20)) }
        case .exportOrphans, .clearChannels, .startChannel, .startCapture, .settle, .pause: break
        }
        return .done
    }
}
