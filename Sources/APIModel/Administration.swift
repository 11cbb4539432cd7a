import ClusterCore

/// The optional body of `POST /cluster/members/{id}/rebuild`.
public struct MemberRebuildRequest: Sendable, Hashable, Codable {
    /// The `node.id` of the donor. If omitted, the agent chooses one.
    public var from: String?
    /// The bandwidth limit for the copy, in megabytes per second on the wire.
    public var rateMB: Double?

    enum CodingKeys: String, CodingKey {
        case from
        case rateMB = "rate_mb"
    }

    public init(from: String? = nil, rateMB: Double? = nil) {
        self.from = from
        self.rateMB = rateMB
    }
}

/// The body of `POST /cluster/members/{id}/role`.
public struct MemberRoleChangeRequest: Sendable, Hashable, Codable {
    public var role: Role

    public init(role: Role) { self.role = role }
}

public struct CertificateRenewalOptions: Sendable, Hashable, Codable {
    /// If true, the private key is replaced too, and the members reject all older certificates of this node.
    public var stolen: Bool?

    public init(stolen: Bool? = nil) { self.stolen = stolen }
}

public struct CertificateRenewalResult: Sendable, Hashable, Codable {
    public var notAfter: String

    public init(notAfter: String) { self.notAfter = notAfter }

    private enum CodingKeys: String, CodingKey { case notAfter = "not_after" }
}

public struct AutoRepairPauseRequest: Sendable, Hashable, Codable {
    /// How long to suspend automatic repairs; 0 resumes them.
    public var seconds: Int

    public init(seconds: Int) { self.seconds = seconds }
}

public struct AutoRepairPauseResult: Sendable, Hashable, Codable {
    /// When automatic repairs resume (RFC 3339, UTC); nil if they are not paused.
    @ExplicitJSONNull public var pausedUntil: String?

    enum CodingKeys: String, CodingKey { case pausedUntil = "paused_until" }

    public init(pausedUntil: String?) { self.pausedUntil = pausedUntil }
}

/// The optional body of `POST /bridge/retry`.
public struct BridgeRetryRequest: Sendable, Hashable, Codable {
    /// Accepts this site's transactions that are missing from the log. They stay and are never replicated.
    public var acceptOrphans: Bool?

    enum CodingKeys: String, CodingKey {
        case acceptOrphans = "accept_orphans"
    }

    public init(acceptOrphans: Bool? = nil) { self.acceptOrphans = acceptOrphans }
}

/// The response of `POST /bridge/retry`.
public struct BridgeRetryResult: Sendable, Hashable, Codable {
    /// The bridge site's state before the retry.
    public var before: String

    public init(before: String) { self.before = before }
}

/// The body of `POST /cluster/members`.
public struct AddMemberRequest: Sendable, Hashable, Codable {
    public var id: String
    /// The `host:port` of the new member's peer listener.
    public var address: String
    /// The `host:port` of the new member's HTTP API.
    public var api: String?
    /// Defaults to `voter`. A new voter starts as a learner and votes once it has caught up.
    public var role: Role?
    public var site: String?
    /// The new member's node number. Defaults to the lowest free one.
    public var number: NodeNumber?
}

public struct MembershipChangeResult: Sendable, Hashable, Codable {
    /// The member after the change, or before it if it was removed.
    public var member: Member
    public var lsn: LSN

    public init(member: Member, lsn: LSN) {
        self.member = member
        self.lsn = lsn
    }
}

/// The optional body of `POST /cluster/switchover`.
public struct SwitchoverRequest: Sendable, Hashable, Codable {
    /// The `node.id` of the next leader.
    public var to: String?
    /// The site to make primary, as an alternative to `to`. Its hosts become voters, and the other sites stand by.
    public var site: String?
    /// Switches over even if transactions may be lost. Only a bridge without a quorum needs this.
    public var force: Bool?
    /// Only checks whether the switchover is possible.
    public var dryRun: Bool?
    /// Promotes a bridge's site although its rows are known to differ from the primary site's.
    public var acceptDifferences: Bool?
    /// With `force`: moves the `AUTO_INCREMENT` counters and sequences of busy tables ahead before the first write. It
    /// takes effect only if the request is sent to the agent of the site that takes over.
    public var raiseCounters: Bool?
    /// The `node.id` of the member that has forwarded the request. It is not part of the body.
    public var origin: String?

    enum CodingKeys: String, CodingKey {
        case to, site, force
        case raiseCounters = "raise_counters"
        case acceptDifferences = "accept_differences"
        case dryRun = "dry_run"
    }

    public init(to: String? = nil, site: String? = nil, force: Bool? = nil, dryRun: Bool? = nil) {
        self.to = to
        self.site = site
        self.force = force
        self.dryRun = dryRun
    }
}

public struct SwitchoverResult: Sendable, Hashable, Codable {
    public var leaderID: String
    public var term: Term
    /// How long writes were unavailable during the switchover.
    @ExplicitJSONNull public var pauseMS: UInt64?
    /// In a dry run, describes the writes that would be lost; omitted if there are none.
    public var risk: String?

    enum CodingKeys: String, CodingKey {
        case term, risk
        case leaderID = "leader_id"
        case pauseMS = "pause_ms"
    }

    public init(leaderID: String, term: Term, pauseMS: UInt64? = nil, risk: String? = nil) {
        self.risk = risk
        self.leaderID = leaderID
        self.term = term
        self.pauseMS = pauseMS
    }
}

public enum AdministrationError: Error, Sendable, Hashable {
    /// The request must be forwarded to the leader. The target is nil if there is no leader or its API is unknown.
    case notLeader(LeaderAPITarget?)
    /// The request is invalid (HTTP 400).
    case invalid(reason: String)
    /// The named member or resource does not exist (HTTP 404).
    case notFound(reason: String)
    /// The operation is unsafe or could not finish in the cluster's current state (HTTP 409).
    case refused(reason: String)
    /// The operation is temporarily impossible and may be retried (HTTP 503).
    case unavailable(reason: String, retryAfterSeconds: Int)
    /// The operation started but did not finish in time, so its outcome is unknown (HTTP 504).
    case timedOut(reason: String)

    public var reason: String {
        switch self {
        case .notLeader: "another member leads"
        case .invalid(let reason), .notFound(let reason), .refused(let reason), .unavailable(let reason, _),
            .timedOut(let reason):
            reason
        }
    }
}

/// The address and credentials for forwarding a request to the leader's API.
public struct LeaderAPITarget: Sendable, Hashable {
    /// The leader's API as `http://host:port`, without a trailing slash.
    public var baseURL: String
    /// The shared cluster secret, which authenticates a forwarded request to the leader.
    public var secret: String
    /// The leader's node number.
    public var member: UInt16?

    public init(baseURL: String, secret: String, member: UInt16? = nil) {
        self.baseURL = baseURL
        self.secret = secret
        self.member = member
    }
}

/// Keeps the cluster secret out of logs and debug output.
extension LeaderAPITarget: CustomStringConvertible, CustomReflectable {
    public var description: String { baseURL }
    public var customMirror: Mirror { Mirror(self, children: ["baseURL": baseURL]) }
}

/// The optional body of `POST /cluster/recover`.
public struct QuorumRecoveryRequest: Sendable, Hashable, Codable {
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
public struct QuorumRecoveryPlan: Sendable, Hashable, Codable {
    public struct AbsentMember: Sendable, Hashable, Codable {
        public var id: String
        public var role: Role
        /// The last LSN that the member reported; nil if this agent never had contact with it.
        @ExplicitJSONNull public var lastLSN: LSN?
        @ExplicitJSONNull public var silentForSeconds: Double?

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
    @ExplicitJSONNull public var lastWrittenAt: String?
    public var absent: [AbsentMember]
    /// The reachable members, which stay in the cluster.
    public var present: [String]

    enum CodingKeys: String, CodingKey {
        case node, gtid, absent, present
        case lastLSN = "last_lsn"
        case lastWrittenAt = "last_written_at"
    }

    public init(
        node: String, lastLSN: LSN, gtid: String, lastWrittenAt: String?, absent: [AbsentMember], present: [String]
    ) {
        self.node = node
        self.lastLSN = lastLSN
        self.gtid = gtid
        self.lastWrittenAt = lastWrittenAt
        self.absent = absent
        self.present = present
    }
}

/// The optional body of `POST /orphans/{name}/apply` and `/orphans/{name}/discard`.
public struct DryRunRequest: Sendable, Hashable, Codable {
    /// Only reports what would happen.
    public var dryRun: Bool?

    enum CodingKeys: String, CodingKey { case dryRun = "dry_run" }

    public init(dryRun: Bool? = nil) { self.dryRun = dryRun }
}

/// The body of `POST /bridge/nodes`.
public struct NodeServiceRequest: Sendable, Hashable, Codable {
    /// A Galera node's `host:port` or `wsrep_node_name`.
    public var node: String
    public var inService: Bool

    enum CodingKeys: String, CodingKey {
        case node
        case inService = "in_service"
    }

    public init(node: String, inService: Bool) { (self.node, self.inService) = (node, inService) }
}
