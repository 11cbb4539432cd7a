/// A member's role: whether it votes, and whether it has a database.
public enum Role: String, Sendable, Hashable, Codable, CaseIterable {
    /// Votes and has a database.
    case voter
    /// Votes and keeps the log, has no database and never leads.
    case witness
    /// Has a database, does not vote.
    case learner

    public var votes: Bool {
        switch self {
        case .voter, .witness: true
        case .learner: false
        }
    }
    public var mayLead: Bool { self == .voter }
    public var hasDatabase: Bool { self != .witness }
}

/// One member of the cluster, as the replicated log knows it.
public struct Member: Sendable, Hashable, Codable {
    /// The configured `node.id`.
    public var id: String
    public var number: NodeNumber
    public var role: Role
    public var site: String
    /// `host:port` of the peer listener.
    public var address: String
    /// `host:port` of the HTTP API; empty when it is switched off.
    public var api: String
    /// The role to which this learner is promoted once it has caught up.
    public var promoteTo: Role?
    /// The Galera cluster that this member serves, if it belongs to a bridge.
    public var galera: GaleraIdentity?
    /// Set on a bridge learner that votes temporarily, while leadership moves between sites.
    public var voteIsLent: Bool?
    /// The site's write lease on a bridge with automatic failover. Present while its Galera nodes may be writable.
    public var lease: LeaseRecord?
    /// The id of the member's log, to which its vote is tied; nil if an older release added the member.
    public var log: LogID?

    public init(
        id: String, number: NodeNumber, role: Role, site: String = "", address: String, api: String = "",
        promoteTo: Role? = nil, galera: GaleraIdentity? = nil, log: LogID? = nil
    ) {
        self.id = id
        self.number = number
        self.role = role
        self.site = site
        self.address = address
        self.api = api
        self.promoteTo = promoteTo
        self.galera = galera
        self.log = log
    }
}
