import ClusterCore

/// The response of `GET /cluster`. `GET /cluster/nodes` returns only ``members``.
public struct ClusterStatus: Sendable, Hashable, Codable {
    /// The leader's `node.id`.
    @ExplicitJSONNull public var leaderID: String?
    public var term: Term
    public var members: [MemberStatus]
    /// True if the members bridge Galera clusters, which commit without waiting for the log; otherwise omitted.
    public var bridge: Bool?
    /// On a bridge, the member at the primary site. It is normally the leader, but another member may lead while the
    /// primary's agent restarts, or while waiting for its lease to expire.
    public var primaryID: String?
    /// The witness that enables automatic site failover; omitted if site failover is manual.
    public var arbiter: String?
    /// Omitted by earlier releases.
    public var overview: ClusterOverview?

    enum CodingKeys: String, CodingKey {
        case leaderID = "leader_id"
        case primaryID = "primary_id"
        case term, members, bridge, arbiter, overview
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

public enum MemberHealthState: String, Sendable, Hashable, Codable, CaseIterable {
    case active
    case lagging
    case syncing
    case joining
    case offline
    case needsProvision = "needs_provision"
    case diverged
    /// The member's database is being replaced with a copy of another member's.
    case rebuilding
    /// The member's database has stopped applying the log.
    case stalled
    /// The member's agent is reverting an outside change to its database.
    case repairing
}

public struct MemberStatus: Sendable, Hashable, Codable {
    public var id: String
    public var number: NodeNumber
    public var role: Role
    public var site: String
    /// `host:port` of the peer listener.
    public var address: String
    /// The `host:port` of the member's HTTP API; empty if the API is disabled.
    public var api: String
    public var state: MemberHealthState
    /// The highest LSN that the leader knows to be durable on the member; nil if this node does not know it.
    @ExplicitJSONNull public var matchLSN: LSN?
    @ExplicitJSONNull public var appliedLSN: LSN?
    /// Milliseconds since the last message from the member; nil if there never was one.
    @ExplicitJSONNull public var lastContactMS: UInt64?
    /// Why the member's database is not active or accepts no data; omitted while it is healthy.
    public var condition: MemberHealthProblem?
    /// On a bridge, whether applications can currently write at the member's site.
    public var writable: Bool?
    /// On a bridge, true if the member has lost contact with its writable Galera nodes; otherwise omitted.
    public var mayBeWritable: Bool?
    /// The replication lag of a member at a standby site.
    public var lagSeconds: Double?
    /// The progress of the member's rebuild; omitted if none is in progress.
    public var rebuild: MemberRebuildStatus?
    /// When the member's database was last rebuilt from a copy; omitted if that was before its agent started.
    public var copiedAt: String?
    /// The member's software versions; omitted if it runs an earlier release or has not reported yet.
    public var software: MemberSoftwareVersions?
    /// Omitted unless the member has a delay, and has reported.
    public var delay: ApplyDelayStatus?

    /// True for a witness that has no vote at present, and so has the role `learner`; otherwise omitted.
    public var witness: Bool?

    public var hasDatabase: Bool { role.hasDatabase && witness != true }
    /// Whether the member keeps its database behind the log.
    public var isDelayed: Bool { delay?.state.isInForce == true }

    enum CodingKeys: String, CodingKey {
        case id, number, role, site, address, api, state, condition, rebuild, software, writable, delay, witness
        case mayBeWritable = "may_be_writable"
        case lagSeconds = "lag_s"
        case copiedAt = "copied_at"
        case matchLSN = "match_lsn"
        case appliedLSN = "applied_lsn"
        case lastContactMS = "last_contact_ms"
    }

    public init(
        _ member: Member, state: MemberHealthState, matchLSN: LSN? = nil, appliedLSN: LSN? = nil,
        lastContactMS: UInt64? = nil
    ) {
        id = member.id
        number = member.number
        role = member.role
        site = member.site
        address = member.address
        api = member.api
        self.state = state
        self.matchLSN = matchLSN
        self.appliedLSN = appliedLSN
        self.lastContactMS = lastContactMS
    }
}

/// The agent and MariaDB versions on a member, from which `wolfscale upgrade` plans its steps.
public struct MemberSoftwareVersions: Sendable, Hashable, Codable {
    public var agent: String
    /// How the agent controls its database, as in `/status`: `managed`, `attached`, `galera` or `none`.
    public var mode: String
    /// The version of the running MariaDB server; omitted while it is unreachable.
    public var mariadb: String?
    /// The version of the `mariadbd` on the member's disk, which the next start of a managed server runs.
    public var installed: String?
    /// The release whose `mariadb-upgrade` has adapted the system tables of a managed server.
    public var tables: String?
    /// The family of the member's Linux distribution: `debian`, `redhat` or `other`.
    public var system: String?
    /// Whether the agent was installed from the tarball instead of a package.
    public var tarball: Bool?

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

/// The progress of a rebuild, which replaces a member's database with a copy of another member's.
public struct MemberRebuildStatus: Sendable, Hashable, Codable {
    /// The rebuild's phase: `asking`, `copying`, `preparing` or `failed`.
    public var phase: String
    /// The `node.id` of the member whose database is copied.
    public var donor: String
    public var bytesCopied: UInt64
    public var bytesTotal: UInt64
    public var bytesPerSecond: UInt64
    @ExplicitJSONNull public var secondsLeft: Double?
    /// Why the last rebuild attempt failed; omitted if it did not.
    public var failure: String?

    enum CodingKeys: String, CodingKey {
        case phase, donor, failure
        case bytesCopied = "bytes_copied"
        case bytesTotal = "bytes_total"
        case bytesPerSecond = "bytes_per_s"
        case secondsLeft = "seconds_left"
    }

    public init(
        phase: String, donor: String, bytesCopied: UInt64, bytesTotal: UInt64, bytesPerSecond: UInt64,
        secondsLeft: Double?, failure: String? = nil
    ) {
        self.phase = phase
        self.donor = donor
        self.bytesCopied = bytesCopied
        self.bytesTotal = bytesTotal
        self.bytesPerSecond = bytesPerSecond
        self.secondsLeft = secondsLeft
        self.failure = failure
    }
}
