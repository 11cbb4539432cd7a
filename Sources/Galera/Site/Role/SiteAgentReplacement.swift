import ClusterCore
import Config
import Jobs
import Logging
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Lets a new host take the place of a site's lost agent, while the site keeps its data. (Decision 49)
///
/// Usually the leader admits the new agent. But the primary site's agent may have been the only voter, or no other site may
/// be able to take over. Then a standby site's agent becomes the interim leader: it keeps its own site read-only, sends its
/// log to the new agent, and transfers leadership to it. The new agent captures the rest from its nodes' binlogs.
@NodeLoop
final class SiteAgentReplacement: NodeComponent {
    private let consensus: Consensus
    private let reconciler: RoleReconciler<BridgeRoleMachine>
    private lazy var job: Job = jobs.makeJob("agent replacement")

    private static let lastResort: String =
        ". If that is refused because its data is incomplete, remove the bridge, and set it up again"

    init(_ consensus: Consensus, _ reconciler: RoleReconciler<BridgeRoleMachine>) {
        self.consensus = consensus
        self.reconciler = reconciler
    }

    var environment: NodeEnvironment { consensus.environment }

    var warning: String? {
        cluster.resumingPrimary.map {
            "the new agent \($0.id) is fetching the log, and ships its site's writes afterwards. If that site is lost, "
                + "run `wolfscale failover` at another one"
        }
    }

    /// Hides the interim leadership from the state machine, so that neither site changes its role.
    func effectiveLeadership(_ view: LocalLeadershipState) -> LocalLeadershipState {
        guard let primary = cluster.resumingPrimary else { return view }
        let isOwnSite = primary.number == identity.number
        switch view {
        case .leader(let term, _, _) where !isOwnSite: return .follower(term: term, settled: cluster.noOpCommitted)
        case .follower(let term, _) where isOwnSite: return .follower(term: term, settled: false)
        case .leader, .follower, .unknown: return view
        }
    }

    func reconcile() {
        if cluster.isLeftBehind, cluster.last == .zero {
            // The site has its data, so the entries that the leader has purged are not needed.
            return run { [self] in try await consensus.restartLog(atOldestEntry: true) }
        }
        guard cluster.isLeader, cluster.noOpCommitted, let primary = cluster.resumingPrimary else { return }
        if hasBeenCompared(primary) {
            finish(for: primary)
        } else if primary.number != identity.number {
            handOver(to: primary)
        }
    }

    private func run(_ step: @escaping @NodeLoop () async throws -> Void) {
        job.startIfDue {
            try await step()
        } onFailure: { [logger] in
            logger.info("a step of the agent's replacement is retried", metadata: ["reason": "\($0)"])
        }
    }

    // MARK: On the interim leader

    /// Becomes the interim leader if `applicant` replaces the agent of a site that must stay the primary.
    ///
    /// - Returns: The answer to the applicant; nil to continue with the ordinary admission.
    func prepareToAdmit(_ applicant: PeerRequest.JoinRequest) async -> PeerAnswer? {
        let rebuilt: Member? = cluster.membership.site(rebuiltBy: applicant)
        guard let old = rebuilt ?? cluster.membership.predecessor(of: applicant), old.log != applicant.log else {
            return nil
        }
        if rebuilt != nil, cluster.report(of: old.number) == nil,
            cluster.membership.voters == [old] || old.resumesAsPrimary == true
                || !cluster.isLeader && hasNoSuccessor(old)
        {
            let step: String =
                cluster.membership[identity.number]?.galera?.awaitsAdoption == true
                ? "\(identity.nodeID) was never adopted, and cannot take over. Remove the bridge, and set it up again"
                : "If the old cluster is lost, run `wolfscale failover` on \(identity.nodeID)"
                    + (reconciler.machine.state.serving == .provisioning ? Self.lastResort : "")
            return .tryLater(reason: "\(old.id) is the primary site, but its Galera cluster has a new UUID. \(step)")
        }
        if !cluster.isLeader || rebuilt == nil && hasNoSuccessor(old) {
            return await becomeInterimLeader(for: applicant)
        }
        // A new leader counts every member as running for one election timeout, and would refuse the name as taken.
        guard !cluster.isSilent(old.number), cluster.recentReport(of: old.number) == nil else { return nil }
        return .tryLater(reason: "waiting until the old agent \(old.id) is certain to be gone")
    }

    /// Whether `primary` took writes last, and a witness has let a member lead that cannot replace it.
    private func hasNoSuccessor(_ primary: Member) -> Bool {
        guard primary.lease != nil, primary.resumesAsPrimary != true, !cluster.mayLead,
            cluster.isLeader || cluster.leaderMember?.isWitness == true
        else { return false }
        return !cluster.otherSites.contains { cluster.recentReport(of: $0.number)?.mayLead == true }
    }

    /// Whether `primary` took writes last, and was one of two voters. Votes return one at a time after a forced failover.
    private func blocksElections(_ primary: Member) -> Bool {
        primary.lease != nil && primary.role.votes && cluster.membership.voters.count == 2
    }

    private func becomeInterimLeader(for applicant: PeerRequest.JoinRequest) async -> PeerAnswer? {
        await cluster.awaitFirstReports()
        let membership = cluster.membership
        guard ["", identity.clusterName].contains(applicant.clusterName), let own = membership[identity.number],
            let lost = membership.predecessor(of: applicant), lost != own
        else { return nil }
        if cluster.divergedAt != nil { return adviceWithoutLeader(lost) }

        let hadOnlyVote: Bool = membership.voters == [lost] || lost.resumesAsPrimary == true && lost.role.votes
        guard (hadOnlyVote || blocksElections(lost)) && !cluster.isLeader || hasNoSuccessor(lost) else {
            return adviceWithoutLeader(lost)
        }

        let timeout = Duration.milliseconds(configuration.cluster.electionTimeoutMaxMs)
        guard cluster.recentReport(of: lost.number) == nil,
            cluster.timeSinceContact(with: lost.number) ?? timeout >= timeout
        else { return .tryLater(reason: "the old agent \(lost.id) answered a moment ago; stop it if it still runs") }
        let standbys = cluster.otherSites.filter { $0 != lost }
        if let silent = standbys.first(where: { cluster.recentReport(of: $0.number) == nil }) {
            return .tryLater(reason: "\(silent.id) does not answer, and may have taken over; start it")
        }
        if !cluster.isLeader, let better = cluster.memberAhead(among: standbys) ?? standbys.first(where: winsTie) {
            return .askLeader(address: better.address)
        }
        // What the witness can no longer deliver, the new agent captures from the binlogs.
        if !hadOnlyVote, !cluster.lacksPurgedEntries,
            let witness = cluster.memberAhead(among: cluster.others.filter(\.isWitness))
        {
            return .tryLater(reason: "\(own.id) is still fetching the log from \(witness.id)")
        }

        // The lost agent may itself have been an interim leader.
        let primary: Member = membership.members.first { $0.resumesAsPrimary == true } ?? lost
        do { try consensus.forceMembership(membership.takenOver(by: own, onBehalfOf: primary)) } catch {
            return .tryLater(reason: "\(error)")
        }
        let text: String =
            "\(lost.id) has a new host; this agent leads"
            + (primary == lost ? " until that one has the log" : " instead")
        logger.notice("\(text)")
        history.record("member", text)
        return .tryLater(reason: "\(own.id) leads until this agent has the log")
    }

    /// Of the sites with equal logs, only the one that joined first leads, because the applicant may ask them all at once.
    private func winsTie(_ other: Member) -> Bool {
        guard other.number < identity.number, let report = cluster.recentReport(of: other.number) else { return false }
        return report.lastTerm == cluster.lastTerm && report.last == cluster.last
    }

    /// The lost agent may have been the only one that knew of its forced takeover. No leader is ever elected then.
    private func adviceWithoutLeader(_ lost: Member) -> PeerAnswer? {
        let missedTakeover: Bool = cluster.lastTerm.era < cluster.term.era
        guard [nil, lost.number].contains(cluster.leader), cluster.mayLead || missedTakeover,
            cluster.others.allSatisfy({ $0 == lost || cluster.recentReport(of: $0.number) != nil })
        else { return nil }
        let best: String = cluster.memberAhead(among: cluster.otherSites.filter { $0 != lost })?.id ?? identity.nodeID
        if missedTakeover, best == identity.nodeID {
            return .tryLater(
                reason:
                    "no member has the log since the forced failover. If applications write at the site of \(lost.id), "
                    + "remove the bridge, and set it up again from there. To turn those writes into orphans instead, "
                    + "restart the agent of \(best), and run `wolfscale failover` on \(best)")
        }
        return .tryLater(
            reason: "the bridge has no leader, although all other agents answer. If that lasts for a minute, run "
                + "`wolfscale failover` on \(best)")
    }

    private func handOver(to primary: Member) {
        guard cluster.transferTarget == nil, consensus.members.hasCaughtUp(primary),
            cluster.recentReport(of: primary.number)?.mayLead == true
        else { return }
        run { [self] in try await consensus.lendVoteAndTransferLeadership(to: primary.number) }
    }

    // MARK: Ending the replacement

    /// Whether the new agent has compared its site with the log. If the site cannot serve, leadership has come back.
    private func hasBeenCompared(_ primary: Member) -> Bool {
        guard primary.number == identity.number else {
            return [.provisioning, .diverged].contains(cluster.recentReport(of: primary.number)?.database)
        }
        switch reconciler.machine.state {
        case .waiting, .fenced, .promoting(.comparing, _), .drilling, .stopped: return false
        case .following, .promoting, .sourcing, .draining, .diverged, .needsCopy: return true
        }
    }

    private func finish(for primary: Member) {
        run { [self] in
            guard var member = cluster.membership[primary.number] else { return }
            member.resumesAsPrimary = nil
            try await consensus.members.change(to: cluster.membership.setting(member))
        }
    }
}
