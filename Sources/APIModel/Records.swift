import ClusterCore

/// A cluster event and its cause, such as an election, a failover or a change of Galera node. `GET /events` lists them.
public struct ClusterEventRecord: Sendable, Hashable, Codable {
    /// When the event occurred (RFC 3339, UTC).
    public var time: String
    /// The event type, for filtering, such as `leader_elected`.
    public var kind: String
    /// A sentence that describes the event and its cause.
    public var message: String
    @ExplicitJSONNull public var term: Term?
    @ExplicitJSONNull public var lsn: LSN?

    public init(time: String, kind: String, message: String, term: Term? = nil, lsn: LSN? = nil) {
        self.time = time
        self.kind = kind
        self.message = message
        self.term = term
        self.lsn = lsn
    }
}

/// Transactions found in a database but missing from the committed log. They are exported, never dropped silently.
public struct OrphanExportRecord: Sendable, Hashable, Codable {
    /// The first and last GTID of the orphaned transactions, or the only one.
    public var gtids: String
    public var transactions: Int
    /// The path of the file that holds the transactions as readable SQL.
    public var sqlFile: String
    /// When the transactions were exported (RFC 3339, UTC).
    public var exportedAt: String

    enum CodingKeys: String, CodingKey {
        case gtids, transactions
        case sqlFile = "sql_file"
        case exportedAt = "exported_at"
    }

    public init(gtids: String, transactions: Int, sqlFile: String, exportedAt: String) {
        self.gtids = gtids
        self.transactions = transactions
        self.sqlFile = sqlFile
        self.exportedAt = exportedAt
    }
}

/// Whether this node fulfils its role: a leader serves writes, a follower replicates, a witness stores the log.
public enum NodeRoleHealth: Sendable, Hashable {
    case ok
    case failing(reason: String)
}

/// One Galera node as the bridge sees it, for `GET /health/galera`.
public struct GaleraNodeHealthSummary: Sendable, Hashable, Codable {
    /// The Galera node's `host:port`.
    public var endpoint: String
    public var healthy: Bool
    /// Whether the bridge currently replicates from or to this Galera node.
    public var inUse: Bool
    /// Why the Galera node is unhealthy.
    @ExplicitJSONNull public var reason: String?

    enum CodingKeys: String, CodingKey {
        case endpoint, healthy, reason
        case inUse = "in_use"
    }

    public init(endpoint: String, healthy: Bool, inUse: Bool, reason: String? = nil) {
        self.endpoint = endpoint
        self.healthy = healthy
        self.inUse = inUse
        self.reason = reason
    }
}
