import APIModel
import AccessControl
import Backups
import ClusterCore
import Config
import Foundation
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Verification

/// Builds the answer of `/status`.
@NodeLoop
final class NodeStatusReporter: NodeComponent {
    let environment: NodeEnvironment
    private let backend: any BackendStatusSource
    private let health: NodeHealthCheck
    private let links: LinkStatusReporter
    private let problems: ProblemCollector
    private let credentials: NodeCredentials
    private let orphans: OrphanTransactionService
    private let backups: BackupCoordinator
    private let comparison: (any DataVerificationBackend)?

    init(
        _ environment: NodeEnvironment, backend: any BackendStatusSource, health: NodeHealthCheck,
        links: LinkStatusReporter, problems: ProblemCollector, credentials: NodeCredentials,
        orphans: OrphanTransactionService, backups: BackupCoordinator, comparison: (any DataVerificationBackend)?
    ) {
        self.environment = environment
        self.backend = backend
        self.health = health
        self.links = links
        self.problems = problems
        self.credentials = credentials
        self.orphans = orphans
        self.backups = backups
        self.comparison = comparison
    }

    var status: NodeStatus {
        let log = cluster.log
        let leader = cluster.leader.flatMap { cluster.membership[$0] }
        let applied = backend.appliedLSN
        return NodeStatus(
            node: .init(
                id: identity.nodeID, number: identity.number, site: configuration.node.site,
                role: cluster.ownRole ?? configuration.node.role),
            cluster: .init(name: identity.clusterName, id: identity.clusterID),
            raft: .init(state: raftState, term: cluster.term, leaderID: leader?.id, leaderAPI: leader?.api),
            log: .init(
                first: log.first, last: cluster.last, durable: cluster.durable, committed: cluster.committed,
                applied: applied),
            database: backend.status,
            lag: .init(entries: applyDelay.released - applied, seconds: health.lagSeconds), version: AgentVersion.text,
            problems: problems.all, events: recentEvents,
            orphans: orphans.unresolved, links: links.records, catchUp: links.ownCatchUp,
            tls: credentials.certificates?.status() ?? .off, bridge: backend.details.bridge,
            backup: backups.status ?? backups.lastKnown,
            verification: comparison?.status, delay: applyDelay.status)
    }

    var galeraEndpoints: [GaleraNodeHealthSummary] { backend.details.endpoints }

    /// The event kinds that `/status` omits. The timeline has each election's outcome, and `/events` has the details.
    private static let elections: Set<String> = ["role", "leader"]

    /// The five newest events, plus the three newest timeline entries.
    private var recentEvents: [ClusterEventRecord] {
        let all = history.recent.filter { !Self.elections.contains($0.kind) }.records
        let timeline = all.indices.filter { all[$0].kind == "cluster" }.prefix(3)
        return all.indices.filter { $0 < 5 || timeline.contains($0) }.map { all[$0] }
    }

    private var raftState: String {
        switch cluster.role {
        case .leader: return "leader"
        case .candidate, .preCandidate: return "candidate"
        case .follower: return cluster.ownRole == .learner ? "learner" : "follower"
        }
    }
}

extension [NodeHistoryEvent] {
    /// The events in the API's format, newest first.
    var records: [ClusterEventRecord] {
        reversed().sorted { $0.time > $1.time }.map { event in
            ClusterEventRecord(
                time: event.time.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true)),
                kind: event.kind, message: event.reason, term: event.term, lsn: event.lsn)
        }
    }
}
