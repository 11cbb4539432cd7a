import APIModel
import ClusterCore
import Jobs
import Logging
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Moves leadership and votes between sites, once the ``BridgeRoleMachine`` has drained the primary site.
@NodeLoop
final class LeadershipHandover: GaleraSiteComponent {
    let site: GaleraSite
    private let leadership: LeadershipCoordinator
    private lazy var handover: Job = jobs.makeJob("site handover")

    init(_ site: GaleraSite, _ leadership: LeadershipCoordinator) {
        self.site = site
        self.leadership = leadership
    }

    private var reconciler: RoleReconciler<BridgeRoleMachine> { site.reconciler }
    private var state: BridgeRoleState { site.state }
    private var isHandingOver: Bool { if case .draining(.handingOver, _, _) = state { true } else { false } }

    /// Makes the site writable again after a failed transfer, and fences it after another site's forced takeover.
    func handle(_ event: ClusterEvent) {
        guard case .raft(let notice) = event else { return }
        if case .transferAborted(_, let obstacle) = notice { reconciler.handle(.handOverFailed(reason: obstacle.text)) }
        if case .diverged(let lsn, _) = notice, !site.awaitsAdoption { reconciler.handle(.logDiverged(at: lsn)) }
    }

    /// Fails the switchover in progress if the site could not be drained.
    func handle(_ notice: BridgeNotice) {
        if notice.kind == .drainFailed { leadership.transferEnded(.notDrained(reason: notice.reason)) }
    }

    func stepDown(to target: NodeNumber?, abandoning: Bool) {
        reconciler.handle(abandoning ? .abandon(target: target) : .stepDown(target: target))
    }

    // MARK: Votes

    /// Releases the lease and transfers leadership. Without a witness, the target is lent a vote only at this point, so
    /// that losing it at any other time never stops the log.
    func handOver(to wanted: NodeNumber?) {
        guard let target = wanted ?? cluster.succession.nextSite?.number else {
            reconciler.handle(.handOverFailed(reason: "there is no other site"))
            return leadership.transferEnded(.noCandidate)
        }
        if isHandingOver, !isOnline(target) {
            // With a vote for a lost agent, nothing could be committed, not even taking that vote back.
            let name: String = cluster.membership[target]?.id ?? "the other site's agent"
            reconciler.handle(.handOverFailed(reason: "\(name) has stopped answering"))
            return leadership.transferEnded(.noCandidate)
        }
        handover.start { [self] in
            do {
                if isHandingOver, !reconciler.machine.isAbandoned, let released = site.lease.released() {
                    do { try await consensus.members.change(to: released) } catch {
                        logger.warning(
                            """
                            cannot release the lease, so the next site waits until it expires. The switchover \
                            continues with a longer pause of writes; check the result with `wolfscale status`
                            """,
                            metadata: ["error": "\(error)"])
                    }
                }
                try await awaitConsent(of: target)
                try await consensus.lendVoteAndTransferLeadership(to: target) {
                    // A site that was not drained, because it was still being promoted, may have opened since.
                    if site.policy == .open {
                        throw AgentError("this site has just become writable; repeat the switchover")
                    }
                }
            } catch {
                reconciler.handle(.handOverFailed(reason: "the other site got no vote: \(error)"))
                leadership.transferEnded(.noCandidate)
            }
        }
    }

    /// A site that is beyond the loss limit refuses to lead, until it hears that this move is meant.
    private func awaitConsent(of target: NodeNumber) async throws {
        guard isHandingOver, cluster.recentReport(of: target)?.excessiveLoss != nil else { return }
        try await clock.wait(upTo: .seconds(3)) { cluster.progress(of: target)?.mayLead == true }
    }

    private func isOnline(_ member: NodeNumber) -> Bool {
        peers.linkState(of: member)?.controlConnected != false && cluster.recentReport(of: member) != nil
    }

    /// Takes the next step of the ``BridgeVotePolicy``, unless leadership is moving. Call this periodically.
    func reconcileVotes() {
        guard !isHandingOver, !leadership.isSwitchingOver, cluster.leadsForOwnSite, cluster.noOpCommitted,
            let next = nextVotes(isPrimary: state.serving == .primary)
        else { return }
        consensus.members.proposeVotes(next)
    }

    /// Makes this agent the only voter again after a handover, whether that succeeded or not, so that its site may open.
    func takeBackVote() async throws {
        while site.fencing.sharesVotesWithoutLease {
            // The change may be in flight already, or may have to wait for another one.
            if cluster.membershipLSN <= cluster.committed, let next = nextVotes(isPrimary: true) {
                consensus.members.proposeVotes(next)
            }
            try await clock.sleep(for: .milliseconds(2))
        }
    }

    private func nextVotes(isPrimary: Bool) -> Membership? {
        guard cluster.transferTarget == nil else { return nil }
        return BridgeVotePolicy(cluster.membership, leader: identity.number)?.nextStep(
            answering: cluster.answeringMembers,
            caughtUp: Set(cluster.others.filter { consensus.members.hasCaughtUp($0) }.map(\.number)),
            isPrimary: isPrimary)
    }
}

extension Consensus {
    /// Transfers leadership to another site. A learner first gets a vote, until ``LeadershipHandover/takeBackVote()``.
    func lendVoteAndTransferLeadership(to target: NodeNumber, afterChecking check: @NodeLoop () throws -> Void = {})
        async throws
    {
        if var member = cluster.membership[target], member.role == .learner {
            member.role = .voter
            member.promoteTo = nil
            member.voteIsLent = true
            try await members.change(to: cluster.membership.setting(member))
        }
        try check()
        transferLeadership(to: target)
    }
}

extension Membership {
    /// The membership after a forced takeover: `own` is the only voter. With a witness, the others regain their votes
    /// once they have caught up.
    ///
    /// - Parameter primary: The member whose site stays the primary, and only needs a new agent.
    func takenOver(by own: Member, onBehalfOf primary: Member? = nil) -> Membership {
        var changed: Membership = Membership(
            members.map { member in
                var member: Member = member.withoutVote
                if member.number == own.number { member.role = .voter }
                if member.number == own.number, primary == nil { member.delayed = nil }
                member.resumesAsPrimary = member.number == primary?.number ? true : nil
                return member
            })
        changed.formerSites = formerSites
        return changed
    }
}
