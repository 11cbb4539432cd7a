import ClusterCore
import NodeRuntime

/// How the lease affects which site leads.
extension BridgeDriver {
    static let leaseInterval = Duration.milliseconds(100)

    package func leadershipChanged(to view: LeadershipView) {
        reportedLeadership = view
        passLeadershipOn()
    }

    func updateLease() {
        lease.update()
        reportMayLead()
        passLeadershipOn()
        reclaimLeadership()
    }

    func reportMayLead() {
        let able = isAbleToLead && !lease.awaitsRestart
        if able != consensus.raft.mayLead { delegate?.databaseMayLead(able) }
    }

    /// An agent that still holds the lease after a restart or a partition may find a caretaker in office, which hands the
    /// leadership back. Following that one would fence the site for nothing, and make orphans of its unshipped writes. A real
    /// successor removes the record.
    private func passLeadershipOn() {
        guard var view = reportedLeadership else { return }
        if case .follower(let term, _) = view, lease.isRecorded {
            switch bridge.state {
            case .waiting, .promoting, .sourcing, .fenced: view = .unknown(term: term)
            case .following, .draining, .diverged, .needsCopy, .stopped: break
            }
        }
        if view != bridge.leadership { handle(.leadership(view)) }
    }

    /// The primary site's agent asks for votes as soon as it has started. That fails if another leader was elected
    /// meanwhile, because its log is longer.
    private func reclaimLeadership() {
        let raft = consensus.raft
        // Of two voters, neither is elected without the other's vote.
        let ledLast = raft.membership.voters.count == 2 && raft.votedFor == raft.node && raft.log.lastTerm == raft.term
        guard mayReclaimLeadership, bridge.state == .waiting, raft.mayLead, lease.isRecorded || ledLast else { return }
        mayReclaimLeadership = false
        if raft.leader == nil { consensus.handle(.campaign) }
    }

    /// The site whose lease must expire before this one becomes writable.
    var awaitedLease: (site: String, left: Duration)? {
        guard case .heldBy(let number, let until) = lease.status else { return nil }
        return (consensus.raft.membership[number]?.id ?? "the other site", until.duration(since: Consensus.now))
    }
}
