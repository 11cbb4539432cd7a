/// The status of this node's replication link to another member: an entry of `links` in `GET /status`.
public struct MemberLinkStatus: Sendable, Hashable, Codable {
    public enum State: String, Sendable, Hashable, Codable, CaseIterable {
        /// The link is connected and can send.
        case up
        /// The link is disconnected, and reconnection is being attempted.
        case down
        /// The flow control credit is exhausted, because the member's disk is slower than the link.
        case waiting
        /// The member temporarily accepts no entries, for the reason given in `obstacle`.
        case paused
        /// The log entries that the member needs next have been purged.
        case needsProvision = "needs_provision"
    }

    /// The member's `node.id`.
    public var peer: String
    public var state: State
    @ExplicitJSONNull public var rttMS: Double?
    /// The link's compression: `zstd`, or `none` if batches are sent as they are stored in the log.
    public var compression = "none"
    /// The zstd compression level.
    @ExplicitJSONNull public var level: Int?
    /// The kernel's name of the TCP congestion control algorithm on the bulk connections.
    @ExplicitJSONNull public var congestion: String?
    /// Why the configured TCP congestion control algorithm could not be set.
    @ExplicitJSONNull public var congestionRefused: String?
    public var streams = 0
    /// The total bytes sent to the member, before (`bytesRaw`) and after (`bytesWire`) the link's compression.
    public var bytesRaw: UInt64 = 0
    public var bytesWire: UInt64 = 0
    /// The log bytes that were sent to the member more than once, counted at their stored size.
    public var bytesResent: UInt64 = 0
    /// The flow control credit: the bytes that this node may send before the member grants more.
    public var creditBytes: UInt64 = 0
    public var queuedBytes: UInt64 = 0
    @ExplicitJSONNull public var obstacle: String?
    @ExplicitJSONNull public var lastFailure: String?
    /// The member's catch-up progress; nil unless it is far behind.
    @ExplicitJSONNull public var catchUp: CatchUpProgress?
    /// True if the member opens all connections of the link, because it cannot be dialled; otherwise omitted.
    public var reversed: Bool?

    enum CodingKeys: String, CodingKey {
        case peer, state, compression, level, congestion, streams, obstacle, reversed
        case rttMS = "rtt_ms"
        case congestionRefused = "congestion_refused"
        case bytesRaw = "bytes_raw"
        case bytesWire = "bytes_wire"
        case bytesResent = "bytes_resent"
        case creditBytes = "credit_bytes"
        case queuedBytes = "queued_bytes"
        case lastFailure = "last_failure"
        case catchUp = "catch_up"
    }

    public init(peer: String, state: State) {
        self.peer = peer
        self.state = state
    }
}

/// The progress of a lagging member in receiving the log. Bytes are counted as stored on the leader's disk.
public struct CatchUpProgress: Sendable, Hashable, Codable {
    public var entriesLeft: UInt64
    public var bytesLeft: UInt64
    public var bytesPerSecond: UInt64
    /// The estimated time until the member has caught up; nil while the backlog is not shrinking.
    @ExplicitJSONNull public var etaSeconds: Double?
    /// The size of the backlog when the catch-up began.
    public var bytesAtBegin: UInt64

    enum CodingKeys: String, CodingKey {
        case entriesLeft = "entries_left"
        case bytesLeft = "bytes_left"
        case bytesPerSecond = "bytes_per_s"
        case etaSeconds = "eta_seconds"
        case bytesAtBegin = "bytes_at_begin"
    }

    public init(
        entriesLeft: UInt64, bytesLeft: UInt64, bytesPerSecond: UInt64, etaSeconds: Double?, bytesAtBegin: UInt64
    ) {
        self.entriesLeft = entriesLeft
        self.bytesLeft = bytesLeft
        self.bytesPerSecond = bytesPerSecond
        self.etaSeconds = etaSeconds
        self.bytesAtBegin = bytesAtBegin
    }

    /// The completed fraction of the catch-up, from 0 to 1.
    public var fractionDone: Double {
        bytesAtBegin == 0 ? 1 : 1 - min(1, Double(bytesLeft) / Double(bytesAtBegin))
    }
}

/// One member's commit and link counters. Members exchange them, so that each can show the whole cluster's traffic.
public struct MemberTrafficCounters: Sendable, Hashable, Codable {
    /// The counters of the link from this member to another.
    public struct Link: Sendable, Hashable, Codable {
        /// The other member's `node.id`.
        public var to: String
        public var isUp: Bool
        public var roundTripMS: Double?
        /// The bytes sent on the wire since the agent started.
        public var bytesSent: UInt64

        enum CodingKeys: String, CodingKey {
            case to
            case isUp = "up"
            case roundTripMS = "rtt_ms"
            case bytesSent = "bytes_sent"
        }

        public init(to: String, isUp: Bool, roundTripMS: Double?, bytesSent: UInt64) {
            self.to = to
            self.isUp = isUp
            self.roundTripMS = roundTripMS
            self.bytesSent = bytesSent
        }
    }

    /// The transactions that this member appended to the log as leader since its agent started.
    public var commits: UInt64
    /// The total time that commits waited for the quorum. On a bridge, commits do not wait.
    public var commitSeconds: Double
    /// The age of the oldest transaction that the member's database has not applied; nil if unknown.
    public var lagSeconds: Double?
    public var links: [Link]

    enum CodingKeys: String, CodingKey {
        case commits, links
        case commitSeconds = "commit_seconds"
        case lagSeconds = "lag_seconds"
    }

    public init(commits: UInt64, commitSeconds: Double, lagSeconds: Double?, links: [Link]) {
        self.commits = commits
        self.commitSeconds = commitSeconds
        self.lagSeconds = lagSeconds
        self.links = links
    }
}
