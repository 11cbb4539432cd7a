/// What one member counts of the data that flows. The members tell each other, so each can show all of it.
public struct MemberTraffic: Sendable, Hashable, Codable {
    /// The way from this member to another one.
    public struct Link: Sendable, Hashable, Codable {
        /// The other member's `node.id`.
        public var to: String
        public var isUp: Bool
        public var roundTripMS: Double?
        /// On the line, since the agent started.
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

    /// Transactions that entered the log here, since the agent started. A follower has none.
    public var commits: UInt64
    /// How long they waited for a majority, all together. In a bridge, they do not wait.
    public var commitSeconds: Double
    /// The age of the oldest transaction that its database has not applied; nil when unknown.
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
