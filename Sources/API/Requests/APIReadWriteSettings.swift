import Statements

public struct APIReadWriteSettings: Sendable {
    /// `proxy.read_consistency`: the default for queries that specify no consistency.
    public var readConsistency = ReadConsistency.causal
    /// `proxy.stale_reads`: whether a replica is read while there is no leader.
    public var allowsStaleReads = true
    /// `proxy.causal_timeout_ms`: how long a replica may take to reach a query's `after` GTID before the query is
    /// forwarded to the leader.
    public var causalTimeout = Duration.milliseconds(500)
    /// `api.query_timeout_ms`: how long a query may take, including the transfer of its result.
    public var queryTimeout = Duration.seconds(30)
    /// `api.idempotency_hours`: how long idempotency keys are kept.
    public var idempotencyHours = 24
}
