import API
import APIModel
import AccessControl
import Backups
import ClusterCore
import Config
import Foundation
import Importer
import MariaDBServer
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Verification

/// Passes each administrative request to the component that runs it.
@NodeLoop
struct AdminAPIHandler: ClusterAdministration {
    private let node: Node
    private let features: any BackendFeatures
    private let members: MembershipCommands
    private let secret: String

    init(node: Node, secret: String) {
        self.node = node
        self.secret = secret
        features = node.backend
        members = MembershipCommands(
            node.environment, rules: node.backend, leadership: node.leadership, primarySite: node.primarySite,
            dispatcher: node.dispatcher, router: node.router, secret: secret)
    }

    func perform(_ command: AdminAPIOperation) async throws(AdministrationError) -> any Encodable & Sendable {
        try await administer { try await run(command) }
    }

    func agent(named name: String) async throws(AdministrationError) -> LeaderAPITarget? {
        try node.router.agent(named: name, secret: secret)
    }

    private func run(_ command: AdminAPIOperation) async throws -> any Encodable & Sendable {
        switch command {
        case .addMember(let request): return try await members.addMember(request)
        case .removeMember(let id): return try await members.removeMember(id: id)
        case .changeRole(let id, let request): return try await members.changeRole(id: id, to: request.role)
        case .switchover(let request): return try await members.switchover(request)
        case .rebuild(let id, let request):
            return node.clusterStatus.memberStatus(try requireLeader().node.permits.askForRebuild(id: id, request))
        case .verify(let request): return try require(requireLeader().features.comparison).begin(request)
        case .stopVerification: return try require(requireLeader().features.comparison).cancel()
        case .showVerification:
            var status: DataVerificationStatus = try require(requireLeader().features.comparison).status
            status.hideRowValues()
            return status
        case .importData(let request): return try await importer().answer(request)
        case .makeRestoreAccount(let request): return try await restoreAccounts().create(request)
        case .renewRestoreAccount(let user): return try restoreAccounts().renew(user: user)
        case .releaseRestoreAccount(let user): return try await restoreAccounts().release(user: user)
        case .pause(let request):
            let result = node.peers.setPause(seconds: request.seconds)
            await node.history.drain()
            return result
        case .delay(let operation): return try await delay(operation)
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
        case .setNodeService(let request):
            let status: GaleraNodeStatus = try await site().setService(request)
            await node.history.drain()
            return status
        case .resyncSite(let request): return try await site().resyncSite(request)
        case .reloadSite(let request): return try await site().reloadSite(request)
        case .adoptSite(let request): return try await site().adoptSite(request)
        case .startDrill(let request): return try await site().startDrill(request)
        case .endDrill(let request): return try site().endDrill(request)
        case .cancelSiteOperation: return try await site().cancelOperation()
        case .showDrill: return try site().drillStatus
        case .showSiteAdoption: return try site().adoptionStatus
        case .showSiteReload: return try site().reloadStatus
        case .planSiteRepair:
            let hasOrphans: Bool = try await node.orphanService.hasPendingExport()
            return try site().repairPlan(hasPendingOrphans: hasOrphans)
        case .showRaisedCounters: return try site().raisedCounters
        case .leaveBridge(let request): return try await refusing { try await BridgeDeparture(node: node).run(request) }
        case .showBridgeConflict: return try await bridgeConflict()
        case .listOrphanExports: return try await node.orphanService.list()
        case .showOrphans(let export, let first): return try await node.orphanService.show(export, from: first)
        case .applyOrphans(let export, let request):
            return try await node.orphanService.apply(export, isDryRun: request.dryRun == true)
        case .discardOrphans(let export, let request):
            return try await node.orphanService.discard(export, isDryRun: request.dryRun == true)
        }
    }

    private func delay(_ operation: ApplyDelayOperation) async throws -> ApplyDelayStatus {
        let commands: ApplyDelayCommands = ApplyDelayCommands(node.environment)

        var status: ApplyDelayStatus =
            switch operation {
            case .show: try await commands.status()
            case .hold: try await commands.hold()
            case .forward(let request): try await commands.forward(request)
            case .resume: try await commands.resume()
            case .suspend: try await commands.suspend()
            }
        status.endpoint = node.backend.status.endpoint
        return status
    }

    private func ownStatus() throws(AdministrationError) -> MemberStatus {
        guard let member = node.cluster.membership[node.identity.number] else {
            throw .unavailable(
                reason: """
                    this node is not a member yet, because it is still joining the cluster; try again when \
                    `wolfscale members` lists it
                    """, retryAfterSeconds: 2)
        }
        return node.clusterStatus.memberStatus(member)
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
        _ capability: Capability?,
        or reason: String = "a witness has no database; run the command on a member that has one"
    ) throws(AdministrationError) -> Capability {
        guard let capability else { throw .refused(reason: reason) }
        return capability
    }

    private func server() throws(AdministrationError) -> any ServerRepairOperations {
        guard node.cluster.capabilities.controlsServer else {
            throw .refused(reason: "the agent does not run the Galera nodes: restart or bootstrap them on their hosts")
        }
        return try require(features.serverRepair)
    }

    private func importer() throws(AdministrationError) -> DataImportService {
        guard node.cluster.capabilities.acceptsImports else {
            throw .refused(reason: "the agent cannot import into a Galera cluster: load a dump at the primary site")
        }
        return try require(requireLeader().node.importer)
    }

    private func restoreAccounts() throws(AdministrationError) -> RestoreAccountKeeper {
        try require(requireLeader().node.restoreAccounts)
    }

    private func site() throws(AdministrationError) -> any SiteRepairOperations {
        try require(
            features.siteRepair,
            or: "this node bridges no Galera cluster; run the command on the agent of a Galera site")
    }

    private func requireLeader() throws(AdministrationError) -> Self {
        try node.router.requireLeader(secret: secret)
        return self
    }
}
