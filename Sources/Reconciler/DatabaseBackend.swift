import APIModel
import ClusterCore
import MariaDBClient
import NIOCore
import Orphans
import Platform
import Probes
import ReplicatedLog
import Replication
import Verification
import WANLink

/// The database that a node serves: one MariaDB server, one Galera site, or none on a witness.
///
/// Code above this interface works with any backend. The default implementations describe a node without a database:
/// they report nothing, and refuse each command with the reason.
@NodeLoop
package protocol DatabaseBackend: AppliedLSNProvider {
    var traits: DatabaseBackendTraits { get }
    func start()
    /// Compares the actual state of the database with the required one. Called twice a second.
    func reconcile()
    /// Called before a planned shutdown, while consensus and the HTTP API still run.
    func prepareToStop() async
    /// Stops the backend so that no commit can bypass the quorum. (I5)
    func stop() async throws
    /// The last log entry that no power cut can take from the database. The log keeps all later ones.
    var storedLSN: LSN { get }

    // MARK: Leadership

    var isPrimary: Bool { get }
    func leadershipChanged(to view: LocalLeadershipState)
    /// Replicates state that only the leader has, before a planned switchover.
    func prepareHandover() async
    /// Stops writes, and then transfers leadership.
    ///
    /// - Parameter abandoning: Does not wait for writes that are missing from the log.
    func stepDown(to target: NodeNumber?, abandoning: Bool)
    /// Runs a switchover by the backend's own rules. Returns nil to leave it to the leader's standard procedure.
    func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult?
    /// Why the member `id` cannot be removed at the moment; nil if it can.
    func obstacle(toRemoving id: String) -> String?
    /// Called before a node joins, possibly in a lost member's place. Returns an answer if it cannot join here and now.
    func prepareToAdmit(_ applicant: PeerRequest.JoinRequest) async -> PeerAnswer?
    /// Why no member's role can change at the moment; nil if it can.
    var roleChangeObstacle: String? { get }

    // MARK: Status

    var state: DatabaseServingState { get }
    /// The age of the oldest transaction that the database has not applied; nil if unknown.
    var lagSeconds: Double? { get }
    var status: NodeStatus.Database { get }
    var health: NodeRoleHealth { get }
    /// Nil while the database is healthy.
    var problem: MemberProblem? { get }
    var warnings: [String] { get }
    var details: BackendSpecificStatus { get }
    /// The metrics that only this kind of backend has.
    var metrics: [MetricFamily] { get }
    /// The server variables that affect query results; nil until the database has been probed.
    var resultSettings: ResultAffectingVariables? { get }

    // MARK: Other members

    func fill(_ report: inout PeerStatusReport)
    /// Answers a request about this node's database; nil if the backend does not support it.
    func answer(_ request: PeerRequest) async -> PeerAnswer?
    /// Starts sending a copy of the database to the member `id`.
    func openCopy(for id: String) -> DatabaseCopyResponse
    var tunnelTarget: TunnelTarget { get }

    // MARK: Clients

    /// The agent's own login; nil while no server is usable.
    var administration: SQLConfiguration? { get }
    /// The login for statements of the HTTP API's clients; nil if that is `database.user` at `database.host`.
    func apiLogin(mayCreateAccount: Bool) async throws -> SQLConfiguration?
    /// Where this host's proxy sends writes; nil while the database takes none.
    var writableAddress: BackendAddress? { get }
    /// Where this host's proxy may send reads; nil unless the database is a running replica.
    var readableAddress: (address: BackendAddress, secondsBehind: Int)? { get }
    /// The state that standalone proxies route by. Unlike ``state``, it ignores repairs in progress.
    var routingState: DatabaseServingState { get }
    /// Completes the answer to a standalone proxy's poll.
    func fill(_ route: inout NodeRoutingInfo)
    /// Until when the proxy may send commands to the primary; nil if there is no such limit.
    var leaseExpiry: ClusterCore.Instant? { get }
    /// The GTID domains that arrive here asynchronously; nil if commits wait for a quorum.
    var remoteDomains: Set<UInt32>? { get }

    // MARK: Jobs and repairs

    /// The latest export of transactions that this database has and the log lacks.
    var orphans: OrphanExport? { get }
    /// A forced recovery is discarding the tail of this node's log, which is saved in `export`.
    func logAbandoned(_ export: OrphanExport)
    var comparison: (any DataVerificationBackend)? { get }
    var backupSource: (any BackupCapableDatabase)? { get }
    var importTarget: (any ImportCapableDatabase)? { get }
    var serverRepair: (any ServerRepairOperations)? { get }
    var siteRepair: (any SiteRepairOperations)? { get }
}

/// The fixed properties of a kind of backend on which shared code depends.
package struct DatabaseBackendTraits: Sendable {
    /// The database keeps taking writes while its agent restarts, so an agent's exit causes no failover.
    package var outlivesAgent = false
    /// A member that falls behind the log's retention is rebuilt automatically, so the log need not wait for it.
    package var rebuildsAutomatically = true
    /// The interval of scheduled verifications; 0 if there are none.
    package var verifyHours = 0

    package init() {}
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

/// Why a member is unhealthy, what the agent is doing about it, and what an administrator can do.
package struct MemberProblem {
    package var reason: String
    package var action: String?
    package var advice: String?
    package var refusesClients: Bool?

    package init(reason: String, action: String? = nil, advice: String? = nil, refusesClients: Bool? = nil) {
        self.reason = reason
        self.action = action
        self.advice = advice
        self.refusesClients = refusesClients
    }

    /// The problem of a member whose disk hangs or fails, or whose commits are stalled.
    package init(stall: String, leads: Bool) {
        self.init(
            reason: stall, action: leads ? "handing leadership on as soon as another member can take it" : nil,
            advice: "check that host's storage and its kernel log (dmesg)")
    }
}

extension DatabaseBackend {
    package var traits: DatabaseBackendTraits { DatabaseBackendTraits() }
    package func prepareToStop() async {}
    package var storedLSN: LSN { appliedLSN }

    package var isPrimary: Bool { state == .primary }
    package func prepareHandover() async {}
    package func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult? {
        if request.force == true { throw .refused(reason: "only a site of a Galera bridge can take over by force") }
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
    package var problem: MemberProblem? { environment.logDisk.fault.map { MemberProblem(stall: $0, leads: false) } }
    package var warnings: [String] { [] }
    package var details: BackendSpecificStatus { BackendSpecificStatus() }
    package var metrics: [MetricFamily] { [] }
    package var resultSettings: ResultAffectingVariables? { nil }

    package func fill(_ report: inout PeerStatusReport) {}
    package func answer(_ request: PeerRequest) async -> PeerAnswer? { nil }
    package func openCopy(for id: String) -> DatabaseCopyResponse {
        .refused("\(identity.nodeID) has no database to copy")
    }
    package var tunnelTarget: TunnelTarget { .refused("\(identity.nodeID) has no database of its own") }

    package var administration: SQLConfiguration? { nil }
    package func apiLogin(mayCreateAccount: Bool) async throws -> SQLConfiguration? { nil }
    package var writableAddress: BackendAddress? { nil }
    package var readableAddress: (address: BackendAddress, secondsBehind: Int)? { nil }
    package var routingState: DatabaseServingState { state }
    package func fill(_ route: inout NodeRoutingInfo) {}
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

/// What imports need from the local database.
@NodeLoop
package protocol ImportCapableDatabase: AnyObject, Sendable {
    var isPrimary: Bool { get }
    /// The agent's own login.
    var login: SQLConfiguration { get }
    /// The agent's administrative session; nil while the server is down.
    var runner: SQLRunner? { get }
}

/// The repair commands of a database whose process and files the agent controls.
@NodeLoop
package protocol ServerRepairOperations: AnyObject, Sendable {
    /// Shuts the server down cleanly and starts the installed release. Returns when the shutdown has begun.
    func restart() throws(AdministrationError)
    /// Accepts a database whose content is in doubt as complete.
    func trust() throws(AdministrationError)
    func requestRebuild(_ options: ByteBuffer)
    /// Provisions a new member from a copy instead of replaying the log.
    func beginWithCopy()
}

/// The repair commands of a database that the agent reaches only by SQL.
@NodeLoop
package protocol SiteRepairOperations: AnyObject, Sendable {
    func retryBridge(acceptingOrphans: Bool) async throws(AdministrationError) -> BridgeRetryResult
    func reloadSite(_ request: DryRunRequest) async throws(AdministrationError) -> SiteDataReloadStatus
    var reloadStatus: SiteDataReloadStatus { get }
    /// The transaction at which the applier has stopped; otherwise nil.
    func conflict() async throws -> BridgeApplyConflict?

    /// A login for reading table definitions, which is available before any node has been probed.
    var catalogLogin: SQLConfiguration? { get }
    var isDiverged: Bool { get }
    /// The current leader's report; nil until it has sent one.
    var leaderReport: PeerStatusReport? { get }
    /// Why the agent's account can neither apply nor undo orphans; nil if it can.
    func orphanPrivilegeObstacle() async -> String?
    /// Waits until the orphans of a diverged site are exported.
    func awaitExport() async throws
    /// Whether the site has diverged, and `folder` has all its orphans. Throws if a newer export supersedes `folder`.
    func isWaiting(for folder: OrphanExportFolder) async throws -> Bool
    /// Undoes the orphans in `folder`, and lets the site follow the primary.
    ///
    /// - Returns: Why the site needs a reload instead; nil when it rejoins.
    func rejoin(undoing folder: OrphanExportFolder, isDryRun: Bool) async throws -> String?
}

/// Runs `body`, and reports any failure that is not an ``AdministrationError`` as one that may be retried.
@NodeLoop
package func administer<Value>(_ body: @NodeLoop () async throws -> Value) async throws(AdministrationError) -> Value {
    do { return try await body() } catch {
        throw error as? AdministrationError ?? .unavailable(reason: "\(error)", retryAfterSeconds: 1)
    }
}
