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
    func readPlaces() async -> ReadPlaces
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
