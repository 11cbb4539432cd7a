import Foundation

/// The body of `POST /cluster/verify`; all of it may be missing.
public struct VerificationRequest: Sendable, Hashable, Codable {
    /// `schema.table`; all tables when missing.
    public var table: String?
    /// Whether members that differ are rebuilt from a copy.
    public var repair: Bool?

    public init(table: String? = nil, repair: Bool? = nil) {
        self.table = table
        self.repair = repair
    }
}

/// What the comparison of all members has found.
public struct VerificationStatus: Sendable, Hashable, Codable {
    /// Rows of one table that a member has differently from the leader.
    public struct Difference: Sendable, Hashable, Codable {
        public var node: String
        public var table: String
        /// The primary keys of some of them.
        public var keys: [String]

        public init(node: String, table: String, keys: [String]) {
            self.node = node
            self.table = table
            self.keys = keys
        }
    }

    /// Something besides rows that a member has differently from the leader: an account, a right, a routine, a table's column and so on.
    public struct Definition: Sendable, Hashable, Codable {
        public var node: String
        /// What differs, such as `account app@%: rights on shop.*`.
        public var name: String
        /// What the leader has, or the beginning of it; nil where it is missing, and empty for passwords.
        @OrNull public var leader: String?
        @OrNull public var member: String?
        /// All of this in words.
        public var text: String

        public init(node: String, name: String, leader: String?, member: String?, text: String) {
            self.node = node
            self.name = name
            self.leader = leader
            self.member = member
            self.text = text
        }
    }

    /// The table that is being compared; nil when nothing is.
    @OrNull public var table: String?
    /// When the last comparison ended; RFC 3339, UTC.
    @OrNull public var finishedAt: String?
    /// When one of all tables last ended.
    @OrNull public var completeAt: String?
    /// When differences were last found; nil once all tables were compared without any.
    @OrNull public var differedAt: String?
    public var tables: Int
    /// Tables that cannot be compared, with the reason, and members that did not take part.
    public var skipped: [String]
    public var differences: [Difference]
    /// Missing in answers of earlier releases, which compare rows only.
    @OrNull public var definitions: [Definition]?
    /// Why the last comparison was given up.
    @OrNull public var failure: String?

    enum CodingKeys: String, CodingKey {
        case table, tables, skipped, differences, definitions, failure
        case finishedAt = "finished_at"
        case completeAt = "complete_at"
        case differedAt = "differed_at"
    }

    public init(
        table: String? = nil, finishedAt: String? = nil, completeAt: String? = nil, differedAt: String? = nil,
        tables: Int = 0, skipped: [String] = [], differences: [Difference] = [],
        definitions: [Definition]? = nil, failure: String? = nil
    ) {
        self.table = table
        self.finishedAt = finishedAt
        self.completeAt = completeAt
        self.differedAt = differedAt
        self.tables = tables
        self.skipped = skipped
        self.differences = differences
        self.definitions = definitions
        self.failure = failure
    }

    public var differs: Bool { !differences.isEmpty || definitions?.isEmpty == false }

    /// - Parameter isComplete: All tables were compared.
    public mutating func finish(at date: Date, isComplete: Bool) {
        // Who waits for a comparison tells it from the one before by this, and a small table takes no second.
        finishedAt = date.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
        let time = date.formatted(.iso8601)
        if isComplete { completeAt = time }
        if differs { differedAt = time } else if isComplete { differedAt = nil }
    }
}
