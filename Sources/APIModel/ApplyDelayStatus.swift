import ClusterCore

/// The state of a delayed member, which stores the log at once and applies it later. The response of `GET /delay`.
public struct ApplyDelayStatus: Sendable, Hashable, Codable {
    public enum State: String, Sendable, Hashable, Codable, CaseIterable {
        /// The member applies each transaction when the delay has passed.
        case scheduled
        /// The member applies nothing after ``ApplyDelayStatus/releasedLSN``.
        case held
        /// An administrator has made the member an ordinary one, so that it can be promoted.
        case suspended
        /// The delay has no effect, because the member votes or is the primary.
        case inactive

        /// Whether the member's database is kept behind the log.
        public var isInForce: Bool { self == .scheduled || self == .held }
    }

    /// A transaction in the log.
    public struct Transaction: Sendable, Hashable, Codable {
        public var gtid: String
        /// When the primary committed it (RFC 3339, UTC).
        public var time: String?

        public init(gtid: String, time: String?) { (self.gtid, self.time) = (gtid, time) }
    }

    public var state: State
    /// The member's `replication.delay_seconds`.
    public var delaySeconds: Int
    /// When the member was held or suspended (RFC 3339, UTC).
    public var since: String?
    public var appliedLSN: LSN
    /// The last entry that the database may apply at the moment.
    public var releasedLSN: LSN
    /// The last committed entry on the member's disk.
    public var storedLSN: LSN
    /// The age of the oldest stored transaction that the database lacks; omitted if there is none.
    public var behindSeconds: Double?
    /// The first transaction that is not released. Only the `/delay` routes report it, if there is one.
    public var next: Transaction?
    /// The `host:port` of the server to read the delayed data from. Only the `/delay` routes report it.
    public var endpoint: String?

    enum CodingKeys: String, CodingKey {
        case state, since, next, endpoint
        case delaySeconds = "delay_s"
        case appliedLSN = "applied_lsn"
        case releasedLSN = "released_lsn"
        case storedLSN = "stored_lsn"
        case behindSeconds = "behind_s"
    }

    public init(state: State, delaySeconds: Int, appliedLSN: LSN, releasedLSN: LSN, storedLSN: LSN) {
        (self.state, self.delaySeconds) = (state, delaySeconds)
        (self.appliedLSN, self.releasedLSN, self.storedLSN) = (appliedLSN, releasedLSN, storedLSN)
    }

    /// The state in a few words, such as `held since 2027-01-04T14:05:00Z`.
    public var summary: String {
        switch state {
        case .scheduled: "applies each transaction after \(Duration.seconds(delaySeconds).inWords)"
        case .held, .suspended: state.rawValue + (since.map { " since \($0)" } ?? "")
        case .inactive: "inactive, because this member votes or is the primary"
        }
    }
}

/// The body of `POST /delay/forward`. Exactly one field must be given.
public struct DelayForwardRequest: Sendable, Hashable, Codable {
    /// The first transaction that must not be applied.
    public var beforeGTID: String?
    /// Transactions that were committed at this time (RFC 3339) or later must not be applied.
    public var beforeTime: String?

    enum CodingKeys: String, CodingKey {
        case beforeGTID = "before_gtid"
        case beforeTime = "before_time"
    }

    public init(beforeGTID: String? = nil, beforeTime: String? = nil) {
        (self.beforeGTID, self.beforeTime) = (beforeGTID, beforeTime)
    }
}
