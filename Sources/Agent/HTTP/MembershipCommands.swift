import API
import APIModel
import ClusterCore
import Logging
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Runs the commands that add, remove or change a member, or move leadership.
@NodeLoop
final class MembershipCommands: NodeComponent {
    let environment: NodeEnvironment
    private let rules: any MembershipRules
    private let leadership: LeadershipCoordinator
    private let primarySite: PrimarySiteMigration
    private let dispatcher: PeerRequestDispatcher
    private let router: ClientRouter
    private let secret: String

    init(
        _ environment: NodeEnvironment, rules: any MembershipRules, leadership: LeadershipCoordinator,
        primarySite: PrimarySiteMigration, dispatcher: PeerRequestDispatcher, router: ClientRouter, secret: String
    ) {
        self.environment = environment
        self.rules = rules
        self.leadership = leadership
        self.primarySite = primarySite
        self.dispatcher = dispatcher
        self.router = router
        self.secret = secret
    }

    func addMember(_ request: AddMemberRequest) async throws(AdministrationError) -> MembershipChangeResult {
        try router.requireLeader(secret: secret)
        let applicant = PeerRequest.JoinRequest(
            id: request.id, role: request.role ?? .voter, site: request.site ?? "", address: request.address,
            api: request.api ?? "", clusterName: "")
        switch await dispatcher.answer(.join(applicant)) {
        case .welcome(let welcome):
            guard let member = welcome.membership[welcome.number] else {
                throw .unavailable(
                    reason: """
                        the membership changed meanwhile; check `wolfscale members`, and repeat the request if the new \
                        member is missing
                        """, retryAfterSeconds: 1)
            }
            return MembershipChangeResult(member: member, lsn: cluster.membershipLSN)
        case .refused(let reason): throw .refused(reason: reason)
        case .tryLater(let reason): throw .unavailable(reason: reason, retryAfterSeconds: 1)
        case .askLeader, .done, .certificate, .baseline, .checks, .accounts, .session, .recovery, .orphans, .formation,
            .addresses, .summary, .invitation:
            throw .unavailable(
                reason: """
                    leadership changed meanwhile; check `wolfscale members`, and repeat the request if the new member \
                    is missing
                    """, retryAfterSeconds: 1)
        }
    }

    func removeMember(id: String) async throws -> MembershipChangeResult {
        try router.requireLeader(secret: secret)
        let member = try member(named: id)
        if let reason = rules.obstacle(toRemoving: id) { throw AdministrationError.refused(reason: reason) }
        let adjustsVotes: Bool = votePolicy != nil && rules.roleChangeObstacle == nil
        if adjustsVotes, member.number != identity.number {
            try await leadership.consensus.members.demoteOfflineVoters(beforeRemoving: member)
        }
        let logged: GTIDPosition =
            member.galera == nil ? GTIDPosition() : try await cluster.position(through: cluster.last)
        try checkRemovable(member)
        try await leadership.consensus.members.apply(cluster.membership.retiring(member, logged: logged))
        if adjustsVotes { try await awaitSafeVotes() }
        return MembershipChangeResult(member: member, lsn: cluster.membershipLSN)
    }

    /// The administrator may stop another agent next, which would fence a bridge that still has two voters.
    private func awaitSafeVotes() async throws {
        let isSafe: Bool = try await clock.wait(upTo: .seconds(3)) {
            cluster.membership.voters.count != 2 && cluster.membershipLSN <= cluster.committed
        }
        if isSafe { return }
        logger.warning(
            "two members may still be the only voters, so stopping either would stop writes. Keep both running until `wolfscale members` shows one voter"
        )
    }

    private var votePolicy: BridgeVotePolicy? {
        BridgeVotePolicy(cluster.membership, leader: identity.number)
    }

    func changeRole(id: String, to role: Role) async throws(AdministrationError) -> MembershipChangeResult {
        try router.requireLeader(secret: secret)
        let membership = cluster.membership
        let member = try member(named: id)
        if let reason = rules.roleChangeObstacle { throw .refused(reason: reason) }
        if role.votes, cluster.isDelayed(member) { throw .refused(reason: member.delayObstacle) }
        if role == .voter, membership.isStandbySite(member.site) {
            throw .refused(
                reason:
                    "\(id) gets a vote when its site becomes the primary one. To make it so: wolfscale switchover --site \(member.site)"
            )
        }
        let changed: Member
        do throws(MemberRoleChangeRefusal) { changed = try member.changing(to: role) } catch {
            throw .refused(reason: error.reason)
        }
        if role.votes, membership.isOfWrongKind(member) {
            throw .refused(
                reason: """
                    \(id) cannot vote: Galera sites and ordinary servers do not work in one cluster. Remove it with \
                    `wolfscale members remove \(id)`
                    """)
        }
        if let reason = votePolicy?.obstacle(toGiving: member, role) { throw .refused(reason: reason) }
        if !changed.role.votes { try checkRemovable(member) }
        // A bridge promotes its sites automatically.
        if changed != member, votePolicy == nil || !role.votes {
            try await leadership.consensus.members.apply(membership.setting(changed))
        }
        return MembershipChangeResult(member: changed, lsn: cluster.membershipLSN)
    }

    func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult {
        if let result = try await rules.switchover(request) { return result }
        try router.requireLeader(secret: secret)
        if let site = request.site { return try await primarySite.move(to: site, isTrial: request.dryRun == true) }
        var target: NodeNumber?
        if let id = request.to { target = try member(named: id).number }
        if let reason = await leadership.switchoverObstacle(to: target) { throw .refused(reason: reason) }
        if request.dryRun == true {
            return SwitchoverResult(leaderID: leadership.nextLeaderID(target), term: cluster.term)
        }
        return try await leadership.move(to: target)
    }

    private func member(named id: String) throws(AdministrationError) -> Member {
        if let member = cluster.membership[id: id] { return member }
        throw .notFound(reason: "there is no member \(id); `wolfscale members` lists the names")
    }

    /// Refuses to remove or demote the leader, or a member that the cluster cannot do without.
    private func checkRemovable(_ member: Member) throws(AdministrationError) {
        if member.number == identity.number {
            throw .refused(reason: "\(member.id) leads; hand leadership over first: wolfscale switchover")
        }
        if let reason = cluster.membership.obstacle(toRemoving: member, answering: cluster.answeringMembers) {
            throw .refused(reason: reason)
        }
    }
}
