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
/// Usually the leader admits the new agent. Without a witness, the primary site's agent was the only voter. Then a standby
/// site's agent becomes the interim leader: it keeps its own site read-only, sends its log to the new agent, and transfers
/// leadership to it. The new agent captures the rest from its nodes' binlogs.
@NodeLoop
final class SiteAgentReplacement: NodeComponent {
    private let consensus: Consensus
    private let reconciler: RoleReconciler<BridgeRoleMachine>
    private lazy var job: Job = jobs.makeJob("agent replacement")

    init(_ consensus: Consensus, _ reconciler: RoleReconciler<BridgeRoleMachine>) {
        self.consensus = consensus
        self.reconciler = reconciler
    }

    var environment: NodeEnvironment { consensus.environment }

    var warning: String? {
        cluster.resumingPrimary.map {
            "the new agent \($0.id) is fetching the log, and ships its site's writes afterwards. If that site is lost, "
                + "run `wolfscale switchover --force` at another one"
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
        if primary.number == identity.number { finish() } else { handOver(to: primary) }
    }

    private func run(_ step: @escaping @NodeLoop () async throws -> Void) {
        job.startIfDue {
            try await step()
        } onFailure: { [logger] in
            logger.info("a step of the agent's replacement is retried", metadata: ["reason": "\($0)"])
        }
    }

    // MARK: On the interim leader

    /// Becomes the interim leader if `applicant` replaces the only voter.
    ///
    /// - Returns: The answer to the applicant; nil to continue with the ordinary admission.
    func prepareToAdmit(_ applicant: PeerRequest.JoinRequest) async -> PeerAnswer? {
        let rebuilt: Member? = cluster.membership.site(rebuiltBy: applicant)
        guard let old = rebuilt ?? cluster.membership.predecessor(of: applicant), old.log != applicant.log else {
            return nil
        }
        if rebuilt != nil, cluster.report(of: old.number) == nil,
            cluster.membership.voters == [old] || old.resumesAsPrimary == true
        {
            return .tryLater(
                reason: "\(old.id) is the primary site, but its Galera cluster has a new UUID. If the old cluster is "
                    + "lost, run `wolfscale switchover --force` on \(identity.nodeID)")
        }
        guard cluster.isLeader else { return await becomeInterimLeader(for: applicant) }
        // A new leader counts every member as running for one election timeout, and would refuse the name as taken.
        guard !cluster.isSilent(old.number), cluster.recentReport(of: old.number) == nil else { return nil }
        return .tryLater(reason: "waiting until the old agent \(old.id) is certain to be gone")
    }

    private func becomeInterimLeader(for applicant: PeerRequest.JoinRequest) async -> PeerAnswer? {
        await cluster.awaitFirstReports()
        let membership = cluster.membership
        guard !cluster.isLeader, cluster.divergedAt == nil, ["", identity.clusterName].contains(applicant.clusterName),
            let own = membership[identity.number], let lost = membership.predecessor(of: applicant), lost != own,
            membership.voters == [lost] || lost.resumesAsPrimary == true && lost.role.votes
        else { return nil }

        let timeout = Duration.milliseconds(configuration.cluster.electionTimeoutMaxMs)
        guard cluster.recentReport(of: lost.number) == nil,
            cluster.timeSinceContact(with: lost.number) ?? timeout >= timeout
        else { return .tryLater(reason: "the old agent \(lost.id) answered a moment ago; stop it if it still runs") }
        let standbys = cluster.otherSites.filter { $0 != lost }
        if let silent = standbys.first(where: { cluster.recentReport(of: $0.number) == nil }) {
            return .tryLater(reason: "\(silent.id) does not answer, and may have taken over; start it")
        }
        if let ahead = cluster.memberAhead(among: standbys) { return .askLeader(address: ahead.address) }

        do { try consensus.forceMembership(membership.takenOver(by: own, onBehalfOf: lost)) } catch {
            return .tryLater(reason: "\(error)")
        }
        let text = "\(lost.id) has a new host; this agent leads until that one has the log"
        logger.notice("\(text)")
        history.record("member", text)
        return .tryLater(reason: "\(own.id) leads until this agent has the log")
    }

    private func handOver(to primary: Member) {
        guard cluster.transferTarget == nil, consensus.members.hasCaughtUp(primary),
            cluster.recentReport(of: primary.number)?.mayLead == true
        else { return }
        run { [self] in try await consensus.lendVoteAndTransferLeadership(to: primary.number) }
    }

    // MARK: On the new agent

    /// Ends the replacement once the site has been compared with the log.
    private func finish() {
        switch reconciler.machine.state {
        case .waiting, .fenced, .promoting(.comparing, _), .drilling, .stopped: return
        case .following, .promoting, .sourcing, .draining, .diverged, .needsCopy: break
        }
        run { [self] in
            guard var own = cluster.membership[identity.number] else { return }
            own.resumesAsPrimary = nil
            try await consensus.members.change(to: cluster.membership.setting(own))
        }
    }
}
