import ClusterCore
import MariaDBClient

/// Reads and writes the ``PrimarySiteRecord`` on one node. Blocks.
///
/// The writes are neither replicated nor logged. So they take no GTID, and creating the table does not pause the cluster.
enum PrimarySiteTable {
    static let name: SQL = "mysql.wolfscale_primary"
    private static let table: BookkeepingTable = BookkeepingTable(
        name: name,
        definition: """
            (member VARBINARY(128) PRIMARY KEY, primary_agent VARCHAR(255) CHARACTER SET utf8mb4 NOT NULL, \
            since_term BIGINT UNSIGNED NOT NULL, term BIGINT UNSIGNED NOT NULL) ENGINE=InnoDB
            """)

    static func read(of member: String, _ session: SQLSession) throws(SQLError) -> PrimarySiteRecord? {
        let query: SQL = "SELECT primary_agent, since_term, term FROM \(table.name) WHERE member = \(literal: member)"
        guard let row = try session.rowsIfTableExists(query)?.first, let primary = row[0],
            let since = row[1].flatMap({ UInt64($0) }), let term = row[2].flatMap({ UInt64($0) })
        else { return nil }
        return PrimarySiteRecord(primary: primary, since: Term(since), term: Term(term))
    }

    /// ``FencedSiteVersion`` recognises this write by its statements.
    ///
    /// - Parameter session: It must not be used again, because it no longer replicates.
    static func write(_ record: PrimarySiteRecord, of member: String, _ session: SQLSession) throws(SQLError) {
        try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0, lock_wait_timeout = 2, autocommit = 1")
        try table.create(session)
        try session.query(
            """
            REPLACE INTO \(table.name) VALUES (\(literal: member), \(literal: record.primary), \
            \(record.since.rawValue), \(record.term.rawValue))
            """)
    }
}

extension SQLGaleraNode {
    package func primarySiteRecord(of member: String) async throws(SQLError) -> PrimarySiteRecord? {
        try await withProbeSession { session throws(SQLError) in try PrimarySiteTable.read(of: member, session) }
    }

    package func store(_ record: PrimarySiteRecord, of member: String) async throws(SQLError) {
        try await withNewSession(deadline: .seconds(8)) { session throws(SQLError) in
            try PrimarySiteTable.write(record, of: member, session)
        }
    }
}
