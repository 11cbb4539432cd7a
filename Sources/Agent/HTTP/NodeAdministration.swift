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
import NIOCore
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Verification
import WANLink

/// Runs the HTTP API's administrative commands.
@NodeLoop
struct NodeAdministration: ClusterAdministration {
    let node: Node
    let secret: String

    func addMember(_ request: MemberAddition) async throws(AdministrationError) -> MembershipChange {
        try requireLeader()
        let applicant = PeerRequest.JoinRequest(
            id: request.id, role: request.role ?? .voter, site: request.site ?? "", address: request.address,
            api: request.api ?? "", clusterName: "")
        switch await node.answer(.join(applicant)) {
        case .welcome(let welcome):
            guard let member = welcome.membership[welcome.number] else {
                throw .unavailable(reason: "the membership changed meanwhile", retryAfterSeconds: 1)
            }
            return MembershipChange(member: member, lsn: node.cluster.membershipLSN)
        case .refused(let reason): throw .refused(reason: reason)
        case .tryLater(let reason): throw .unavailable(reason: reason, retryAfterSeconds: 1)
        case .askLeader, .done, .certificate, .baseline, .checks, .accounts, .session, .recovery, .orphans:
            throw .unavailable(reason: "leadership changed meanwhile", retryAfterSeconds: 1)
        }
    }

    func removeMember(id: String) async throws(AdministrationError) -> MembershipChange {
        try requireLeader()
        let membership = node.cluster.membership
        guard let member = membership[id: id] else { throw .notFound(reason: "there is no member \(id)") }
        if member.number == node.identity.number {
            throw .refused(reason: "\(id) leads; hand leadership over first: wolfscale switchover")
        }
        if let reason = membership.obstacle(toRemoving: member, answering: node.cluster.answeringMembers) {
            throw .refused(reason: reason)
        }
        if let reason = node.backend.obstacle(toRemoving: id) { throw .refused(reason: reason) }
        try await node.consensus.members.apply(membership.removing(member.number))
        return MembershipChange(member: member, lsn: node.cluster.membershipLSN)
    }

    func changeRole(
        id: String, _ request: RoleChangeRequest
    ) async throws(AdministrationError) -> MembershipChange {
        try requireLeader()
        let membership = node.cluster.membership
        guard let member = membership[id: id] else { throw .notFound(reason: "there is no member \(id)") }
        if let reason = node.backend.roleChangeObstacle { throw .refused(reason: reason) }
        if request.role == .voter, membership.isStandbySite(member.site) {
            throw .refused(
                reason:
                    "\(id) gets a vote when its site becomes the primary one. To make it so: wolfscale switchover --site \(member.site)"
            )
        }
        let changed: Member
        do throws(RoleChangeRefusal) { changed = try member.changing(to: request.role) } catch {
            throw .refused(reason: error.reason)
        }
        if !changed.role.votes {
            if member.number == node.identity.number {
                throw .refused(reason: "\(id) leads; hand leadership over first: wolfscale switchover")
            }
            if let reason = membership.obstacle(toRemoving: member, answering: node.cluster.answeringMembers) {
                throw .refused(reason: reason)
            }
        }
        if changed != member { try await node.consensus.members.apply(membership.setting(changed)) }
        return MembershipChange(member: changed, lsn: node.cluster.membershipLSN)
    }

    func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult {
        if let result = try await node.backend.switchover(request) { return result }
        try requireLeader()
        if let site = request.site { return try await node.primarySite.move(to: site, isTrial: request.dryRun == true) }
        var target: NodeNumber?
        if let id = request.to {
            guard let member = node.cluster.membership[id: id] else {
                throw .notFound(reason: "there is no member \(id)")
            }
            target = member.number
        }
        if let reason = await node.leadership.switchoverObstacle(to: target) { throw .refused(reason: reason) }
        if request.dryRun == true {
            return SwitchoverResult(leaderID: node.leadership.nextLeaderID(target), term: node.cluster.term)
        }
        return try await node.leadership.move(to: target)
    }

    func rebuild(id: String, _ request: RebuildRequest) async throws(AdministrationError) -> MemberStatus {
        try requireLeader()
        return node.memberStatus(try node.permits.askForRebuild(id: id, request))
    }

    func pause(_ request: PauseRequest) async throws(AdministrationError) -> PauseResult {
        let result = node.peers.setPause(seconds: request.seconds)
        await node.history.drain()
        return result
    }

    func restartDatabase() async throws(AdministrationError) -> MemberStatus {
        try require(node.backend.serverRepair).restart()
        return try ownStatus()
    }

    func trustDatabase() async throws(AdministrationError) -> MemberStatus {
        try require(node.backend.serverRepair).trust()
        return try ownStatus()
    }

    private func ownStatus() throws(AdministrationError) -> MemberStatus {
        guard let member = node.cluster.membership[node.identity.number] else {
            throw .unavailable(reason: "this node is not a member yet", retryAfterSeconds: 2)
        }
        return node.memberStatus(member)
    }

    func renewCertificate(
        _ request: CertificateRenewalRequest
    ) async throws(AdministrationError) -> RenewedCertificate {
        let renewed = try await node.credentials.renewCertificate(isStolen: request.stolen == true)
        await node.history.drain()
        return renewed
    }

    func recover(_ request: RecoveryRequest) async throws(AdministrationError) -> RecoveryPlan {
        try await MajorityRecovery(node.consensus).recover(request)
    }

    func verify(_ request: VerificationRequest) async throws(AdministrationError) -> VerificationStatus {
        try requireLeader()
        return try require(node.backend.comparison).begin(request)
    }

    func stopVerification() async throws(AdministrationError) -> VerificationStatus {
        try requireLeader()
        return try require(node.backend.comparison).cancel()
    }

    func importData(_ request: ImportRequest) async throws(AdministrationError) -> ImportStatus {
        try requireLeader()
        return try await require(node.importer).answer(request)
    }

    func makeRestoreAccount(
        _ request: RestoreAccountRequest
    ) async throws(AdministrationError) -> RestoreAccount {
        try requireLeader()
        return try await require(node.backend.jobDatabase).makeRestoreAccount(request, at: node.clock.date)
    }

    func backUp() async throws(AdministrationError) -> BackupStatus { try await node.backupCoordinator.ask() }

    func retryBridge(_ request: BridgeRetryRequest) async throws(AdministrationError) -> BridgeRetry {
        try await site().retryBridge(acceptingOrphans: request.acceptOrphans == true)
    }

    func reloadSite(_ request: SiteReloadRequest) async throws(AdministrationError) -> SiteReloadStatus {
        try await site().reloadSite(request)
    }

    func siteReload() async throws(AdministrationError) -> SiteReloadStatus { try site().reloadStatus }

    func bridgeConflict() async throws(AdministrationError) -> BridgeConflict {
        guard let conflict = try await administer({ try await site().conflict() }) else {
            throw .notFound(reason: "the applier of this site has not stopped at an error; see `wolfscale status`")
        }
        return conflict
    }

    func orphanExports() async throws(AdministrationError) -> [OrphanExportSummary] {
        try await administer { try await node.orphanService.list() }
    }

    func orphans(in export: String, from first: Int) async throws(AdministrationError) -> OrphanPage {
        try await administer { try await node.orphanService.show(export, from: first) }
    }

    func applyOrphans(in export: String, _ request: OrphanRequest) async throws(AdministrationError) -> OrphanReport {
        try await administer { try await node.orphanService.apply(export, isDryRun: request.dryRun == true) }
    }

    func discardOrphans(in export: String, _ request: OrphanRequest) async throws(AdministrationError) -> OrphanReport {
        try await administer { try await node.orphanService.discard(export, isDryRun: request.dryRun == true) }
    }

    /// Refuses a command for which the backend lacks the capability.
    private func require<Capability>(
        _ capability: Capability?, or reason: String = "this node has no database"
    ) throws(AdministrationError) -> Capability {
        guard let capability else { throw .refused(reason: reason) }
        return capability
    }

    private func site() throws(AdministrationError) -> any SiteRepair {
        try require(node.backend.siteRepair, or: "this node bridges no Galera cluster")
    }

    private func requireLeader() throws(AdministrationError) {
        switch node.leaderAPI {
        case .here: return
        case .leader(let leader): throw .notLeader(ForwardTarget(leader, secret: secret))
        case .unavailable(let reason): throw .unavailable(reason: reason, retryAfterSeconds: 2)
        }
    }
}
