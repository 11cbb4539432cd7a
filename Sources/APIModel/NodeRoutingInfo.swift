import ClusterCore

/// The response of `GET /cluster/route`: a node's own report of what a standalone proxy needs to route clients to it.
public struct NodeRoutingInfo: Sendable, Hashable, Codable {
    public var clusterID: String
    public var number: NodeNumber
    /// The node's name; nil from an older release.
    @ExplicitJSONNull public var node: String?
    public var term: Term
    /// The database's role state: a `primary` accepts writes, and a `replica` applies the log.
    public var database: String
    /// The database's advertised `host:port`; nil for a witness, and for a Galera site that serves no clients.
    @ExplicitJSONNull public var address: String?
    /// The age of the oldest transaction that the database has not applied; nil if unknown.
    @ExplicitJSONNull public var lagSeconds: Double?
    /// A primary's remaining lease, counted from when the request was sent. No other node can become leader during it.
    public var leaseMS: UInt64
    /// A human-readable reason why writes are impossible; empty if they are possible.
    public var reason: String
    /// `host:port` of the HTTP APIs of all members that have one.
    public var members: [String]

    /// False while a replica's results could differ from the leader's, or its reads could block behind its applier. Nil
    /// from an older release.
    @ExplicitJSONNull public var takesReads: Bool?
    /// The ID of the drain that a primary asks proxies to perform before a planned switchover.
    public var drain: UInt32?
    /// The state of the node's Galera site; nil unless it serves one.
    public var site: SiteRoutingInfo?
    /// Whether this agent can confirm remote durability. Nil from an older release.
    public var confirmsDurability: Bool?

    enum CodingKeys: String, CodingKey {
        case number, node, term, database, address, reason, members, drain, site
        case clusterID = "cluster_id"
        case lagSeconds = "lag_seconds"
        case leaseMS = "lease_ms"
        case takesReads = "takes_reads"
        case confirmsDurability = "confirms_durability"
    }

    public init(
        clusterID: String, number: NodeNumber, node: String?, term: Term, database: String, address: String?,
        lagSeconds: Double? = nil, leaseMS: UInt64 = 0, reason: String = "", members: [String] = [],
        takesReads: Bool? = nil, drain: UInt32? = nil
    ) {
        self.drain = drain
        self.takesReads = takesReads
        self.clusterID = clusterID
        self.number = number
        self.node = node
        self.term = term
        self.database = database
        self.address = address
        self.lagSeconds = lagSeconds
        self.leaseMS = leaseMS
        self.reason = reason
        self.members = members
    }
}

/// What a standalone proxy needs to keep routing to a Galera site while its agent is offline.
public struct SiteRoutingInfo: Sendable, Hashable, Codable {
    /// The GTID domain of the site's own writes; nil while its agent is joining.
    public var domain: UInt32?
    /// Whether this site is the primary of the reported term, or is taking over.
    public var leads: Bool
    /// Whether the agent has yet to assume a role, and has not fenced the site. Its earlier route stays valid.
    public var isResuming: Bool
    /// The primary site's remaining write lease, counted from when the request was sent; nil if it needs none.
    public var leaseMS: UInt32?

    enum CodingKeys: String, CodingKey {
        case domain, leads
        case isResuming = "resuming"
        case leaseMS = "lease_ms"
    }

    public init(domain: UInt32?, leads: Bool, isResuming: Bool, leaseMS: UInt32?) {
        self.domain = domain
        self.leads = leads
        self.isResuming = isResuming
        self.leaseMS = leaseMS
    }
}
