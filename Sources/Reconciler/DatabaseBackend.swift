import APIModel
import ClusterCore
import Config
import MariaDBClient
import Orphans
import Platform
import Probes
import ReplicatedLog
import Replication
import Verification
import WANLink

/// The database that a node serves: one MariaDB server, one Galera site, or none on a witness.
///
/// Only the code that assembles a node uses this protocol. Each component takes the part that it needs.
@NodeLoop
package protocol DatabaseBackend: BackendLifecycle, LeadershipBackend, MembershipRules, BackendStatusSource,
    ResultSettingsSource, PeerRequestBackend, DatabaseLoginSource, ClientRouteSource, OrphanSource, BackendFeatures
{}

/// The role that the database has at the moment, and its lag.
@NodeLoop
package protocol ServingStateSource: NodeComponent {
    var state: DatabaseServingState { get }
    var isPrimary: Bool { get }
    /// The age of the oldest transaction that the database has not applied; nil if unknown.
    var lagSeconds: Double? { get }
}

/// What the node needs to run and to stop its backend.
@NodeLoop
package protocol BackendLifecycle: AnyObject, Sendable {
    /// Compares the actual state of the database with the required one. Called twice a second.
    func reconcile()
    /// Called before a planned shutdown, while consensus and the HTTP API still run.
    func prepareToStop() async
    /// Stops the backend so that no commit can bypass the quorum. (I5)
    func stop() async throws
    /// The last log entry that no power cut can take from the database. The log keeps all later ones.
    var storedLSN: LSN { get }
    /// Whether the agent's state is outdated, so that it must start over as a new member.
    var mustRejoin: Bool { get }
}

/// A backend's own rules for the commands that change members or the leader.
@NodeLoop
package protocol MembershipRules: AnyObject, Sendable {
    /// Runs a switchover by the backend's own rules. Returns nil to leave it to the leader's standard procedure.
    func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult?
    /// Why the member `id` cannot be removed at the moment; nil if it can.
    func obstacle(toRemoving id: String) -> String?
    /// Why no member's role can change at the moment; nil if it can.
    var roleChangeObstacle: String? { get }
}

/// What status, health, metrics and the reports to other members say about the database.
@NodeLoop
package protocol BackendStatusSource: ServingStateSource, AppliedLSNProvider {
    var status: NodeStatus.Database { get }
    var health: NodeRoleHealth { get }
    /// Nil while the database is healthy.
    var problem: Problem? { get }
    var warnings: [Problem] { get }
    var details: BackendSpecificStatus { get }
    /// The metrics that only this kind of backend has.
    var metrics: [MetricFamily] { get }
    /// The interval of scheduled verifications; 0 if there are none.
    var verifyHours: Int { get }
    func fill(_ report: inout PeerStatusReport)
}

/// The parts of `/status` and `/metrics` that only some backends fill in.
package struct BackendSpecificStatus: Sendable {
    /// Whether a commit has completed without its quorum.
    package var isGuaranteeBroken = false
    /// How long writes have waited for a global lock.
    package var lockedSeconds = 0
    /// Whether the server has reached `max_connections`.
    package var refusesClients = false
    package var bridge: BridgeStatus?
    package var endpoints: [GaleraNodeHealthSummary] = []

    package init() {}
}

/// What other members ask of this node's database.
@NodeLoop
package protocol PeerRequestBackend: AnyObject, Sendable {
    /// Called before a node joins, possibly in a lost member's place. Returns an answer if it cannot join here and now.
    func prepareToAdmit(_ applicant: PeerRequest.JoinRequest) async -> PeerAnswer?
    /// Answers a request about this node's database; nil if the backend does not support it.
    func answer(_ request: PeerRequest) async -> PeerAnswer?
    /// Starts sending a copy of the database to the member `id`.
    func openCopy(for id: String) -> DatabaseCopyResponse
    /// Answers `wolfscale bridge seed`, which has connected from `address`.
    func openSeed(for address: String) -> DatabaseCopyResponse
    var tunnelTarget: TunnelTarget { get }
}

/// How the agent and its HTTP API log in to the database.
@NodeLoop
package protocol DatabaseLoginSource: NodeComponent {
    /// The agent's own login; nil while no server is usable.
    var administration: SQLConfiguration? { get }
    /// The agent's login at each server that applies the log at the moment.
    var applyingServers: [SQLConfiguration] { get }
    /// The login for statements of the HTTP API's clients; nil if that is `database.user` at `database.host`.
    func apiLogin(mayCreateAccount: Bool) async throws -> SQLConfiguration?
}

/// Where proxies and the HTTP API may send their clients.
@NodeLoop
package protocol ClientRouteSource: ServingStateSource {
    /// Where this host's proxy sends writes; nil while the database takes none.
    var writableAddress: BackendAddress? { get }
    /// Where this host's proxy may send reads; nil unless the database is a running replica.
    var readableAddress: (address: BackendAddress, secondsBehind: Int)? { get }
    /// The state that standalone proxies route by. Unlike ``state``, it ignores repairs in progress.
    var routingState: DatabaseServingState { get }
    /// What clients can do at the named Galera node, or at any server if `name` is nil. Nil for an unknown name.
    func availability(of name: String?) -> DatabaseAvailability?
    /// Completes the answer to a standalone proxy's poll.
    func fill(_ route: inout NodeRoutingInfo)
    /// Until when the proxy may send commands to the primary; nil if there is no such limit.
    var leaseExpiry: ClusterCore.Instant? { get }
    /// The GTID domains that arrive here asynchronously; nil if commits wait for a quorum.
    var remoteDomains: Set<UInt32>? { get }
}

/// The defaults describe a node without a database: they report nothing, and refuse each request with the reason.
extension DatabaseBackend {
    package func prepareToStop() async {}
    package var storedLSN: LSN { appliedLSN }
    package var mustRejoin: Bool { false }

    package var isPrimary: Bool { state == .primary }
    package func prepareHandover() async {}
    package func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult? {
        if request.force == true {
            throw .refused(
                reason: """
                    only a site of a Galera bridge can take over by force. If most hosts of this cluster are lost for \
                    good, see `wolfscale recover --help`
                    """)
        }
        return nil
    }
    package func obstacle(toRemoving id: String) -> String? { nil }
    package func prepareToAdmit(_ applicant: PeerRequest.JoinRequest) async -> PeerAnswer? { nil }
    package var roleChangeObstacle: String? { nil }

    package var lagSeconds: Double? { 0 }
    package var status: NodeStatus.Database {
        .init(mode: "none", state: state.rawValue, endpoint: nil, gtid: nil, writable: false)
    }
    package var health: NodeRoleHealth { .ok }
    package var problem: Problem? { environment.logProblem(leads: false) }
    package var warnings: [Problem] { [] }
    package var details: BackendSpecificStatus { BackendSpecificStatus() }
    package var verifyHours: Int { 0 }
    package var metrics: [MetricFamily] { [] }
    package var resultSettings: ComparedSettings? { nil }

    package func fill(_ report: inout PeerStatusReport) {}
    package func answer(_ request: PeerRequest) async -> PeerAnswer? { nil }
    package func openCopy(for id: String) -> DatabaseCopyResponse {
        .refused("\(identity.nodeID) has no database to copy; choose a member that has one")
    }
    package func openSeed(for address: String) -> DatabaseCopyResponse {
        .refused("\(identity.nodeID) serves no Galera cluster; use the address of a Galera site's agent")
    }
    package var tunnelTarget: TunnelTarget { .refused("\(identity.nodeID) has no database of its own") }

    package var administration: SQLConfiguration? { nil }
    package var applyingServers: [SQLConfiguration] { [] }
    package func apiLogin(mayCreateAccount: Bool) async throws -> SQLConfiguration? { nil }
    package var writableAddress: BackendAddress? { nil }
    package var readableAddress: (address: BackendAddress, secondsBehind: Int)? { nil }
    package var routingState: DatabaseServingState { state }
    package func fill(_ route: inout NodeRoutingInfo) {}
    package func availability(of name: String?) -> DatabaseAvailability? {
        guard name == nil || name == configuration.advertisedSQL else { return nil }
        let takesWrites: Bool = cluster.isLeader && writableAddress != nil
        return DatabaseAvailability(takesWrites: takesWrites, isPrimary: takesWrites, isReplica: readableAddress != nil)
    }
    package var leaseExpiry: ClusterCore.Instant? { nil }
    package var remoteDomains: Set<UInt32>? { nil }

    package var orphans: OrphanExport? { nil }
    package func logAbandoned(_ export: OrphanExport) {}
    package var comparison: (any DataVerificationBackend)? { nil }
    package var backupSource: (any BackupCapableDatabase)? { nil }
    package var importTarget: (any ImportCapableDatabase)? { nil }
    package var serverRepair: (any ServerRepairOperations)? { nil }
    package var siteRepair: (any SiteRepairOperations)? { nil }
}
