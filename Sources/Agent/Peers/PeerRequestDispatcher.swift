import APIModel
import AccessControl
import ClusterCore
import MariaDBServer
import Platform
import Proxy
import Reconciler
import ReplicatedLog
import Replication

/// Passes each authorized request to the component that answers it.
@NodeLoop
final class PeerRequestDispatcher: NodeComponent {
    let environment: NodeEnvironment
    private let backend: any PeerRequestBackend
    private let consensus: Consensus
    private let locator: MemberLocator
    private let credentials: NodeCredentials
    private let permits: RebuildPermits
    private let orphans: OrphanTransactionService
    /// This host's proxy, in which other members look for the target of a `KILL`.
    var proxy: MySQLProxy?

    init(
        _ environment: NodeEnvironment, backend: any PeerRequestBackend, consensus: Consensus, locator: MemberLocator,
        credentials: NodeCredentials, permits: RebuildPermits, orphans: OrphanTransactionService
    ) {
        self.environment = environment
        self.backend = backend
        self.consensus = consensus
        self.locator = locator
        self.credentials = credentials
        self.permits = permits
        self.orphans = orphans
    }

    /// Describes this bridge to the bearer of a valid join token.
    func invitation(for token: (node: String?, usedBy: String?)) async -> PeerAnswer {
        guard cluster.membership.isBridge else {
            return .refused(reason: "this is a cluster, not a bridge; join it with `wolfscale-setup --join`")
        }
        var invitation: BridgeInvitation = BridgeInvitation(
            name: identity.clusterName,
            agents: cluster.membership.members.map {
                .init(id: $0.id, site: $0.site, domain: $0.galera?.domain, stateID: $0.galera?.stateID)
            },
            invited: token.node, host: identity.nodeID, isHostPrimary: cluster.isLeader)
        invitation.usedBy = token.usedBy
        invitation.domains = cluster.membership.galeraDomains
        if case .summary(let summary)? = await backend.answer(.setup(id: identity.nodeID, .survey(withSizes: true))) {
            invitation.summary = summary
        }
        return .invitation(invitation)
    }

    func answer(_ request: PeerRequest) async -> PeerAnswer {
        switch request {
        // A new member would reply to the leader's old address, and never learn the new one.
        case .join where cluster.isLeader && locator.readdressed != nil:
            return .tryLater(reason: "the leader has a new address, and is about to announce it; try again in a moment")
        case .join(let applicant):
            if let answer = await backend.prepareToAdmit(applicant) { return answer }
            let answer = await consensus.members.answer(request)
            guard case .welcome(var welcome) = answer else { return answer }
            welcome.isCopyQuicker = await permits.isCopyQuicker()
            return .welcome(welcome)
        case .readdress, .enrol: return await consensus.members.answer(request)
        case .formation: return .done
        case .locate(let id, let address): return locator.answer(from: id, at: address)
        case .renew(let id, let request, let isWanted):
            return await credentials.certificates?.issuer.renew(id, request, isWanted: isWanted)
                ?? .refused(reason: "this cluster does not use TLS between members, so it issues no certificates")
        case .rebuild(let id, let isWanted): return permits.answer(toRebuild: id, isWanted: isWanted)
        case .baseline(_, let atOldestEntry):
            do { return try consensus.answerBaseline(atOldestEntry: atOldestEntry == true) } catch {
                return .tryLater(reason: "\(error)")
            }
        case .checks, .accounts:
            return await backend.answer(request)
                ?? .refused(reason: "\(identity.nodeID) has no database of its own; use a member that has one")
        case .recover(_, let request):
            do throws(AdministrationError) {
                return .recovery(try await QuorumLossRecovery(consensus).recover(request))
            } catch {
                return .refused(reason: error.reason)
            }
        case .orphans(let id, let request): return await orphans.answer(request, from: id)
        case .session(_, let question): return .session(await proxy?.find(question))
        case .site, .setup:
            return await backend.answer(request)
                ?? .refused(reason: "there is no Galera cluster here; use the address of a Galera site's agent")
        }
    }
}
