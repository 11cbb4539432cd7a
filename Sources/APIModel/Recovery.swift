import ClusterCore

/// The body of `POST /cluster/recover`; all of it may be missing.
public struct RecoveryRequest: Sendable, Hashable, Codable {
    /// Every voter that does not answer, by `node.id`: whoever asks says that these hosts are lost.
    public var lost: [String]?
    /// Instead: the site that is left. Whoever asks says that all hosts elsewhere that do not answer are lost.
    public var site: String?
    /// Only tell what would happen.
    public var dryRun: Bool?

    enum CodingKeys: String, CodingKey {
        case lost, site
        case dryRun = "dry_run"
    }

    public init(lost: [String]? = nil, site: String? = nil, dryRun: Bool? = nil) {
        self.lost = lost
        self.site = site
        self.dryRun = dryRun
    }
}

/// What it means to go on without a majority, from this node's data.
public struct RecoveryPlan: Sendable, Hashable, Codable {
    public struct Absent: Sendable, Hashable, Codable {
        public var id: String
        public var role: Role
        /// How far its log reached when it was last heard of; nil when this agent never heard of it.
        @OrNull public var lastLSN: LSN?
        @OrNull public var silentForSeconds: Double?

        enum CodingKeys: String, CodingKey {
            case id, role
            case lastLSN = "last_lsn"
            case silentForSeconds = "silent_for_seconds"
        }

        public init(id: String, role: Role, lastLSN: LSN?, silentForSeconds: Double?) {
            self.id = id
            self.role = role
            self.lastLSN = lastLSN
            self.silentForSeconds = silentForSeconds
        }
    }

    /// The node whose data would be the cluster's.
    public var node: String
    public var lastLSN: LSN
    /// The last transaction that it has.
    public var gtid: String
    /// When the leader wrote the last entry; RFC 3339, UTC.
    @OrNull public var lastWrittenAt: String?
    public var absent: [Absent]
    /// Members that answer; they go on as members.
    public var present: [String]

    enum CodingKeys: String, CodingKey {
        case node, gtid, absent, present
        case lastLSN = "last_lsn"
        case lastWrittenAt = "last_written_at"
    }

    public init(
        node: String, lastLSN: LSN, gtid: String, lastWrittenAt: String?, absent: [Absent], present: [String]
    ) {
        self.node = node
        self.lastLSN = lastLSN
        self.gtid = gtid
        self.lastWrittenAt = lastWrittenAt
        self.absent = absent
        self.present = present
    }
}
