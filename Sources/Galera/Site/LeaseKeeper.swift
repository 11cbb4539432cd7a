import ClusterCore
import Logging
import Platform
import Replication

/// Carries out what ``SiteLease`` decides: keeps the site's record in the membership, and renews the lease on each node.
@NodeLoop
package final class LeaseKeeper {
    private var lease: SiteLease
    private let site: GaleraSite
    private let consensus: Consensus
    private var cluster: ClusterView { consensus.cluster }
    private var clock: any NodeClock { consensus.clock }
    private let logger: Logger

    /// How long a clean stop waits for the other members to record it.
    private static let announcementWait = Duration.seconds(3)

    init(site: GaleraSite, consensus: Consensus, electionTimeout: Duration, logger: Logger) {
        lease = SiteLease(electionTimeout: electionTimeout)
        self.site = site
        self.consensus = consensus
        self.logger = logger
    }

    package var duration: Duration { lease.duration }

    package var status: SiteLease.Status {
        let now = clock.now
        lease.observe(cluster, now: now)
        return lease.status(cluster, now: now)
    }

    /// Whether the membership records the lease as this site's. Then no other site has taken writes since this one did.
    var isRecorded: Bool { record != nil }

    private var record: LeaseRecord? { cluster.membership[cluster.node]?.lease }

    /// Whether this agent leaves the leadership to another site, whose agent is restarting.
    var awaitsRestart: Bool { lease.awaitsRestart(cluster, now: clock.now) }

    /// Why a member cannot be removed or replaced now: its record would go with it, and nobody would wait for its lease.
    package func obstacle(toRemoving id: String) -> String? {
        guard case .heldBy(let number, let until) = status, cluster.membership[number]?.id == id else {
            return nil
        }
        let seconds = Int(until.duration(since: clock.now) / .seconds(1)) + 1
        return "the site of \(id) may be writable for another \(seconds) s; try again when its lease has expired"
    }

    /// The nodes may still have an expiry from the last run of this agent.
    func start() {
        guard let record else { return }
        let longest = max(SiteLease.restartGrace, .milliseconds(record.durationMS))
        for endpoint in site.endpoints { endpoint.watchdog.expiry = clock.now + longest }
    }

    /// Call this several times a second.
    func update() {
        let (status, now) = (status, clock.now)
        guard site.policy != .closed else { return }
        switch status {
        case .held(let expiry):
            // Also a node whose probes time out: if it is merely slow, it should stay writable.
            for endpoint in site.ownNodes {
                endpoint.watchdog.renew(until: expiry, every: duration / NodeWatchdog.renewalsPerLease)
            }
        case .notRequired:
            for endpoint in site.ownReachableNodes where endpoint.watchdog.expiry > now { endpoint.watchdog.disarm() }
        case .heldBy, .missing: break
        }
        guard site.policy.takesWrites else { return }
        let mayShorten = site.endpoints.allSatisfy { $0.watchdog.expiry <= now + duration }
        if let changed = lease.claim(cluster, now: now, mayShorten: mayShorten) { propose(changed) }
    }

    /// Returns when this site may be writable.
    func acquire() async throws {
        if case .heldBy(let number, _) = status {
            logger.notice(
                "waiting for the lease of \(cluster.membership[number]?.id ?? "the other site") to expire")
        }
        while true {
            update()
            switch status {
            case .held, .notRequired: return
            case .heldBy, .missing: try await Task.sleep(for: .milliseconds(10))
            }
        }
    }

    /// The membership without this site's record, for a site that is fenced. Nil if there is no record, or if a node that
    /// does not answer may still be writable: then the next site waits.
    package func released() -> Membership? {
        let now = clock.now
        let isFenced = site.endpoints.allSatisfy {
            $0.isReachable || $0.watchdog.expiry == .zero || $0.watchdog.expiry + SiteLease.fencingTime <= now
        }
        return isFenced ? lease.release(cluster) : nil
    }

    /// Keeps the nodes writable, and the other sites waiting, while this agent restarts.
    package func extendForRestart() async {
        guard site.policy != .closed, case .held = status else { return }
        let limit = ContinuousClock.now + Self.announcementWait
        while record?.restartTerm != cluster.term || cluster.membershipLSN > cluster.committed {
            if record?.restartTerm != cluster.term,
                let changed = lease.announceRestart(cluster, now: clock.now)
            {
                propose(changed)
            }
            guard ContinuousClock.now < limit, (try? await Task.sleep(for: .milliseconds(10))) != nil else { break }
        }
        guard case .held(let expiry) = status, expiry > clock.now + duration else {
            return logger.warning(
                "no majority recorded this stop, so the nodes become read-only when the lease expires")
        }
        for (endpoint, reason) in await site.failures(
            at: site.ownReachableNodes, { try await $0.watchdog.enforce(expiry) })
        {
            logger.warning("cannot extend the lease of \(endpoint.name)", metadata: ["error": "\(reason)"])
        }
        logger.notice(
            "this site stays the primary for \(SiteLease.restartGrace.components.seconds) s; without its agent, it is then fenced"
        )
    }

    private func propose(_ membership: Membership) {
        do { _ = try consensus.propose(membership) } catch {
            logger.debug("the lease is recorded later", metadata: ["reason": "\(error)"])
        }
    }
}
