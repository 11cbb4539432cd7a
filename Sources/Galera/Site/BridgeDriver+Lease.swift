import ClusterCore
import Platform
import Reconciler
import Replication

/// How the lease affects which site leads.
extension BridgeDriver {
    static let leaseInterval = Duration.milliseconds(100)

    func updateLease() {
        lease.update()
        reconciler.reconcile()
        reclaimLeadership()
    }

    /// An agent that still holds the lease after a restart or a partition may find a caretaker in office, which hands the
    /// leadership back. Following that one would fence the site for nothing, and make orphans of its unshipped writes. A real
    /// successor removes the record.
    func effectiveLeadership(_ view: LeadershipView) -> LeadershipView {
        if case .follower(let term, _) = view, lease.isRecorded {
            switch bridge.state {
            case .waiting, .promoting, .sourcing, .fenced: return .unknown(term: term)
            case .following, .draining, .diverged, .needsCopy, .stopped: break
            }
        }
        return view
    }

    /// The primary site's agent asks for votes as soon as it has started. That fails if another leader was elected
    /// meanwhile, because its log is longer.
    private func reclaimLeadership() {
        // Of two voters, neither is elected without the other's vote.
        let ledLast =
            cluster.membership.voters.count == 2 && cluster.votedFor == cluster.node && cluster.lastTerm == cluster.term
        guard mayReclaimLeadership, bridge.state == .waiting, cluster.mayLead, lease.isRecorded || ledLast else {
            return
        }
        mayReclaimLeadership = false
        if cluster.leader == nil { consensus.campaign() }
    }

    /// The site whose lease must expire before this one becomes writable.
    var awaitedLease: (site: String, left: Duration)? {
        guard case .heldBy(let number, let until) = lease.status else { return nil }
        return (cluster.membership[number]?.id ?? "the other site", until.duration(since: clock.now))
    }
}
