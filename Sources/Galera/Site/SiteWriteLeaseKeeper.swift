import ClusterCore
import Config
import Jobs
import Logging
import Platform
import Reconciler
import Replication

/// Carries out what ``SiteWriteLease`` decides: keeps the site's record in the membership, and renews the lease on each node.
@NodeLoop
final class SiteWriteLeaseKeeper: GaleraSiteComponent {
    private var lease: SiteWriteLease
    unowned let site: GaleraSite
    private lazy var mayReclaimLeadership = !configuration.cluster.disableAutoElection

    /// How long a clean shutdown waits for the announcement of its restart to be committed.
    private static let announcementWait = Duration.seconds(3)
    private static let updateInterval = Duration.milliseconds(100)
    private static let pollInterval: Duration = .milliseconds(10)

    init(_ site: GaleraSite) {
        lease = SiteWriteLease(electionTimeout: .milliseconds(site.configuration.cluster.electionTimeoutMinMs))
        self.site = site
    }

    var duration: Duration { lease.duration }

    var status: SiteWriteLease.Status {
        let now = clock.now
        lease.observe(cluster, now: now)
        return lease.status(cluster, now: now)
    }

    /// Whether the membership records the lease as this site's. Then no other site has taken writes since this one did.
    var isRecorded: Bool { record != nil }

    private var record: SiteLeaseRecord? { cluster.membership[cluster.node]?.lease }

    /// Whether this agent leaves the leadership to another site, whose agent is restarting.
    var awaitsRestart: Bool { lease.awaitsRestart(cluster, now: clock.now) }

    /// The other site whose lease must expire before this one becomes writable, and the seconds until then.
    var awaited: (site: String, seconds: Int)? {
        guard case .heldBy(let number, let until) = status else { return nil }
        return (cluster.membership[number]?.id ?? "the other site", Int((until - clock.now) / .seconds(1)) + 1)
    }

    func start() {
        jobs.makeJob("site lease").start { [self] in
            while true {
                try await clock.sleep(for: Self.updateInterval)
                update()
                site.reconciler.reconcile()
                reclaimLeadership()
            }
        }
        // The nodes may still enforce an expiry from the last run of this agent.
        guard let record else { return }
        let longest = max(SiteWriteLease.restartGrace, .milliseconds(record.durationMS))
        for endpoint in site.endpoints { endpoint.watchdog.expiry = clock.now + longest }
    }

    /// The primary site's agent asks for votes as soon as it has started. That fails if another leader was elected
    /// meanwhile, because its log is longer.
    private func reclaimLeadership() {
        // Of two voters, neither is elected without the other's vote.
        let ledLast =
            cluster.membership.voters.count == 2 && cluster.votedFor == cluster.node && cluster.lastTerm == cluster.term
        guard mayReclaimLeadership, site.state == .waiting, cluster.mayLead, isRecorded || ledLast else {
            return
        }
        mayReclaimLeadership = false
        if cluster.leader == nil { consensus.campaign() }
    }

    private func update() {
        let (status, now) = (status, clock.now)
        guard site.policy != .closed else { return }
        switch status {
        case .held(let expiry):
            // A node whose probes time out is renewed too: if it is merely slow, it should stay writable.
            for endpoint in site.ownNodes {
                endpoint.watchdog.renew(until: expiry, every: duration / LeaseTimer.renewalsPerLease)
            }
        case .notRequired:
            for endpoint in site.ownReachableNodes where endpoint.watchdog.expiry > now { endpoint.watchdog.disarm() }
        case .heldBy, .missing: break
        }
        guard site.policy.takesWrites else { return }
        let mayShorten = site.endpoints.allSatisfy { $0.watchdog.expiry <= now + duration }
        if let changed = lease.claim(cluster, now: now, mayShorten: mayShorten) { propose(changed) }
    }

    /// Waits until this site holds the lease, or needs none.
    func acquire() async throws {
        if let awaited { logger.notice("waiting for the lease of \(awaited.site) to expire") }
        while true {
            update()
            switch status {
            case .held, .notRequired: return
            case .heldBy, .missing: try await clock.sleep(for: Self.pollInterval)
            }
        }
    }

    /// The membership without this site's record, for a site that is fenced. Nil if there is no record, or if a node that
    /// does not answer may still be writable: then the next site waits.
    func released() -> Membership? {
        precondition(site.policy == .closed, "only a fenced site may release its lease (B7): \(site.state)")
        let now = clock.now
        let isFenced = site.endpoints.allSatisfy {
            $0.isReachable || $0.watchdog.expiry == .zero || $0.watchdog.expiry + SiteWriteLease.fencingTime <= now
        }
        return isFenced ? lease.release(cluster) : nil
    }

    /// Keeps the nodes writable, and the other sites waiting, while this agent restarts.
    func extendForRestart() async {
        guard site.policy != .closed, case .held = status else { return }
        let limit = clock.now + Self.announcementWait
        while record?.restartTerm != cluster.term || cluster.membershipLSN > cluster.committed {
            if record?.restartTerm != cluster.term,
                let changed = lease.announceRestart(cluster, now: clock.now)
            {
                propose(changed)
            }
            guard clock.now < limit, (try? await clock.sleep(for: Self.pollInterval)) != nil else {
                break
            }
        }
        guard case .held(let expiry) = status, expiry > clock.now + duration else {
            return logger.warning(
                """
                no majority recorded this stop, so the nodes become read-only when the lease expires. Start this \
                agent again soon, and check that the other members run
                """)
        }
        for (endpoint, reason) in await site.failures(
            at: site.ownReachableNodes, { try await $0.watchdog.enforce(expiry) })
        {
            logger.warning(
                """
                cannot extend the lease of \(endpoint.name), so that node may become read-only while this agent is \
                stopped. Start the agent again soon
                """, metadata: ["error": "\(reason)"])
        }
        logger.notice(
            "this site stays the primary for \(SiteWriteLease.restartGrace.components.seconds) s; without its agent, it is then fenced"
        )
    }

    private func propose(_ membership: Membership) {
        do { _ = try consensus.propose(membership) } catch {
            logger.debug("the lease is recorded later", metadata: ["reason": "\(error)"])
        }
    }
}
