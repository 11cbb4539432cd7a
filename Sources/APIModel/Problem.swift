/// Something that needs an operator's attention. Status, the console, the log and the API all render this value.
/// Programs decide by ``code``, and never by the texts.
public struct Problem: Sendable, Hashable, Codable {
    public var code: ProblemCode
    /// The cause.
    public var reason: String
    /// What the agent is doing about the problem. It continues "the agent is".
    public var action: String?
    /// What an operator can do about the problem. It continues "you can".
    public var advice: String?

    public init(_ code: ProblemCode, reason: String, action: String? = nil, advice: String? = nil) {
        self.code = code
        self.reason = reason
        self.action = action
        self.advice = advice
    }

    /// The problem of a member whose disk hangs or fails, or whose commits are stalled.
    public init(stall: String, leads: Bool) {
        self.init(
            .storageStalled, reason: stall,
            action: leads ? "handing leadership on as soon as another member can take it" : nil,
            advice: "check that host's storage and its kernel log (dmesg)")
    }

    /// The reason, the agent's action and the advice, joined into one line.
    public var sentence: String { joinedSentence(reason, action, advice) }
}

extension [Problem] {
    public mutating func add(_ code: ProblemCode, _ reasons: [String]) {
        self += reasons.map { Problem(code, reason: $0) }
    }

    /// Adds a problem unless `reason` is nil.
    public mutating func add(_ code: ProblemCode, _ reason: String?) {
        if let reason { append(Problem(code, reason: reason)) }
    }
}

/// The ``Problem`` that makes a member unhealthy, in the form that members of all releases exchange.
public struct MemberHealthProblem: Sendable, Hashable, Codable {
    /// Omitted by earlier releases.
    public var code: ProblemCode?
    /// When the condition began (RFC 3339, UTC).
    public var since: String
    public var reason: String
    @ExplicitJSONNull public var action: String?
    @ExplicitJSONNull public var advice: String?
    /// True if the database works but has reached its connection limit; otherwise omitted.
    public var full: Bool?
    /// True if the member's log disk hangs or fails, so that it acknowledges no writes; otherwise omitted.
    public var logStalled: Bool?

    enum CodingKeys: String, CodingKey {
        case code, since, reason, action, advice, full
        case logStalled = "log_stalled"
    }

    public init(_ problem: Problem, since: String, isLogStalled: Bool = false) {
        code = problem.code
        self.since = since
        reason = problem.reason
        full = problem.code == .tooManyConnections ? true : nil
        logStalled = isLogStalled ? true : nil
        action = problem.action
        advice = problem.advice
    }

    /// Whether the database is in a normal start. The text is that of the releases without codes.
    public var isStarting: Bool { code.map { $0 == .databaseStarting } ?? reason.hasPrefix("the database is starting") }

    public var sentence: String { joinedSentence(reason, action, advice) }
}

private func joinedSentence(_ reason: String, _ action: String?, _ advice: String?) -> String {
    let parts: [String?] = [reason, action.map { "the agent is \($0)" }, advice.map { "you can \($0)" }]
    return parts.compactMap(\.self).joined(separator: "; ")
}

extension [Problem] {
    /// The warning that status names as the cause while all members are healthy; nil if there is only standing advice.
    public var mostUrgentWarning: Problem? {
        let warnings: [Problem] = filter { ![.noLeader, .nodeSetting, .twoVoters].contains($0.code) }
        return warnings.first { $0.advice != nil || $0.code == .repairsPaused } ?? warnings.first
    }
}
