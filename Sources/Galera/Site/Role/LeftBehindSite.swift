import ClusterCore
import Jobs
import Logging
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Brings a site back whose next entries the primary site's agent has purged. (Decision 76)
///
/// The site becomes unproven, so it is resynchronised automatically. Until then it keeps its log, with which an
/// administrator can still force it to take over.
@NodeLoop
final class LeftBehindSite: GaleraSiteComponent {
    private let channel: BridgeReplicaChannel
    private lazy var restartingLog: Job = jobs.makeJob("restarting the log", backoff: .fixed(.seconds(1)))
    private var commitStall: StallTimer = StallTimer()

    private static let commitStallMax: Duration = .seconds(2)
    private static let reason: String = "it fell so far behind that the log no longer has its next transaction"

    init(_ channel: BridgeReplicaChannel) { self.channel = channel }

    var site: GaleraSite { channel.site }

    /// Call this periodically.
    func reconcile() {
        if !cluster.isLeader { noteWhatTheComparisonFound() }
        let leader: PeerStatusReport? = leaderThatHasPurged
        let awaited: RaftLogPosition? = leader.flatMap {
            $0.mayLead && $0.committed?.lsn != $0.last ? $0.committed : nil
        }
        let isLeaderStalled: Bool = commitStall.observe(awaited?.description, now: clock.now) >= Self.commitStallMax
        // A delayed site first applies its backlog. After a forced failover, the orphans are resolved first.
        guard leader != nil, cluster.divergedAt == nil, !applyDelay.isInForce || channel.applied >= cluster.committed
        else { return }
        switch site.state {
        case .waiting, .following, .fenced, .diverged:
            markUnproven()
            site.reconciler.handle(.needsCopy(.unproven))
        // The transfer would wait for the log forever.
        case .needsCopy(.beingReplaced): restartLog()
        case .promoting, .sourcing, .draining, .needsCopy, .drilling, .stopped: break
        }
        // Without this agent's vote, the primary site could not even begin a new term.
        if isLeaderStalled, cluster.ownRole?.votes == true { restartLog() }
        // A log that predates the leader's host names nobody to report to, or to be resynchronised with.
        if cluster.leader.flatMap({ cluster.membership[$0] }) == nil { restartLog() }
    }

    /// The report of the site's agent that leads, and lacks this site's next entries. A witness that leads may have purged
    /// entries that the primary site's agent still has. A site without a log or without an adoption fetches what there is.
    private var leaderThatHasPurged: PeerStatusReport? {
        guard cluster.lacksPurgedEntries, cluster.last > .zero, !site.awaitsAdoption, let leader = cluster.leaderMember,
            leader.galera != nil
        else { return nil }
        return cluster.recentReport(of: leader.number)
    }

    private func noteWhatTheComparisonFound() {
        switch site.state {
        case .needsCopy(.logPurged):
            continuity.noteLogGap()
            markUnproven()
        case .needsCopy(.behindBaseline) where continuity.record.standby?.gap != nil: markUnproven()
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged, .needsCopy, .drilling,
            .stopped:
            break
        }
    }

    private func restartLog() {
        restartingLog.startIfDue { [self] in
            markUnproven()
            try await site.restartLogAfterGap()
        }
    }

    private func markUnproven() {
        continuity.markUnproven(Self.reason, mayHaveOwnWrites: continuity.record.standby == nil)
    }
}

extension GaleraSite {
    /// Continues the log at the leader's commit index. The site cannot take over until its data has caught up with that.
    func restartLogAfterGap() async throws {
        continuity.noteLogGap()
        try await continuity.save()
        try await consensus.restartLog()
    }
}
