import API
import APIModel
import Backups
import ClusterCore
import Foundation
import Importer
import Keeper
import NIOCore
import NodeRuntime
import ReplicatedLog
import Verification
import WANLink

/// What the HTTP API changes in the cluster.
@NodeLoop
struct NodeAdministration: ClusterAdministration {
    let node: Node
    let secret: String

    func addMember(_ request: MemberAddition) async throws(AdministrationError) -> MembershipChange {
        try requireLeader()
        let applicant = PeerRequest.Applicant(
            id: request.id, role: request.role ?? .voter, site: request.site ?? "", address: request.address,
            api: request.api ?? "", clusterName: "")
        switch await node.answer(.join(applicant)) {
        case .welcome(let welcome):
            guard let member = welcome.membership[welcome.number] else {
                throw .unavailable(reason: "the membership changed meanwhile", retryAfterSeconds: 1)
            }
            return MembershipChange(member: member, lsn: node.consensus.raft.membershipLSN)
        case .refused(let reason): throw .refused(reason: reason)
        case .tryLater(let reason): throw .unavailable(reason: reason, retryAfterSeconds: 1)
        case .askLeader, .done, .certificate, .baseline, .checks, .accounts, .session, .recovery, .orphans:
            throw .unavailable(reason: "leadership changed meanwhile", retryAfterSeconds: 1)
        }
    }

    func removeMember(id: String) async throws(AdministrationError) -> MembershipChange {
        try requireLeader()
        let membership = node.consensus.raft.membership
        guard let member = membership[id: id] else { throw .notFound(reason: "there is no member \(id)") }
        if member.number == node.identity.number {
            throw .refused(reason: "\(id) leads; hand leadership over first: wolfscale switchover")
        }
        if let reason = membership.obstacle(toRemoving: member, answering: node.context.answeringMembers) {
            throw .refused(reason: reason)
        }
        if let reason = node.site?.bridge.lease.obstacle(toRemoving: id) { throw .refused(reason: reason) }
        do {
            try await node.context.administration.change(to: membership.removing(member.number))
        } catch let error as ProposeError {
            throw .unavailable(reason: MembershipAdministration.explain(error), retryAfterSeconds: 1)
        } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
        return MembershipChange(member: member, lsn: node.consensus.raft.membershipLSN)
    }

    func changeRole(
        id: String, _ request: RoleChangeRequest
    ) async throws(AdministrationError) -> MembershipChange {
        try requireLeader()
        let membership = node.consensus.raft.membership
        guard let member = membership[id: id] else { throw .notFound(reason: "there is no member \(id)") }
        // A move lends a vote, and a site that votes alone counts as the one that took the last writes.
        if let site = node.site, site.state != .primary || membership.members.contains(where: { $0.voteIsLent == true })
        {
            throw .refused(
                reason: "a bridge's roles change only while its primary site takes writes and no switchover runs")
        }
        if request.role == .voter, membership.standsBy(member.site) {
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
            if let reason = membership.obstacle(toRemoving: member, answering: node.context.answeringMembers) {
                throw .refused(reason: reason)
            }
        }
        do {
            if changed != member { try await node.context.administration.change(to: membership.setting(changed)) }
        } catch let error as ProposeError {
            throw .unavailable(reason: MembershipAdministration.explain(error), retryAfterSeconds: 1)
        } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
        return MembershipChange(member: changed, lsn: node.consensus.raft.membershipLSN)
    }

    func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult {
        var request = request
        if let own = node.site {
            // A bridge has one agent at each site.
            if let site = request.site {
                guard let member = node.consensus.raft.membership.members.first(where: { $0.site == site }) else {
                    throw .notFound(reason: "no member has node.site = \"\(site)\"")
                }
                request.to = member.id
            }
            if let result = try await own.moveSite(request) { return result }
        } else if request.force == true {
            throw .refused(reason: "only a site of a Galera bridge can take over by force")
        }
        try requireLeader()
        if let site = request.site { return try await node.primarySite.move(to: site, isTrial: request.dryRun == true) }
        var target: NodeNumber?
        if let id = request.to {
            guard let member = node.consensus.raft.membership[id: id] else {
                throw .notFound(reason: "there is no member \(id)")
            }
            target = member.number
        }
        if let reason = await node.leadership.switchoverObstacle(to: target) { throw .refused(reason: reason) }
        if request.dryRun == true {
            return SwitchoverResult(leaderID: node.leadership.nextLeaderID(target), term: node.consensus.raft.term)
        }
        return try await node.leadership.move(to: target)
    }

    func rebuild(id: String, _ request: RebuildRequest) async throws(AdministrationError) -> MemberStatus {
        try requireLeader()
        return node.memberStatus(try node.permits.askForRebuild(id: id, request))
    }

    func pause(_ request: PauseRequest) async throws(AdministrationError) -> PauseResult {
        let result = node.context.setPause(seconds: request.seconds)
        await node.context.history.drain()
        return result
    }

    func restartDatabase() async throws(AdministrationError) -> MemberStatus {
        try database().restart()
        return try ownStatus()
    }

    func trustDatabase() async throws(AdministrationError) -> MemberStatus {
        try database().rebuild.trustOnRequest()
        return try ownStatus()
    }

    private func ownStatus() throws(AdministrationError) -> MemberStatus {
        guard let member = node.consensus.raft.membership[node.identity.number] else {
            throw .unavailable(reason: "this node is not a member yet", retryAfterSeconds: 2)
        }
        return node.memberStatus(member)
    }

    func renewCertificate(
        _ request: CertificateRenewalRequest
    ) async throws(AdministrationError) -> RenewedCertificate {
        let renewed = try await node.credentials.renewCertificate(isStolen: request.stolen == true)
        await node.context.history.drain()
        return renewed
    }

    func recover(_ request: RecoveryRequest) async throws(AdministrationError) -> RecoveryPlan {
        try await MajorityRecovery(node.context).recover(request)
    }

    func verify(_ request: VerificationRequest) async throws(AdministrationError) -> VerificationStatus {
        try requireLeader()
        return try comparison().begin(request)
    }

    func stopVerification() async throws(AdministrationError) -> VerificationStatus {
        try requireLeader()
        return try comparison().cancel()
    }

    func importData(_ request: ImportRequest) async throws(AdministrationError) -> ImportStatus {
        try requireLeader()
        return try await database().importing.answer(request)
    }

    func makeRestoreAccount(
        _ request: RestoreAccountRequest
    ) async throws(AdministrationError) -> RestoreAccount {
        try requireLeader()
        return try await database().driver.makeRestoreAccount(request)
    }

    func backUp() async throws(AdministrationError) -> BackupStatus { try await node.rota.ask() }

    func retryBridge(_ request: BridgeRetryRequest) async throws(AdministrationError) -> BridgeRetry {
        try await site().retryBridge(acceptingOrphans: request.acceptOrphans == true)
    }

    func reloadSite(_ request: SiteReloadRequest) async throws(AdministrationError) -> SiteReloadStatus {
        try await site().reloadSite(request)
    }

    func siteReload() async throws(AdministrationError) -> SiteReloadStatus { try site().reload.status }

    func bridgeConflict() async throws(AdministrationError) -> BridgeConflict {
        let bridge = try site().bridge
        guard let conflict = try await administer({ try await bridge.conflict() }) else {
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

    private func database() throws(AdministrationError) -> ServedDatabase {
        guard let database = node.database else { throw .refused(reason: "this node has no database") }
        return database
    }

    private func site() throws(AdministrationError) -> ServedSite {
        guard let site = node.site else { throw .refused(reason: "this node bridges no Galera cluster") }
        return site
    }

    private func comparison() throws(AdministrationError) -> any RowComparison {
        guard let comparison = node.served.comparison else { throw .refused(reason: "this node has no database") }
        return comparison
    }

    private func requireLeader() throws(AdministrationError) {
        switch node.leaderAPI {
        case .here: return
        case .leader(let leader): throw .notLeader(ForwardTarget(leader, secret: secret))
        case .nobody(let reason): throw .unavailable(reason: reason, retryAfterSeconds: 2)
        }
    }
}
