import ClusterCore

/// The body of `POST /cluster/members/{id}/rebuild`; all of it may be missing.
public struct RebuildRequest: Sendable, Hashable, Codable {
    /// The `node.id` of the member to copy; the agent chooses one when it is missing.
    public var from: String?
    /// At most so many megabytes a second on the line.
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

/// The body of `POST /cluster/pause`.
public struct RoleChangeRequest: Sendable, Hashable, Codable {
    public var role: Role

    public init(role: Role) { self.role = role }
}

public struct CertificateRenewalRequest: Sendable, Hashable, Codable {
    /// The key is replaced, too, and the members refuse all older certificates of this node.
    public var stolen: Bool?

    public init(stolen: Bool? = nil) { self.stolen = stolen }
}

public struct RenewedCertificate: Sendable, Hashable, Codable {
    public var notAfter: String

    public init(notAfter: String) { self.notAfter = notAfter }

    private enum CodingKeys: String, CodingKey { case notAfter = "not_after" }
}

public struct PauseRequest: Sendable, Hashable, Codable {
    /// 0 ends a pause.
    public var seconds: Int

    public init(seconds: Int) { self.seconds = seconds }
}

public struct PauseResult: Sendable, Hashable, Codable {
    /// RFC 3339, UTC; nil when there is no pause.
    @OrNull public var pausedUntil: String?

    enum CodingKeys: String, CodingKey { case pausedUntil = "paused_until" }

    public init(pausedUntil: String?) { self.pausedUntil = pausedUntil }
}

/// The body of `POST /bridge/retry`; all of it may be missing.
public struct BridgeRetryRequest: Sendable, Hashable, Codable {
    /// What this cluster has and the log has not is dealt with: it stays where it is and is never shipped.
    public var acceptOrphans: Bool?

    enum CodingKeys: String, CodingKey {
        case acceptOrphans = "accept_orphans"
    }

    public init(acceptOrphans: Bool? = nil) { self.acceptOrphans = acceptOrphans }
}

public struct BridgeRetry: Sendable, Hashable, Codable {
    /// The site's state before.
    public var before: String

    public init(before: String) { self.before = before }
}

/// The body of `POST /cluster/members`.
public struct MemberAddition: Sendable, Hashable, Codable {
    public var id: String
    /// `host:port` of its peer listener.
    public var address: String
    /// `host:port` of its HTTP API.
    public var api: String?
    /// `voter` when missing; it learns first and votes once it has caught up.
    public var role: Role?
    public var site: String?
    /// The lowest free one when missing.
    public var number: NodeNumber?

    public init(
        id: String, address: String, api: String? = nil, role: Role? = nil, site: String? = nil,
        number: NodeNumber? = nil
    ) {
        self.id = id
        self.address = address
        self.api = api
        self.role = role
        self.site = site
        self.number = number
    }
}

public struct MembershipChange: Sendable, Hashable, Codable {
    /// The member as it now is, or was.
    public var member: Member
    /// Where the change stands in the log.
    public var lsn: LSN

    public init(member: Member, lsn: LSN) {
        self.member = member
        self.lsn = lsn
    }
}

/// The body of `POST /cluster/switchover`; all of it may be missing.
public struct SwitchoverRequest: Sendable, Hashable, Codable {
    /// The `node.id` of the next leader.
    public var to: String?
    /// Instead: the site that is to be primary from now on. All its hosts vote, and those elsewhere stand by.
    public var site: String?
    /// Even if transactions may be lost: only a bridge without a majority asks for it.
    public var force: Bool?
    /// Only say whether it could be done.
    public var dryRun: Bool?

    enum CodingKeys: String, CodingKey {
        case to, site, force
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
    /// How long no leader took writes.
    @OrNull public var pauseMS: UInt64?
    /// Of a trial: which writes would be lost; missing when none would.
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
    /// Ask the leader; nil when there is none, or its API is not known.
    case notLeader(ForwardTarget?)
    /// The request makes no sense: 400.
    case invalid(reason: String)
    /// No such member: 404.
    case notFound(reason: String)
    /// It could not be finished, or must not be done, as things stand: 409.
    case refused(reason: String)
    /// Later perhaps: 503.
    case unavailable(reason: String, retryAfterSeconds: Int)
    /// Begun and not finished in time; the outcome is unknown: 504.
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

/// The leader's API.
public struct ForwardTarget: Sendable, Hashable {
    /// `http://host:port`, without a slash at the end.
    public var baseURL: String
    /// What the members share, by which the leader knows a member's request.
    public var secret: String
    /// The leader's number.
    public var member: UInt16?

    public init(baseURL: String, secret: String, member: UInt16? = nil) {
        self.baseURL = baseURL
        self.secret = secret
        self.member = member
    }
}

/// Never shows the secret.
extension ForwardTarget: CustomStringConvertible, CustomReflectable {
    public var description: String { baseURL }
    public var customMirror: Mirror { Mirror(self, children: ["baseURL": baseURL]) }
}
