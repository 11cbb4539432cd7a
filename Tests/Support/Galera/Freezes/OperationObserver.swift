import MariaDBClient

/// Tells from the primary site's nodes which step an operation has reached. Create it before the operation starts.
struct OperationObserver {
    private let sessions: [SQLSession]
    private let before: [[String: Int]]
    private var hasSeenRead: Bool = false

    init(_ cluster: GaleraCluster) throws {
        sessions = try cluster.nodes.map { try $0.administrator() }
        before = try sessions.map(Self.status)
    }

    mutating func hasReached(_ step: PlannedFreeze.Step) throws -> Bool {
        switch step {
        case .begun: return true
        case .snapshot: return try increase(of: "Com_begin") > 0
        case .readingMyISAM: return try isReading(TimedApplication.myISAMTable)
        case .readingInnoDB: return try isReading(TimedApplication.innoDBTable)
        case .read:
            if try isReading(TimedApplication.innoDBTable) {
                hasSeenRead = true
                return false
            }
            return hasSeenRead
        case .requested: return try increase(of: "wsrep_cluster_conf_id") > 0
        case .stageStart: return try increase(of: "Com_backup") >= 1
        case .stageFlush: return try increase(of: "Com_backup") >= 2
        case .stageBlockDDL: return try increase(of: "Com_backup") >= 3
        case .stageEnd: return try increase(of: "Com_backup") >= 5
        }
    }

    /// The most by which a status variable has grown on any node.
    private func increase(of name: String) throws -> Int {
        try zip(sessions, before).map { try Self.status($0)[name, default: 0] - $1[name, default: 0] }.max() ?? 0
    }

    private func isReading(_ table: String) throws -> Bool {
        let query: SQL = """
            SELECT 1 FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID() \
            AND INFO LIKE \(literal: "SELECT%FROM%`\(table)`%")
            """
        return try sessions.contains { try $0.query(query).scalar != nil }
    }

    private static func status(_ session: SQLSession) throws -> [String: Int] {
        try session.query(
            "SHOW GLOBAL STATUS WHERE Variable_name IN ('Com_begin', 'Com_backup', 'wsrep_cluster_conf_id')"
        ).rows.reduce(into: [:]) { $0[$1[0] ?? ""] = $1[1].flatMap { Int($0) } }
    }
}
