import Probes

/// A proxy's counters since startup, kept per event loop and summed by ``MySQLProxy/counters()``.
public struct ProxyCounters: Sendable, Hashable {
    /// Accepted client connections, excluding those rejected at the connection limit.
    public var connections: UInt64 = 0
    /// Logins refused because of the user name, address or password.
    public var loginsRefused: UInt64 = 0
    /// Commands sent to the leader's database and to a replica's.
    public var commandsAtLeader: UInt64 = 0
    public var commandsAtReplica: UInt64 = 0
    /// Reads that waited for a replica, by outcome.
    public var readWaitsCaughtUp: UInt64 = 0
    public var readWaitsTimedOut: UInt64 = 0
    /// Requests for the leader's position.
    public var positionRequests: UInt64 = 0
    /// Sessions that lost the leader's database: those that moved to the next leader, and those that were closed.
    public var sessionsMoved: UInt64 = 0
    public var sessionsLost: UInt64 = 0
    /// Database connections that were newly opened, and those taken from the pool.
    public var backendsOpened: UInt64 = 0
    public var backendsReused: UInt64 = 0
    /// The current number of idle connections in the pool.
    public var backendsPooled = 0

    public init() {}

    mutating func add(_ other: ProxyCounters) {
        connections += other.connections
        loginsRefused += other.loginsRefused
        commandsAtLeader += other.commandsAtLeader
        commandsAtReplica += other.commandsAtReplica
        readWaitsCaughtUp += other.readWaitsCaughtUp
        readWaitsTimedOut += other.readWaitsTimedOut
        positionRequests += other.positionRequests
        sessionsMoved += other.sessionsMoved
        sessionsLost += other.sessionsLost
        backendsOpened += other.backendsOpened
        backendsReused += other.backendsReused
        backendsPooled += other.backendsPooled
    }
}

extension ProxyCounters {
    public func families(connected: Int, connectionsMax: Int) -> [MetricFamily] {
        [
            .gauge("wolfscale_proxy_clients", "Clients that are connected to the proxy.", UInt64(connected)),
            .gauge(
                "wolfscale_proxy_clients_max", "The limit on connected clients (proxy.max_connections).",
                UInt64(connectionsMax)),
            .counter("wolfscale_proxy_clients_total", "Clients that have connected.", connections),
            .counter("wolfscale_proxy_logins_refused_total", "Logins that were refused.", loginsRefused),
            .each(
                .counter, "wolfscale_proxy_commands_total", "Commands by destination.",
                [("leader", commandsAtLeader), ("replica", commandsAtReplica)]
            ) { (["route": $0.0], Double($0.1)) },
            .each(
                .counter, "wolfscale_proxy_read_waits_total",
                "Reads that waited for a replica to catch up. After a timeout the leader answers.",
                [("caught_up", readWaitsCaughtUp), ("timed_out", readWaitsTimedOut)]
            ) { (["outcome": $0.0], Double($0.1)) },
            .counter(
                "wolfscale_proxy_position_requests_total",
                "Requests for the leader's position, mostly for fresh reads.", positionRequests),
            .each(
                .counter, "wolfscale_proxy_leader_losses_total",
                "Sessions that lost the leader's database: moved to the next one, or closed.",
                [("moved", sessionsMoved), ("closed", sessionsLost)]
            ) { (["outcome": $0.0], Double($0.1)) },
            .each(
                .counter, "wolfscale_proxy_backend_connections_total",
                "Connections to databases, opened or taken from the pool.",
                [("opened", backendsOpened), ("pooled", backendsReused)]
            ) { (["origin": $0.0], Double($0.1)) },
            .gauge(
                "wolfscale_proxy_pool_connections", "Connections kept in the pool for the next clients.",
                UInt64(backendsPooled)),
        ]
    }
}
