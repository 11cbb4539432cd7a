import APIModel
import ClusterCore
import Config
import Foundation
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Decides whether this node does its job, and names the problem if it does not.
@NodeLoop
final class NodeHealthCheck: NodeComponent {
    let environment: NodeEnvironment
    private let backend: any BackendStatusSource
    private let flow: CommitFlowControl
    private let fencing: FencingHook
    private var onset: (code: ProblemCode, date: Date)?

    init(
        _ environment: NodeEnvironment, backend: any BackendStatusSource, flow: CommitFlowControl, fencing: FencingHook
    ) {
        self.environment = environment
        self.backend = backend
        self.flow = flow
        self.fencing = fencing
    }

    /// Why this node is unhealthy; nil while it is healthy.
    var problem: Problem? {
        guard flow.obstacle != nil else { return fencing.problem ?? backend.problem }
        return Problem(
            .diskFull,
            reason: "the disk of \(configuration.node.dataDirectory) is nearly full, so this node accepts no more data",
            action: "waiting for room", advice: "free some space there")
    }

    /// The node's ``problem``, and when it began. A change of its text does not make it a new problem.
    var condition: MemberHealthProblem? {
        let problem: Problem? = problem
        if onset?.code != problem?.code { onset = problem.map { ($0.code, clock.date) } }
        guard let problem, let onset else { return nil }
        return MemberHealthProblem(
            problem, since: onset.date.formatted(.iso8601), isLogStalled: environment.logDisk.fault != nil)
    }

    /// A stopped applier reports no lag, so the log's timestamps stand in.
    var lagSeconds: Double? { backend.lagSeconds ?? cluster.ageOfTransaction(after: backend.appliedLSN) }

    /// Whether clients should be sent here, and a rolling restart may continue with the next member.
    var readiness: NodeRoleHealth {
        if cluster.isStopping { return .failing(reason: "the agent is stopping") }
        // A site has one agent, and its clients can read there while the link to the other site is down.
        if configuration.hasDatabase(that: \.outlivesAgent) {
            let isUsable = backend.details.endpoints.contains(where: \.healthy)
            return isUsable ? .ok : .failing(reason: "no Galera node of this site is healthy")
        }
        guard case .ok = verdict else { return verdict }
        guard let own = cluster.membership[identity.number],
            own.promoteTo == nil || (own.promoteTo != .witness && cluster.membership.isStandbySite(own.site))
        else { return .failing(reason: "this node is joining, and has no vote yet") }
        if own.role.votes, let leader = cluster.leader.flatMap(cluster.recentReport(of:)),
            leader.last - cluster.last > 1_000
        {
            return .failing(reason: "this node's log is catching up")
        }
        let state = ownState
        return state == .active || state == .lagging ? .ok : .failing(reason: "this node is \(state.rawValue)")
    }

    var verdict: NodeRoleHealth {
        guard cluster.leader != nil else { return .failing(reason: "no leader is known") }
        if let obstacle = flow.obstacle ?? environment.logDisk.fault { return .failing(reason: obstacle) }
        if cluster.isLeftBehind { return .failing(reason: "the log no longer reaches back to what this node has") }
        return backend.health
    }

    var ownState: MemberHealthState {
        cluster.ownState(database: backend.state, applied: backend.appliedLSN, released: applyDelay.released)
    }
}
