import MariaDBClient
import Probes

/// What `wolfscale bridge prepare` does only for an ordinary server. (Decision 67)
enum OrdinaryServerSetup {
    private static let table: SQL = OrdinaryServerProbe.SiteRecord.table
    /// A session copies these variables when it connects, and `SET GLOBAL` does not reach it afterwards.
    private static let sessionVariables: [String] = ["gtid_domain_id", "binlog_format"]
    private static let namedSessionsMax: Int = 50

    /// Stores the site's id, and which sessions predate the new settings. It must be the last change; nil if none is due.
    static func recording(
        _ known: OrdinaryServerProbe.SiteRecord?, domain: UInt32, on node: SurveyedNode
    ) -> NodeChange? {
        let isCurrent: Bool = node.seen.domain == domain && node.settings["binlog_format"] == "ROW"
        if known?.domain == domain, isCurrent { return nil }
        let id: SQL = known.flatMap { $0.domain == domain ? SQL(value: $0.id) : nil } ?? "UUID()"
        let wasChanged: SQL = """
            EXISTS (SELECT 1 FROM information_schema.SYSTEM_VARIABLES WHERE GLOBAL_VALUE_ORIGIN = 'SQL' \
            AND VARIABLE_NAME IN (\(sessionVariables.map(SQL.init(value:)).joined(separator: ", "))))
            """
        return NodeChange(
            summary: "store the site's id in \(table.text)",
            statements: [
                """
                CREATE TABLE IF NOT EXISTS \(table) (id TINYINT PRIMARY KEY, site CHAR(36) NOT NULL, \
                domain INT UNSIGNED NOT NULL, started BIGINT NOT NULL, first_session BIGINT UNSIGNED NOT NULL) ENGINE=InnoDB
                """,
                """
                REPLACE INTO \(table) SELECT 1, \(id), \(domain), \(OrdinaryServerProbe.startTime), \
                IF(\(wasChanged), CONNECTION_ID(), 0)
                """,
            ], undo: ["DROP TABLE IF EXISTS \(table)"])
    }

    /// Names the sessions whose writes would not be shipped, because they have the old settings; nil if there are none.
    static func outdatedSessions(on node: GaleraNodeSessions.ConnectedNode) throws(SQLError) -> String? {
        let rows: [[String?]] =
            try node.session.rowsIfTableExists(
                """
                SELECT ID, USER FROM information_schema.PROCESSLIST WHERE USER NOT IN ('system user', 'event_scheduler') \
                AND COMMAND NOT IN ('Binlog Dump', 'Killed', 'Daemon') AND ID <> CONNECTION_ID() \
                AND ID < (SELECT first_session FROM \(table) WHERE started = \(OrdinaryServerProbe.startTime)) ORDER BY ID
                """) ?? []
        if rows.isEmpty { return nil }
        let users: String = Set(rows.compactMap { $0[1] }).sorted().joined(separator: ", ")
        let kills: String = rows.prefix(namedSessionsMax).map { "KILL \($0[0] ?? "");" }.joined(separator: " ")
        return "\(rows.count == 1 ? "a session" : "\(rows.count) sessions") of \(users) on \(node.name) still "
            + "\(rows.count == 1 ? "has" : "have") the former gtid_domain_id or binlog_format, so the bridge would miss "
            + "writes. Let the applications reconnect before the agent starts, or on \(node.name) run: \(kills)"
    }

    /// Throws if the server holds its commits for a quorum, because it belongs to an agent already.
    static func requireNoClusterMember(_ session: SQLSession) throws(SQLError) {
        let query: SQL = """
            SELECT \(OrdinaryServerProbe.isOrdinary) AND @@rpl_semi_sync_slave_enabled \
            AND @@rpl_semi_sync_master_wait_point = 'AFTER_SYNC' AND @@rpl_semi_sync_master_timeout = ~0
            """
        guard try session.query(query).scalar == "1" else { return }
        throw SQLError(
            kind: .client,
            message:
                "this server is not a Galera node, and has the semi-synchronous settings of a member of a wolfscale "
                + "cluster, which cannot be a site of a bridge. If it is not a member, set rpl_semi_sync_master_timeout lower"
        )
    }

    /// Why a server without Galera cannot be a site as it is.
    static func obstacles(_ nodes: [SurveyedNode]) -> [String] {
        nodes.filter { $0.seen.isOrdinaryServer && $0.settings["wsrep_cluster_address"]?.isEmpty == false }.map {
            "\($0.name) has a wsrep_cluster_address, but runs without Galera. Start it as a node of its cluster, or "
                + "remove that setting if it is meant to be an ordinary server"
        }
    }
}
