import APIModel
import ClusterCore
import Jobs
import Platform
import ReplicatedLog
import Replication

/// Resynchronises a standby site if it or the primary site is unproven, and reports that until it is done. (I18)
@NodeLoop
final class AutomaticResync: UsesBridgeActionExecutor {
    let bridge: BridgeActionExecutor
    private let reload: SiteDataReload
    private lazy var starting: Job = jobs.makeJob("starting a resynchronisation", backoff: .fixed(.seconds(1)))

    /// A start fails for a few seconds while the nodes of either site are still joining.
    private static let quietFailuresMax: Int = 20

    init(_ reload: SiteDataReload) { (self.reload, bridge) = (reload, reload.bridge) }

    /// Why the sites may differ; nil if they cannot.
    private var reason: String? {
        if site.awaitsAdoption { return nil }
        if let doubt = continuity.doubt { return "this site may differ from the others: \(doubt.reason)" }
        guard let primary = cluster.sourceSite, !cluster.isLeader, let reason = primary.galera?.unproven else {
            return nil
        }
        return "the site of \(primary.id) may differ from this one: \(reason)"
    }

    /// A site first applies what the log has, and resolves the orphans that its binlogs show.
    private var isReady: Bool {
        switch site.state {
        case .following(.running): continuity.doubt != nil || bridge.channel.applied >= cluster.committed
        case .following(.faulted), .needsCopy: true
        case .diverged: bridge.exporter.isResolvedWithoutUndo
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .drilling, .stopped: false
        }
    }

    private var mayStart: Bool {
        reason != nil && isReady && ![.running, .failed].contains(reload.status.state) && !cluster.isPaused
            && reload.obstacle == nil
            && cluster.sourceSite.flatMap { cluster.recentReport(of: $0.number) }?.database == .primary
    }

    func reconcile() {
        guard mayStart, site.chosen != nil else { return }
        starting.startIfDue { [self] in
            try await SiteReloadClearance(for: site, mayErase: false).requireResync()
            let plan = try await reload.planResync()
            if mayStart { reload.begin(mayErase: false, resync: plan) }
        }
    }

    var problem: Problem? {
        guard site.chosen != nil, isReady || site.state.isRunning else { return nil }
        if reason == nil, case .diverged = site.state, !cluster.isLeader {
            return Problem(
                .diverged, reason: "this site cannot undo its orphans", advice: "run `wolfscale bridge resync` there")
        }
        if bridge.switchover.needsForcedTakeover {
            return Problem(
                .needsResync, reason: "this site must be compared with the primary site, whose agent does not answer",
                action: "waiting for that agent",
                advice:
                    "start it, or restore the link; if that site is lost, run `wolfscale switchover --force` on \(identity.nodeID)"
            )
        }
        let status = reload.status
        let isUnfinished = status.resync != nil && [.running, .failed].contains(status.state) && !site.state.isRunning
        guard let reason = reason ?? (isUnfinished ? "this site is being compared with the primary site" : nil)
        else { return nil }
        if site.isSource {
            return Problem(
                .needsResync, reason: reason + ". It takes writes, but ships none yet",
                action: "waiting for the standby site to resynchronise")
        }
        if cluster.isLeader { return nil }
        if status.state == .running {
            return Problem(
                .needsResync, reason: reason,
                action: "resynchronising" + (status.failure.map { " again, after: \($0)" } ?? ""))
        }
        if let obstacle = reload.obstacle {
            return Problem(.needsResync, reason: reason, action: "waiting, because \(obstacle)")
        }
        if applyDelay.isInForce, !isReady {
            return Problem(
                .needsResync, reason: reason, action: "applying its backlog first, as the delay allows",
                advice:
                    "run `wolfscale delay suspend` on \(identity.nodeID) to resynchronise now, and `wolfscale delay resume` afterwards"
            )
        }
        let lastingFailure = starting.consecutiveFailures >= Self.quietFailuresMax ? starting.failure : nil
        if let failure = status.state == .failed ? status.failure : lastingFailure {
            return Problem(
                .needsResync, reason: "\(reason). It cannot be resynchronised: \(failure)",
                advice: "fix that, and run `wolfscale bridge resync` there")
        }
        return cluster.isPaused
            ? Problem(
                .needsResync, reason: reason, action: "waiting, because repairs are paused",
                advice: "run `wolfscale resume`, or `wolfscale bridge resync` on \(identity.nodeID)")
            : Problem(.needsResync, reason: reason, action: "preparing to resynchronise")
    }
}
