/// What a load balancer asks of `GET /health/writable`, `/health/readable` or `/health/replica`.
public struct RoleHealthQuery: Sendable, Hashable {
    /// The raw value is the last part of the route.
    public enum Role: String, Sendable, CaseIterable {
        case writable
        /// The primary, or a replica.
        case readable
        case replica
    }

    public var role: Role
    /// The largest lag at which a replica counts; nil for any.
    public var maxLagSeconds: Double?
    /// One database, by its `host:port` or a Galera node's name; nil for any that this process serves.
    public var endpoint: String?

    public init(role: Role, maxLagSeconds: Double? = nil, endpoint: String? = nil) {
        (self.role, self.maxLagSeconds, self.endpoint) = (role, maxLagSeconds, endpoint)
    }

    /// - Parameter lagSeconds: The replica's lag; nil if it is unknown, which fails any limit.
    public func health(of database: DatabaseAvailability, lagSeconds: Double?) -> NodeRoleHealth {
        switch role {
        case .writable: return database.takesWrites ? .ok : .failing(reason: "the database takes no writes")
        case .readable where database.isPrimary: return .ok
        case .readable, .replica:
            guard database.isReplica else { return .failing(reason: "the database is not a running replica") }
            guard let maxLagSeconds else { return .ok }
            guard let lagSeconds else { return .failing(reason: "the replica's lag is unknown") }
            return lagSeconds <= maxLagSeconds
                ? .ok : .failing(reason: "the replica is \(Int(min(lagSeconds, 1e9).rounded(.up))) s behind")
        }
    }
}

/// What clients can do at a database, or at some node of a Galera site.
public struct DatabaseAvailability: Sendable, Hashable {
    public var takesWrites: Bool
    /// Whether reads see all writes.
    public var isPrimary: Bool
    /// Whether the database applies the log, and answers reads.
    public var isReplica: Bool

    public init(takesWrites: Bool, isPrimary: Bool, isReplica: Bool) {
        (self.takesWrites, self.isPrimary, self.isReplica) = (takesWrites, isPrimary, isReplica)
    }
}
