/// Why a member's database is not active, and what is being done about it.
public struct MemberCondition: Sendable, Hashable, Codable {
    /// RFC 3339, UTC.
    public var since: String
    /// What is wrong, in one sentence.
    public var reason: String
    /// What the agent is doing.
    @OrNull public var action: String?
    /// What a person can do.
    @OrNull public var advice: String?
    /// The database works, and has no room for more clients; missing otherwise.
    public var full: Bool?
    /// The disk of its log hangs or fails, so it confirms no writes; missing otherwise.
    public var logStalled: Bool?

    enum CodingKeys: String, CodingKey {
        case since, reason, action, advice, full
        case logStalled = "log_stalled"
    }

    /// The reason of an ordinary start begins with this.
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

    /// All of it in one line.
    public var sentence: String {
        let parts = [reason, action.map { "the agent is \($0)" }, advice.map { "you can \($0)" }]
        return parts.compactMap { $0 }.joined(separator: "; ")
    }
}

/// How far the copy has come that replaces a member's database.
public struct RebuildRecord: Sendable, Hashable, Codable {
    /// `asking`, `copying`, `preparing`, `failed`
    public var phase: String
    /// The `node.id` of the member that is copied.
    public var donor: String
    public var bytesCopied: UInt64
    public var bytesTotal: UInt64
    public var bytesPerSecond: UInt64
    @OrNull public var secondsLeft: Double?
    /// Why the last attempt failed; missing otherwise.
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
