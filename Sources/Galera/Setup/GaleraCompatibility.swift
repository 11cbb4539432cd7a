import MariaDBClient
import Platform
import Probes

/// Finds what an ordinary server has or does that a Galera site could not apply. (I24)
enum GaleraCompatibility {
    /// The name of these findings. They matter only while another site is a Galera cluster.
    static let checkName: String = "to_galera"

    private static let namesMax: Int = 20

    static func findings(_ session: SQLSession) throws(SQLError) -> [DiagnosticCheck] {
        try limits(session).map { DiagnosticCheck(checkName, .warning, "a Galera site cannot apply \($0)") }
    }

    /// Each item names the thing, the consequence and the remedy.
    static func limits(_ session: SQLSession) throws(SQLError) -> [String] {
        var limits: [String] = []
        let tables: [String] = try DatabaseProbe.nonTransactionalTables(session, limit: namesMax).map(\.description)
        if !tables.isEmpty {
            limits.append(
                "changes to \(tables.joined(separator: ", ")) on more than one of its nodes. Run ALTER TABLE … "
                    + "ENGINE=InnoDB at the primary site")
        }
        let sequences: [String] = try cachedSequences(session)
        if !sequences.isEmpty {
            limits.append(
                "a copy of the sequences \(sequences.joined(separator: ", ")), because it refuses CACHE without "
                    + "INCREMENT BY 0. Run ALTER SEQUENCE … NOCACHE at the primary site")
        }
        let status: [String: String] = try DatabaseProbe.status(session, like: "Com_xa_prepare")
        if let count = status.values.first, count != "0" {
            limits.append(
                "XA transactions, of which this server has prepared \(count) since it started. Replication would "
                    + "stop at the next one, so the application must use ordinary transactions")
        }
        return limits
    }

    private static func cachedSequences(_ session: SQLSession) throws(SQLError) -> [String] {
        let rows: [[String?]] = try session.query(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE TABLE_TYPE = 'SEQUENCE' \
            AND TABLE_SCHEMA NOT IN \(SiteContents.systemSchemas) ORDER BY 1, 2
            """
        ).rows
        var names: [String] = []
        for row in rows where names.count < namesMax {
            let (schema, name): (String, String) = (row[0] ?? "", row[1] ?? "")
            let sequence: SQL = "\(identifier: schema).\(identifier: name)"
            let query: SQL = "SELECT 1 FROM \(sequence) WHERE cache_size > 0 AND increment <> 0"
            if try session.rowsIfTableExists(query)?.isEmpty == false { names.append("\(schema).\(name)") }
        }
        return names
    }
}
