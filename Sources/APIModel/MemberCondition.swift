/// Why a member's database is not active, and what is being done about it.
public struct MemberCondition: Sendable, Hashable, Codable {
    /// When the condition began (RFC 3339, UTC).
    public var since: String
    /// What is wrong with the member, in one sentence.
    public var reason: String
    /// What the agent is doing to fix the problem.
    @OrNull public var action: String?
    /// What an operator can do to fix the problem.
    @OrNull public var advice: String?
    /// True if the database works but has reached its connection limit; otherwise omitted.
    public var full: Bool?
    /// True if the member's log disk hangs or fails, so that it acknowledges no writes; otherwise omitted.
    public var logStalled: Bool?

    enum CodingKeys: String, CodingKey {
        case since, reason, action, advice, full
        case logStalled = "log_stalled"
    }

    /// The prefix of `reason` during a normal database start.
    public static let starting = "the database is starting"

    public init(
        since: String, reason: String, action: String?, advice: String?, full: Bool? = nil, logStalled: Bool? = nil
    ) {
        self.full = full
        self.logStalled = logStalled
        self.since = since
        self.reason = reason
        self.action = action
        self.advice = advice
    }

    /// The reason, the agent's action and the advice, joined into one line.
    public var sentence: String {
        let parts = [reason, action.map { "the agent is \($0)" }, advice.map { "you can \($0)" }]
        return parts.compactMap { $0 }.joined(separator: "; ")
    }
}

/// The progress of a rebuild, which replaces a member's database with a copy of another member's.
public struct RebuildRecord: Sendable, Hashable, Codable {
    /// The rebuild's phase: `asking`, `copying`, `preparing` or `failed`.
    public var phase: String
    /// The `node.id` of the member whose database is copied.
    public var donor: String
    public var bytesCopied: UInt64
    public var bytesTotal: UInt64
    public var bytesPerSecond: UInt64
    @OrNull public var secondsLeft: Double?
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
