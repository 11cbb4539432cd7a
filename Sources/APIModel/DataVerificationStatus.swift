import Foundation

/// The optional body of `POST /cluster/verify`.
public struct DataVerificationRequest: Sendable, Hashable, Codable {
    /// The table to verify, as `schema.table`. If omitted, all tables are verified.
    public var table: String?
    /// Whether members that differ are repaired: by a copy in a cluster, and table by table on a bridge.
    public var repair: Bool?
    /// Whether a bridge compares the rows of every Galera node. A cluster always compares all members.
    public var allNodes: Bool?

    enum CodingKeys: String, CodingKey {
        case table, repair
        case allNodes = "all_nodes"
    }

    public init(table: String? = nil, repair: Bool? = nil, allNodes: Bool? = nil) {
        self.table = table
        self.allNodes = allNodes
        self.repair = repair
    }
}

/// The progress and findings of a verification, which compares all members' data.
public struct DataVerificationStatus: Sendable, Hashable, Codable {
    /// Rows of one table that differ between a member and the leader.
    public struct RowDifference: Sendable, Hashable, Codable {
        public var node: String
        /// The Galera node that differs, if it is not the one that the member uses.
        public var endpoint: String?
        public var table: String
        /// The primary keys of a sample of the differing rows. Empty for a table without one, and for callers who may
        /// not read rows.
        public var keys: [String]

        /// The member, or its Galera node, for messages.
        public var place: String { endpoint.map { "the node \($0) of \(node)" } ?? node }

        public init(node: String, endpoint: String? = nil, table: String, keys: [String]) {
            self.endpoint = endpoint
            self.node = node
            self.table = table
            self.keys = keys
        }
    }

    /// An account, privilege or schema object (such as a routine or column) that differs from the leader's.
    public struct SchemaDifference: Sendable, Hashable, Codable {
        public var node: String
        /// What differs, such as `account app@%: rights on shop.*`.
        public var name: String
        /// The leader's definition, possibly shortened; nil if it lacks the object, and empty for passwords.
        @ExplicitJSONNull public var leader: String?
        @ExplicitJSONNull public var member: String?
        public var text: String

        public init(node: String, name: String, leader: String?, member: String?, text: String) {
            self.node = node
            self.name = name
            self.leader = leader
            self.member = member
            self.text = text
        }
    }

    /// Differs for each verification. Nil from earlier releases.
    public var id: String?
    /// The table being compared; nil if no verification is running.
    @ExplicitJSONNull public var table: String?
    /// When the last comparison ended; RFC 3339, UTC.
    @ExplicitJSONNull public var finishedAt: String?
    /// When a verification of all tables last finished.
    @ExplicitJSONNull public var completeAt: String?
    /// When differences were last found; nil once all tables were compared without any.
    @ExplicitJSONNull public var differedAt: String?
    public var tables: Int
    /// Tables that cannot be compared, with the reason, and members that did not take part.
    public var skipped: [String]
    public var differences: [RowDifference]
    /// The differences in accounts and schema objects. Earlier releases compare only rows and omit this.
    @ExplicitJSONNull public var definitions: [SchemaDifference]?
    /// Why the last verification was aborted.
    @ExplicitJSONNull public var failure: String?
    /// The differences that a bridge has repaired, and removed from ``differences``.
    public var repaired: [RowDifference]?
    /// The Galera nodes whose definitions were compared, but not their rows.
    public var nodesLeft: [String]?
    /// On a bridge, an estimate of the time that the rest of the rows will take on the nodes that are being compared.
    public var secondsLeft: Int?

    enum CodingKeys: String, CodingKey {
        case id, table, tables, skipped, differences, definitions, failure, repaired
        case nodesLeft = "nodes_left"
        case secondsLeft = "seconds_left"
        case finishedAt = "finished_at"
        case completeAt = "complete_at"
        case differedAt = "differed_at"
    }

    public init(
        table: String? = nil, finishedAt: String? = nil, completeAt: String? = nil, differedAt: String? = nil,
        tables: Int = 0, skipped: [String] = [], differences: [RowDifference] = [],
        definitions: [SchemaDifference]? = nil, failure: String? = nil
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

    /// Removes the keys of the differing rows, which are row values.
    public mutating func hideRowValues() {
        for index in differences.indices { differences[index].keys = [] }
        for index in (repaired ?? []).indices { repaired?[index].keys = [] }
    }

    /// - Parameter isComplete: All tables were compared.
    public mutating func finish(at date: Date, isComplete: Bool) {
        // Clients detect completion by a change of this timestamp, and a small table takes under a second.
        finishedAt = date.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
        let time = date.formatted(.iso8601)
        if isComplete { completeAt = time }
        if differs { differedAt = time } else if isComplete { differedAt = nil }
    }
}
