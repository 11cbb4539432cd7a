import ClusterCore

/// The optional body of `POST /cluster/recover`.
public struct RecoveryRequest: Sendable, Hashable, Codable {
    /// The `node.id` of every unreachable voter. The caller declares these hosts lost.
    public var lost: [String]?
    /// The surviving site, as an alternative to `lost`. The caller declares all unreachable hosts elsewhere lost.
    public var site: String?
    /// Only reports what the recovery would do.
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

/// The consequences of recovering from quorum loss with this node's data.
public struct RecoveryPlan: Sendable, Hashable, Codable {
    public struct Absent: Sendable, Hashable, Codable {
        public var id: String
        public var role: Role
        /// The last LSN that the member reported; nil if this agent never had contact with it.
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

    /// The node whose data the recovered cluster would continue with.
    public var node: String
    public var lastLSN: LSN
    /// The GTID of the last transaction on the recovering node.
    public var gtid: String
    /// When the leader wrote the last entry; RFC 3339, UTC.
    @OrNull public var lastWrittenAt: String?
    public var absent: [Absent]
    /// The reachable members, which stay in the cluster.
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
