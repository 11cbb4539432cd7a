import ClusterCore

/// The answer of `GET /cluster`; `GET /cluster/nodes` is ``members`` alone.
public struct ClusterStatus: Sendable, Hashable, Codable {
    /// The leader's `node.id`.
    @OrNull public var leaderID: String?
    public var term: Term
    public var members: [MemberStatus]
    /// Whether the members connect Galera clusters, which take writes by themselves; missing otherwise.
    public var bridge: Bool?
    /// On a bridge, the member whose site is the primary. It is the leader, except that another member may stand in while its
    /// agent restarts, or wait for its lease to expire.
    public var primaryID: String?
    /// The witness that lets a site take over by itself; missing if a person decides.
    public var arbiter: String?

    enum CodingKeys: String, CodingKey {
        case leaderID = "leader_id"
        case primaryID = "primary_id"
        case term, members, bridge, arbiter
    }

    public init(
        leaderID: String?, term: Term, members: [MemberStatus], bridge: Bool? = nil, primaryID: String? = nil,
        arbiter: String? = nil
    ) {
        self.leaderID = leaderID
        self.term = term
        self.members = members
        self.bridge = bridge
        self.primaryID = primaryID
        self.arbiter = arbiter
    }
}

public enum MemberState: String, Sendable, Hashable, Codable, CaseIterable {
    case active
    case lagging
    case syncing
    case joining
    case offline
    case needsProvision = "needs_provision"
    case diverged
    /// Its database is being replaced by a copy of another member's.
    case rebuilding
    /// Its database has stopped applying the log.
    case stalled
    /// Its agent is putting something right that somebody has changed.
    case repairing
}

public struct MemberStatus: Sendable, Hashable, Codable {
    public var id: String
    public var number: NodeNumber
    public var role: Role
    public var site: String
    /// `host:port` of the peer listener.
    public var address: String
    /// `host:port` of the HTTP API; empty when it is switched off.
    public var api: String
    public var state: MemberState
    /// What the leader knows to be durable there; nil when this node does not know.
    @OrNull public var matchLSN: LSN?
    @OrNull public var appliedLSN: LSN?
    /// Milliseconds since this node heard of it; nil when never.
    @OrNull public var lastContactMS: UInt64?
    /// Why its database is not active, or why it accepts no data; missing while all is well.
    public var condition: MemberCondition?
    /// Of a bridge's member: whether applications can write at its site now.
    public var writable: Bool?
    /// Of a member at a site that stands by: how far it is behind.
    public var lagSeconds: Double?
    /// Missing while its database is not being replaced by a copy.
    public var rebuild: RebuildRecord?
    /// When its database was last replaced by a copy; missing if that was before its agent started.
    public var copiedAt: String?
    /// Missing from an earlier release, and from a member that was not heard of.
    public var software: MemberSoftware?

    enum CodingKeys: String, CodingKey {
        case id, number, role, site, address, api, state, condition, rebuild, software, writable
        case lagSeconds = "lag_s"
        case copiedAt = "copied_at"
        case matchLSN = "match_lsn"
        case appliedLSN = "applied_lsn"
        case lastContactMS = "last_contact_ms"
    }

    public init(
        id: String, number: NodeNumber, role: Role, site: String, address: String, api: String, state: MemberState,
        matchLSN: LSN? = nil, appliedLSN: LSN? = nil, lastContactMS: UInt64? = nil
    ) {
        self.id = id
        self.number = number
        self.role = role
        self.site = site
        self.address = address
        self.api = api
        self.state = state
        self.matchLSN = matchLSN
        self.appliedLSN = appliedLSN
        self.lastContactMS = lastContactMS
    }

    public init(
        _ member: Member, state: MemberState, matchLSN: LSN? = nil, appliedLSN: LSN? = nil, lastContactMS: UInt64? = nil
    ) {
        self.init(
            id: member.id, number: member.number, role: member.role, site: member.site, address: member.address,
            api: member.api, state: state, matchLSN: matchLSN, appliedLSN: appliedLSN, lastContactMS: lastContactMS)
    }
}

/// Which releases a member runs. `wolfscale upgrade` decides by them.
public struct MemberSoftware: Sendable, Hashable, Codable {
    /// The agent's version.
    public var agent: String
    /// How the agent has its database, as in `/status`: `managed`, `attached`, `galera` or `none`.
    public var mode: String
    /// The version of the MariaDB server that runs; missing while none answers.
    public var mariadb: String?
    /// The version of the `mariadbd` on the member's disk, which the next start of a managed server runs.
    public var installed: String?
    /// The release whose `mariadb-upgrade` has adapted the system tables of a managed server.
    public var tables: String?

    public init(
        agent: String, mode: String = "managed", mariadb: String? = nil, installed: String? = nil, tables: String? = nil
    ) {
        self.agent = agent
        self.mode = mode
        self.mariadb = mariadb
        self.installed = installed
        self.tables = tables
    }
}
