import APIModel
import ClusterCore
import MariaDBClient
import Probes

/// The node and cluster state that the HTTP API reads. The status methods must return at once, from what the agent
/// already knows.
public protocol APIClusterStateProvider: RemoteDurabilityWaiter {
    func status() async -> NodeStatus
    func cluster() async -> ClusterStatus
    func health() async -> NodeRoleHealth
    /// Whether clients should be sent to this node, and a rolling restart may continue with the next one.
    func readiness() async -> NodeRoleHealth
    /// Whether the database has the role that a load balancer asks for; nil if the query names an unknown endpoint.
    func health(for query: RoleHealthQuery) async -> NodeRoleHealth?
    /// Up to `limit` recent cluster events, newest first, without those of the given kind.
    func events(limit: Int, excluding kind: String?) async -> [ClusterEventRecord]
    /// The health of each Galera node. Empty unless this node is part of a Galera bridge.
    func galeraEndpoints() async -> [GaleraNodeHealthSummary]

    /// The routing information for standalone proxies; nil if proxies cannot use this node.
    func route() async -> NodeRoutingInfo?
    /// Records which drain a standalone proxy has completed; 0 for none.
    func proxyPolled(_ proxy: UInt32, drained: UInt32) async

    /// The agent's Prometheus metrics, excluding those of the HTTP API.
    func metrics() async -> [MetricFamily]

    /// The traffic counters that each member reports, keyed by `node.id`. Unreachable members are omitted.
    func traffic() async -> [String: MemberTrafficCounters]
    /// The age of the oldest write that only a bridge's primary site has; nil unless that site's agent reports it.
    func atRiskSeconds() async -> Double?
    /// The running and past jobs of all members.
    func jobs() async -> [JobStatus]

    /// Decides where a write runs. If that is here, a switchover waits until the caller has called ``endWrite()``.
    ///
    /// - Parameter isHousekeeping: No client asked for the write, so it must not create the API's account.
    func beginWrite(isHousekeeping: Bool) async -> APIWriteDestination
    func endWrite() async
    func durabilityOptions() async -> APIDurabilityOptions
    /// The LSN of a transaction that this node has just committed as leader. Nil if the transaction changed nothing or
    /// its LSN is unavailable; the write succeeded in either case.
    func waitForWrite(gtid: GTID?) async -> LSN?
    /// Generates a Snowflake ID, below 2^63, on this node.
    func nextID() async throws -> UInt64

    func readTargets() async -> APIReadTargets
    /// Whether this node holds the leader lease, so that no other node can have become leader.
    func holdsLease() async -> Bool

    /// Creates the table of idempotency keys on the leader and grants `account` (`user@host`) access to it. See
    /// ``IdempotencyStore/creation(account:)``.
    func prepareIdempotency(account: String) async throws
}

extension APIClusterStateProvider {
    /// Runs `body`, and then calls ``endWrite()`` whether it succeeded or not.
    func endingWrite<Value>(_ body: () async throws -> Value) async throws -> Value {
        let result: Result<Value, any Error>
        do { result = .success(try await body()) } catch { result = .failure(error) }
        await endWrite()
        return try result.get()
    }
}

public struct APIDurabilityOptions: Sendable {
    /// The durability of a write that asks for none.
    var standard: Durability
    var offersRemote: Bool

    public init(standard: Durability, offersRemote: Bool) {
        self.standard = standard
        self.offersRemote = offersRemote
    }
}

public enum APIWriteDestination: Sendable {
    /// This node is the leader and its database is writable. The pool's account must not bypass `read_only` (SUPER,
    /// READ ONLY ADMIN): a write that races with a demotion must fail.
    case local(SQLPool)
    case forward(LeaderAPITarget)
    case unavailable(reason: String, retryAfterSeconds: Int)
}

/// The databases that can currently serve a query received by this node.
public struct APIReadTargets: Sendable {
    /// This node's database; nil if it is not running or lags by more than `proxy.max_staleness_seconds`.
    public var here: SQLPool?
    public var leads: Bool
    /// Set if ``here`` is a Galera node.
    public var galera: GaleraReadScope?
    /// The leader's API, when that is another node.
    public var leader: LeaderAPITarget?
    /// Why there is no leader to read from.
    public var reason: String

    public init(here: SQLPool? = nil, leads: Bool = false, leader: LeaderAPITarget? = nil, reason: String = "") {
        self.here = here
        self.leads = leads
        self.leader = leader
        self.reason = reason
    }
}

/// The GTIDs that a query at a Galera node waits for and reports.
public struct GaleraReadScope: Sendable {
    private let filter: ShippedGTIDFilter
    private let receivedDomains: Set<UInt32>?

    /// - Parameter receivedDomains: The domains that a standby site's replica channel carries; nil at the primary site.
    public init(_ filter: ShippedGTIDFilter, receivedDomains: Set<UInt32>?) {
        self.filter = filter
        self.receivedDomains = receivedDomains
    }

    func restrict(_ position: GTIDPosition) -> GTIDPosition {
        GTIDPosition(filter.apply(to: position).gtids.filter { receivedDomains?.contains($0.domain) ?? true })
    }
}

/// The administrative operations behind the HTTP API. Any node accepts a request. If the operation needs the leader, a
/// follower throws ``AdministrationError/notLeader(_:)`` and the API forwards the request, one hop at most.
public protocol ClusterAdministration: Sendable {
    /// - Returns: The response body, whose schema ``OpenAPIOperation`` names for each route.
    func perform(_ command: AdminAPIOperation) async throws(AdministrationError) -> any Encodable & Sendable
    /// The API of the agent that has this site's name or `node.id`; nil if that is this agent.
    func agent(named name: String) async throws(AdministrationError) -> LeaderAPITarget?
}

/// What `wolfscale delay` asks of a delayed member.
public enum ApplyDelayOperation: Sendable {
    case show, hold, resume, suspend
    case forward(DelayForwardRequest)
}

/// A decoded administrative request. Members are named by their `node.id`.
public enum AdminAPIOperation: Sendable {
    case addMember(AddMemberRequest)
    case removeMember(id: String)
    /// Returns when the role change is committed. A promoted learner votes once it has caught up.
    case changeRole(id: String, MemberRoleChangeRequest)
    /// Transfers leadership to the requested member or to the best candidate. Returns when the new leader is known.
    case switchover(SwitchoverRequest)
    /// Starts replacing a member's database with a copy of another member's. Returns when the member has been notified.
    case rebuild(id: String, MemberRebuildRequest)
    /// Starts comparing the members' rows. ``NodeStatus/verification`` reports the progress.
    case verify(DataVerificationRequest)
    case stopVerification
    /// Returns the leader's verification, without row values.
    case showVerification
    /// Starts, inspects, finishes or aborts the import of a running server's data into the cluster.
    case importData(ImportRequest)
    /// Creates a temporary database account for a command that restores tables.
    case makeRestoreAccount(RestoreAccountRequest)
    case renewRestoreAccount(user: String)
    /// Drops a restore's account and its unfinished tables.
    case releaseRestoreAccount(user: String)

    // MARK: Commands that are never forwarded to the leader

    /// Suspends automatic repairs cluster-wide for the given seconds; 0 resumes them.
    case pause(AutoRepairPauseRequest)
    /// Shows or changes how this delayed member applies the log.
    case delay(ApplyDelayOperation)
    /// Restarts this node's database to run another MariaDB release. Returns when the restart has begun.
    case restartDatabase
    /// Accepts this node's possibly incomplete database when no other can be copied.
    case trustDatabase
    /// Renews this node's certificate, and its key if that was stolen.
    case renewCertificate(CertificateRenewalOptions)
    /// Forces a new quorum from this node alone after a majority of hosts is lost.
    case recover(QuorumRecoveryRequest)
    /// Starts a full backup.
    case backUp
    /// Resumes this node's bridge site after an administrator fixed the cause of a stop.
    case retryBridge(BridgeRetryRequest)
    /// Takes a Galera node of this node's site out of service, or puts it back.
    case setNodeService(NodeServiceRequest)
    /// Starts replacing the data of this node's bridge site with the other site's.
    case reloadSite(SiteReloadRequest)
    /// Starts replacing only what differs from the other site.
    case resyncSite(SiteReloadRequest)
    case showSiteReload
    /// Returns what would make this node's bridge site right.
    case planSiteRepair
    /// Returns the counters that the last failover to this node's site has raised.
    case showRaisedCounters
    /// Removes the bridge from this node's site, and then stops this agent for good.
    case leaveBridge(SiteRemovalRequest)
    /// Stops the operation that has this node's bridge site.
    case cancelSiteOperation
    case startDrill(DrillStartRequest)
    case endDrill(DrillEndRequest)
    case showDrill
    /// Starts taking over from native replication at this node's bridge site.
    case adoptSite(SiteAdoptionRequest)
    case showSiteAdoption
    /// Returns the conflicting row that stopped the applier of this node's site.
    case showBridgeConflict
    /// Lists this node's exports of orphaned transactions, oldest first.
    case listOrphanExports
    /// Returns a page of orphaned transactions. `from` is ``OrphanTransactionPage/next`` of the previous page, or 0.
    case showOrphans(export: String, from: Int)
    /// Writes an export's transactions to the primary, and lets a diverged site rejoin. Returns when that is done.
    case applyOrphans(export: String, DryRunRequest)
    /// Discards an export's orphaned transactions and lets a diverged site rejoin. The files are kept.
    case discardOrphans(export: String, DryRunRequest)
}
