import API
import APIModel
import AccessControl
import Backups
import ClusterCore
import Config
import Foundation
import Galera
import Importer
import MariaDBServer
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Verification

@NodeLoop
struct AdminAPIHandler: ClusterAdministration {
    let node: Node
    let secret: String

    func perform(_ command: AdminAPIOperation) async throws(AdministrationError) -> any Encodable & Sendable {
        try await administer { try await run(command) }
    }

    private func run(_ command: AdminAPIOperation) async throws -> any Encodable & Sendable {
        switch command {
        case .addMember(let request): return try await addMember(request)
        case .removeMember(let id): return try await removeMember(id: id)
        case .changeRole(let id, let request): return try await changeRole(id: id, to: request.role)
        case .switchover(let request): return try await switchover(request)
        case .rebuild(let id, let request):
            return node.memberStatus(try requireLeader().permits.askForRebuild(id: id, request))
        case .verify(let request): return try require(requireLeader().backend.comparison).begin(request)
        case .stopVerification: return try require(requireLeader().backend.comparison).cancel()
        case .importData(let request): return try await importer().answer(request)
        case .makeRestoreAccount(let request):
            let database = try require(requireLeader().backend.backupSource)
            return try await database.makeRestoreAccount(request, at: node.clock.date)
        case .pause(let request):
            let result = node.peers.setPause(seconds: request.seconds)
            await node.history.drain()
            return result
        case .restartDatabase:
            try server().restart()
            return try ownStatus()
        case .trustDatabase:
            try server().trust()
            return try ownStatus()
        case .renewCertificate(let request):
            let renewed = try await node.credentials.renewCertificate(isStolen: request.stolen == true)
            await node.history.drain()
            return renewed
        case .recover(let request): return try await QuorumLossRecovery(node.consensus).recover(request)
        case .backUp: return try await node.backupCoordinator.ask()
        case .retryBridge(let request):
            return try await site().retryBridge(acceptingOrphans: request.acceptOrphans == true)
        case .reloadSite(let request): return try await site().reloadSite(request)
        case .adoptSite(let request): return try await site().adoptSite(request)
        case .showSiteAdoption: return try site().adoptionStatus
        case .showSiteReload: return try site().reloadStatus
        case .showBridgeConflict: return try await bridgeConflict()
        case .listOrphanExports: return try await node.orphanService.list()
        case .showOrphans(let export, let first): return try await node.orphanService.show(export, from: first)
        case .applyOrphans(let export, let request):
            return try await node.orphanService.apply(export, isDryRun: request.dryRun == true)
        case .discardOrphans(let export, let request):
            return try await node.orphanService.discard(export, isDryRun: request.dryRun == true)
        }
    }

    private func addMember(_ request: AddMemberRequest) async throws(AdministrationError) -> MembershipChangeResult {
        try requireLeader()
        let applicant = PeerRequest.JoinRequest(
            id: request.id, role: request.role ?? .voter, site: request.site ?? "", address: request.address,
            api: request.api ?? "", clusterName: "")
        switch await node.answer(.join(applicant)) {
        case .welcome(let welcome):
            guard let member = welcome.membership[welcome.number] else {
                throw .unavailable(reason: "the membership changed meanwhile", retryAfterSeconds: 1)
            }
            return MembershipChangeResult(member: member, lsn: node.cluster.membershipLSN)
        case .refused(let reason): throw .refused(reason: reason)
        case .tryLater(let reason): throw .unavailable(reason: reason, retryAfterSeconds: 1)
        case .askLeader, .done, .certificate, .baseline, .checks, .accounts, .session, .recovery, .orphans, .formation,
            .addresses, .summary:
            throw .unavailable(reason: "leadership changed meanwhile", retryAfterSeconds: 1)
        }
    }

    private func removeMember(id: String) async throws(AdministrationError) -> MembershipChangeResult {
        try requireLeader()
        let member = try member(named: id)
        if let reason = node.backend.obstacle(toRemoving: id) { throw .refused(reason: reason) }
        let adjustsVotes: Bool = votePolicy != nil && node.backend.roleChangeObstacle == nil
        if adjustsVotes, member.number != node.identity.number {
            try await node.consensus.members.demoteOfflineVoters(beforeRemoving: member)
        }
        try checkRemovable(member)
        try await node.consensus.members.apply(node.cluster.membership.removing(member.number))
        // The administrator may stop another agent next, which would fence a bridge that still has two voters.
        if adjustsVotes {
            _ = try? await node.clock.wait(upTo: .seconds(3)) {
                node.cluster.membership.voters.count != 2 && node.cluster.membershipLSN <= node.cluster.committed
            }
        }
        return MembershipChangeResult(member: member, lsn: node.cluster.membershipLSN)
    }

    private var votePolicy: BridgeVotePolicy? {
        BridgeVotePolicy(node.cluster.membership, leader: node.identity.number)
    }

    private func changeRole(id: String, to role: Role) async throws(AdministrationError) -> MembershipChangeResult {
        try requireLeader()
        let membership = node.cluster.membership
        let member = try member(named: id)
        if let reason = node.backend.roleChangeObstacle { throw .refused(reason: reason) }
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
            throw .refused(reason: "\(id) cannot vote: Galera sites and ordinary servers do not work in one cluster")
        }
        if let reason = votePolicy?.obstacle(toGiving: member, role) { throw .refused(reason: reason) }
        if !changed.role.votes { try checkRemovable(member) }
        // A bridge promotes its sites automatically.
        if changed != member, votePolicy == nil || !role.votes {
            try await node.consensus.members.apply(membership.setting(changed))
        }
        return MembershipChangeResult(member: changed, lsn: node.cluster.membershipLSN)
    }

    private func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult {
        if let result = try await node.backend.switchover(request) { return result }
        try requireLeader()
        if let site = request.site { return try await node.primarySite.move(to: site, isTrial: request.dryRun == true) }
        var target: NodeNumber?
        if let id = request.to { target = try member(named: id).number }
        if let reason = await node.leadership.switchoverObstacle(to: target) { throw .refused(reason: reason) }
        if request.dryRun == true {
            return SwitchoverResult(leaderID: node.leadership.nextLeaderID(target), term: node.cluster.term)
        }
        return try await node.leadership.move(to: target)
    }

    private func member(named id: String) throws(AdministrationError) -> Member {
        if let member = node.cluster.membership[id: id] { return member }
        throw .notFound(reason: "there is no member \(id)")
    }

    /// Refuses to remove or demote the leader, or a member that the cluster cannot do without.
    private func checkRemovable(_ member: Member) throws(AdministrationError) {
        if member.number == node.identity.number {
            throw .refused(reason: "\(member.id) leads; hand leadership over first: wolfscale switchover")
        }
        if let reason = node.cluster.membership.obstacle(toRemoving: member, answering: node.cluster.answeringMembers) {
            throw .refused(reason: reason)
        }
    }

    private func ownStatus() throws(AdministrationError) -> MemberStatus {
        guard let member = node.cluster.membership[node.identity.number] else {
            throw .unavailable(reason: "this node is not a member yet", retryAfterSeconds: 2)
        }
        return node.memberStatus(member)
    }

    private func bridgeConflict() async throws -> BridgeApplyConflict {
        guard let conflict = try await site().conflict() else {
            throw AdministrationError.notFound(
                reason: "the applier of this site has not stopped at an error; see `wolfscale status`")
        }
        return conflict
    }

    /// Refuses a command for which the backend lacks the capability.
    private func require<Capability>(
        _ capability: Capability?, or reason: String = "a witness has no database"
    ) throws(AdministrationError) -> Capability {
        guard let capability else { throw .refused(reason: reason) }
        return capability
    }

    private func server() throws(AdministrationError) -> any ServerRepairOperations {
        if node.cluster.isInBridge {
            throw .refused(reason: "the agent does not run the Galera nodes: restart or bootstrap them on their hosts")
        }
        return try require(node.backend.serverRepair)
    }

    private func importer() throws(AdministrationError) -> DataImportService {
        if node.cluster.isInBridge {
            throw .refused(reason: "the agent cannot import into a Galera cluster: load a dump at the primary site")
        }
        return try require(requireLeader().importer)
    }

    private func site() throws(AdministrationError) -> any SiteRepairOperations {
        try require(node.backend.siteRepair, or: "this node bridges no Galera cluster")
    }

    /// Returns this node if it is the leader. Otherwise the error makes the API forward the request, if it can.
    @discardableResult
    private func requireLeader() throws(AdministrationError) -> Node {
        switch node.leaderAPI {
        case .here: return node
        case .leader(let leader): throw .notLeader(LeaderAPITarget(leader, secret: secret))
        case .unavailable(let reason): throw .unavailable(reason: reason, retryAfterSeconds: 2)
        }
    }
}
