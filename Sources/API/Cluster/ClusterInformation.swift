import APIModel
import ClusterCore
import MariaDBClient
import Probes

/// What the HTTP API asks the agent. All of it must answer at once from what the agent knows, but for
/// ``waitForWrite(gtid:)``.
public protocol ClusterInformation: Sendable {
    func status() async -> NodeStatus
    func cluster() async -> ClusterStatus
    func health() async -> Health
    /// The newest first, `limit` at the most.
    func events(limit: Int) async -> [EventRecord]
    /// Empty when this node bridges no Galera cluster.
    func galeraEndpoints() async -> [EndpointHealth]

    /// What a proxy elsewhere must know; nil when no proxy has a use for this node.
    func route() async -> NodeRoute?
    /// Records which drain a standalone proxy has completed; 0 for none.
    func proxyPolled(_ proxy: UInt32, drained: UInt32) async

    /// What the agent counts and measures, but for the API itself.
    func metrics() async -> [MetricFamily]

    /// What flows, as the members say it, by their `node.id`; of members that do not answer there is nothing.
    func traffic() async -> [String: MemberTraffic]

    func writeRoute() async -> WriteRoute
    /// The LSN of a transaction that this node, the leader, has just committed. Nil when it is not known (the transaction
    /// changed nothing, or its LSN is not at hand); the write succeeded all the same.
    func waitForWrite(gtid: GTID?) async -> LSN?
    /// A Snowflake identifier of this node, below 2^63.
    func nextID() async throws -> UInt64
    /// `count` of them, rising.
    func nextIDs(_ count: Int) async throws -> [UInt64]

    /// From where `POST /query` can read now.
    func readPlaces() async -> ReadPlaces
    /// Whether this node leads and no other can have become leader by now.
    func holdsLease() async -> Bool

    /// Makes the table of idempotency keys, at the leader, and lets `account` (`user@host`) use it; see
    /// ``IdempotencyStore/creation(account:)``.
    func prepareIdempotency(account: String) async throws
}

/// Where a write goes now.
public enum WriteRoute: Sendable {
    /// This node leads and its database takes writes. The pool's account must not bypass `read_only` (SUPER, READ ONLY
    /// ADMIN): a write that meets a demotion must fail, not slip through.
    case local(SQLPool)
    case forward(ForwardTarget)
    case unavailable(reason: String, retryAfterSeconds: Int)
}
