import APIModel
import ClusterCore
import MariaDBClient
import Probes

/// The node and cluster state that the HTTP API reads. Every method but ``waitForWrite(gtid:)`` must return at once,
/// from what the agent already knows.
public protocol ClusterInformation: Sendable {
    func status() async -> NodeStatus
    func cluster() async -> ClusterStatus
    func health() async -> Health
    /// Up to `limit` recent cluster events, newest first.
    func events(limit: Int) async -> [EventRecord]
    /// The health of each Galera node. Empty unless this node is part of a Galera bridge.
    func galeraEndpoints() async -> [EndpointHealth]

    /// The routing information for standalone proxies; nil if proxies cannot use this node.
    func route() async -> NodeRoute?
    /// Records which drain a standalone proxy has completed; 0 for none.
    func proxyPolled(_ proxy: UInt32, drained: UInt32) async

    /// The agent's Prometheus metrics, excluding those of the HTTP API.
    func metrics() async -> [MetricFamily]

    /// The traffic counters that each member reports, keyed by `node.id`. Unreachable members are omitted.
    func traffic() async -> [String: MemberTraffic]

    func writeRoute() async -> WriteRoute
    /// The LSN of a transaction that this node has just committed as leader. Nil if the transaction changed nothing or
    /// its LSN is unavailable; the write succeeded in either case.
    func waitForWrite(gtid: GTID?) async -> LSN?
    /// Generates a Snowflake ID, below 2^63, on this node.
    func nextID() async throws -> UInt64
    /// Generates `count` Snowflake IDs in ascending order.
    func nextIDs(_ count: Int) async throws -> [UInt64]

    /// The databases that can currently serve `POST /query`.
    func readTargets() async -> ReadTargets
    /// Whether this node holds the leader lease, so that no other node can have become leader.
    func holdsLease() async -> Bool

    /// Creates the table of idempotency keys on the leader and grants `account` (`user@host`) access to it. See
    /// ``IdempotencyStore/creation(account:)``.
    func prepareIdempotency(account: String) async throws
}

/// Where an HTTP write must be executed: locally, on the leader, or nowhere at present.
public enum WriteRoute: Sendable {
    /// This node is the leader and its database is writable. The pool's account must not bypass `read_only` (SUPER,
    /// READ ONLY ADMIN): a write that races with a demotion must fail.
    case local(SQLPool)
    case forward(ForwardTarget)
    case unavailable(reason: String, retryAfterSeconds: Int)
}

/// The databases that can currently serve a query received by this node.
public struct ReadTargets: Sendable {
    /// This node's database; nil if it is not running or lags by more than `proxy.max_staleness_seconds`.
    public var here: SQLPool?
    /// Whether this node is the leader.
    public var leads: Bool
    /// The leader's API, when that is another node.
    public var leader: ForwardTarget?
    /// Why there is no leader to read from.
    public var reason: String

    public init(here: SQLPool? = nil, leads: Bool = false, leader: ForwardTarget? = nil, reason: String = "") {
        self.here = here
        self.leads = leads
        self.leader = leader
        self.reason = reason
    }
}

/// The administrative operations behind the HTTP API. Any node accepts a request. If the operation needs the leader, a
/// follower throws ``AdministrationError/notLeader(_:)`` and the API forwards the request, one hop at most.
public protocol ClusterAdministration: Sendable {
    func addMember(_ request: MemberAddition) async throws(AdministrationError) -> MembershipChange
    /// - Parameter id: the member's `node.id`.
    func removeMember(id: String) async throws(AdministrationError) -> MembershipChange
    /// Changes a member's role and returns when the change is committed. A promoted learner votes once it has caught
    /// up.
    func changeRole(id: String, _ request: RoleChangeRequest) async throws(AdministrationError) -> MembershipChange
    /// Transfers leadership to `request.to` or to the best candidate. Returns when the new leader is known.
    func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult
    /// Starts replacing a member's database with a copy of another member's. Returns when the member has been notified.
    func rebuild(id: String, _ request: RebuildRequest) async throws(AdministrationError) -> MemberStatus
    /// Suspends automatic repairs cluster-wide for the given seconds; 0 resumes them. Never forwarded to the leader.
    func pause(_ request: PauseRequest) async throws(AdministrationError) -> PauseResult
    /// Restarts this node's database to run another MariaDB release. Returns when the restart has begun. Never
    /// forwarded to the leader.
    func restartDatabase() async throws(AdministrationError) -> MemberStatus
    /// Accepts this node's possibly incomplete database when no other can be copied. Never forwarded to the leader.
    func trustDatabase() async throws(AdministrationError) -> MemberStatus

    /// Renews this node's certificate, and its key if that was stolen. Never forwarded to the leader.
    func renewCertificate(_ request: CertificateRenewalRequest) async throws(AdministrationError) -> RenewedCertificate
    /// Forces a new quorum from this node alone after a majority of hosts is lost. Never forwarded to the leader.
    func recover(_ request: RecoveryRequest) async throws(AdministrationError) -> RecoveryPlan
    /// Starts comparing the members' rows. ``NodeStatus/verification`` reports the progress.
    func verify(_ request: VerificationRequest) async throws(AdministrationError) -> VerificationStatus
    /// Cancels the data verification that is in progress.
    func stopVerification() async throws(AdministrationError) -> VerificationStatus
    /// Starts, inspects, finishes or aborts the import of a running server's data into the cluster.
    func importData(_ request: ImportRequest) async throws(AdministrationError) -> ImportStatus
    /// Creates a temporary database account for a command that restores tables.
    func makeRestoreAccount(_ request: RestoreAccountRequest) async throws(AdministrationError) -> RestoreAccount
    /// Starts a full backup of this node's database. Never forwarded to the leader.
    func backUp() async throws(AdministrationError) -> BackupStatus
    /// Resumes this node's bridge site after an administrator fixed the cause of a stop. Never forwarded to the leader.
    func retryBridge(_ request: BridgeRetryRequest) async throws(AdministrationError) -> BridgeRetry
    /// Starts replacing the data of this node's bridge site with the other site's. Never forwarded to the leader.
    func reloadSite(_ request: SiteReloadRequest) async throws(AdministrationError) -> SiteReloadStatus
    func siteReload() async throws(AdministrationError) -> SiteReloadStatus
    /// The conflicting row that stopped the applier of this node's site. Never forwarded to the leader.
    func bridgeConflict() async throws(AdministrationError) -> BridgeConflict
    /// This node's exports of orphaned transactions, oldest first. Orphan requests are never forwarded to the leader.
    func orphanExports() async throws(AdministrationError) -> [OrphanExportSummary]
    /// - Parameter first: ``OrphanPage/next`` of the previous page, or 0.
    func orphans(in export: String, from first: Int) async throws(AdministrationError) -> OrphanPage
    /// Writes an export's transactions to the primary, and lets a diverged site rejoin. Returns when that is done.
    func applyOrphans(in export: String, _ request: OrphanRequest) async throws(AdministrationError) -> OrphanReport
    /// Discards an export's orphaned transactions and lets a diverged site rejoin. The files are kept.
    func discardOrphans(in export: String, _ request: OrphanRequest) async throws(AdministrationError) -> OrphanReport
}
