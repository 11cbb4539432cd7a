/// One member's commit and link counters. Members exchange them, so that each can show the whole cluster's traffic.
public struct MemberTraffic: Sendable, Hashable, Codable {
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
