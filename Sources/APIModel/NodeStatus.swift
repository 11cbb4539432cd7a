import ClusterCore

/// The response of `GET /status`.
public struct NodeStatus: Sendable, Hashable, Codable {
    public var node: Node
    public var cluster: Cluster
    public var raft: Raft
    public var log: Log
    public var database: Database
    public var lag: Lag
    /// The agent's version.
    public var version: String
    /// Problems that need an operator's attention, one sentence each.
    public var warnings: [String]
    /// The values from which ``warnings`` is rendered, in the same order; nil from an earlier release.
    public var problems: [Problem]?
    /// The most recent cluster events, newest first.
    public var events: [ClusterEventRecord]
    /// Transactions found in this node's database but missing from the committed log.
    public var orphans: [OrphanExportRecord]
    /// The replication links to the other members.
    public var links: [MemberLinkStatus]
    /// This node's catch-up progress; nil unless it is far behind the leader's log.
    @ExplicitJSONNull public var catchUp: CatchUpProgress?
    /// The TLS status of the peer links; nil from an agent that does not report it.
    @ExplicitJSONNull public var tls: TLS?
    /// The status of the Galera bridge; nil in other topologies.
    @ExplicitJSONNull public var bridge: BridgeStatus?
    /// The backup status; nil if no member takes backups.
    @ExplicitJSONNull public var backup: BackupStatus?
    /// The result of the leader's last comparison of the members' data.
    @ExplicitJSONNull public var verification: DataVerificationStatus?
    /// Omitted unless this member is delayed.
    public var delay: ApplyDelayStatus?

    enum CodingKeys: String, CodingKey {
        case node, cluster, raft, log, database, lag, version, warnings, events, orphans, links, tls, bridge, backup,
            verification, problems, delay
        case catchUp = "catch_up"
    }

    public init(
        node: Node, cluster: Cluster, raft: Raft, log: Log, database: Database, lag: Lag, version: String,
        problems: [Problem] = [], events: [ClusterEventRecord] = [], orphans: [OrphanExportRecord] = [],
        links: [MemberLinkStatus] = [],
        catchUp: CatchUpProgress? = nil, tls: TLS? = nil, bridge: BridgeStatus? = nil, backup: BackupStatus? = nil,
        verification: DataVerificationStatus? = nil, delay: ApplyDelayStatus? = nil
    ) {
        self.node = node
        self.cluster = cluster
        self.raft = raft
        self.log = log
        self.database = database
        self.lag = lag
        self.version = version
        warnings = problems.map(\.sentence)
        self.problems = problems
        self.events = events
        self.orphans = orphans
        self.links = links
        self.catchUp = catchUp
        self.tls = tls
        self.bridge = bridge
        self.backup = backup
        self.verification = verification
        self.delay = delay
    }
}

extension NodeStatus {
    public struct Node: Sendable, Hashable, Codable {
        public var id: String
        public var number: NodeNumber
        public var site: String
        public var role: Role

        public init(id: String, number: NodeNumber, site: String, role: Role) {
            self.id = id
            self.number = number
            self.site = site
            self.role = role
        }
    }

    public struct Cluster: Sendable, Hashable, Codable {
        public var name: String
        public var id: String

        public init(name: String, id: String) {
            self.name = name
            self.id = id
        }
    }

    public struct Raft: Sendable, Hashable, Codable {
        /// The node's Raft state, such as `leader`, `follower`, `candidate` or `learner`.
        public var state: String
        public var term: Term
        /// The leader's `node.id`.
        @ExplicitJSONNull public var leaderID: String?
        /// `host:port` of the leader's HTTP API.
        @ExplicitJSONNull public var leaderAPI: String?

        enum CodingKeys: String, CodingKey {
            case state, term
            case leaderID = "leader_id"
            case leaderAPI = "leader_api"
        }

        public init(state: String, term: Term, leaderID: String?, leaderAPI: String?) {
            self.state = state
            self.term = term
            self.leaderID = leaderID
            self.leaderAPI = leaderAPI
        }
    }

    public struct Log: Sendable, Hashable, Codable {
        public var first: LSN
        public var last: LSN
        public var durable: LSN
        public var committed: LSN
        public var applied: LSN

        enum CodingKeys: String, CodingKey {
            case first = "first_lsn"
            case last = "last_lsn"
            case durable = "durable_lsn"
            case committed = "committed_lsn"
            case applied = "applied_lsn"
        }

        public init(first: LSN, last: LSN, durable: LSN, committed: LSN, applied: LSN) {
            self.first = first
            self.last = last
            self.durable = durable
            self.committed = committed
            self.applied = applied
        }
    }

    public struct Database: Sendable, Hashable, Codable {
        /// How the agent controls the database: `managed`, `attached`, `galera` or `none`.
        public var mode: String
        /// The state of the database role: `replica`, `promoting`, `primary`, …
        public var state: String
        /// The database's Unix socket path or `host:port`.
        @ExplicitJSONNull public var endpoint: String?
        /// The database's GTID position in MariaDB's notation; empty if nothing was ever written.
        @ExplicitJSONNull public var gtid: String?
        public var writable: Bool
        /// `log` while the server relies on the replicated log, and `full` while it syncs each commit. Nil on a bridge
        /// and on a witness.
        public var durability: String?

        public init(
            mode: String, state: String, endpoint: String?, gtid: String?, writable: Bool, durability: String? = nil
        ) {
            self.durability = durability
            self.mode = mode
            self.state = state
            self.endpoint = endpoint
            self.gtid = gtid
            self.writable = writable
        }
    }

    public struct Lag: Sendable, Hashable, Codable {
        /// Committed entries that the database has not applied.
        public var entries: UInt64
        /// The age of the oldest unapplied entry; nil if unknown.
        @ExplicitJSONNull public var seconds: Double?

        public init(entries: UInt64, seconds: Double?) {
            self.entries = entries
            self.seconds = seconds
        }
    }
}

extension NodeStatus {
    /// The TLS status of the links between members.
    public struct TLS: Sendable, Hashable, Codable {
        public var enabled: Bool
        /// The name in this node's certificate.
        @ExplicitJSONNull public var certificate: String?
        /// When this node's certificate expires (RFC 3339, UTC).
        @ExplicitJSONNull public var notAfter: String?
        /// Whole days until this node's certificate expires; negative once it has.
        @ExplicitJSONNull public var daysLeft: Int?
        /// When the last CA certificate that this node trusts expires.
        @ExplicitJSONNull public var caNotAfter: String?

        enum CodingKeys: String, CodingKey {
            case enabled, certificate
            case notAfter = "not_after"
            case daysLeft = "days_left"
            case caNotAfter = "ca_not_after"
        }

        public static let off = TLS(enabled: false)

        public init(
            enabled: Bool, certificate: String? = nil, notAfter: String? = nil, daysLeft: Int? = nil,
            caNotAfter: String? = nil
        ) {
            self.enabled = enabled
            self.certificate = certificate
            self.notAfter = notAfter
            self.daysLeft = daysLeft
            self.caNotAfter = caNotAfter
        }
    }
}
