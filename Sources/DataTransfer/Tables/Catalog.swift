import ClusterCore
import MariaDBClient

/// Recognises the built-in databases and accounts that every server has, and that copies skip.
package enum SystemSchemasAndAccounts {
    private static let databases: Set = ["mysql", "sys", "information_schema", "performance_schema"]

    /// The server lists other folders of its data directory, such as `lost+found`, with the prefix `#mysql50#`.
    package static func isDatabase(_ name: String) -> Bool {
        databases.contains(name) || name.hasPrefix("#mysql50#")
    }

    package static func isAccount(user: String, host: String) -> Bool {
        switch user {
        case "root": ["localhost", "127.0.0.1", "::1"].contains(host.lowercased())
        case "mysql", "mariadb.sys": host.lowercased() == "localhost"
        case "wolfscale_agent", "wolfscale_import": true
        default: user.lowercased() == "public"
        }
    }

    /// The user name of a table restore's temporary account begins with this.
    package static let restoreAccountPrefix: String = "wolfscale_restore_"

    /// Whether an account is built in. The role `PUBLIC` does not count, because its privileges belong to the
    /// applications.
    package static func isLocalAccount(user: String, host: String) -> Bool {
        user.lowercased() != "public" && isAccount(user: user, host: host)
    }
}

extension SQLSession {
    /// The sorted names of all databases except the system ones.
    package func applicationDatabases() throws(SQLError) -> [String] {
        try query("SELECT SCHEMA_NAME FROM information_schema.SCHEMATA ORDER BY 1").rows.compactMap { $0[0] }
            .filter { !SystemSchemasAndAccounts.isDatabase($0) }
    }

    /// The name of a schema or table as this server stores it, which depends on `lower_case_table_names`.
    package func storedName(_ name: String) throws(SQLError) -> String {
        let text: SQL = "CONVERT(\(value: name) USING utf8mb3) COLLATE utf8mb3_general_ci"
        return try query("SELECT IF(@@lower_case_table_names = 1, LOWER(\(text)), NULL)").scalar ?? name
    }
}

/// A table, view or sequence as `information_schema.TABLES` lists it.
package struct TableCatalogEntry: Sendable {
    package var schema: String
    package var name: String
    /// The server's estimate of the size of the rows.
    package var bytes: UInt64
    package var engine = ""
    var type = ""
    /// When the table was created or last altered.
    var createdAt = ""

    package var hasRows: Bool { !isView && !isSequence }
    package var isView: Bool { type == "VIEW" }
    package var isSequence: Bool { type == "SEQUENCE" }
    package var isVersioned: Bool { type == "SYSTEM VERSIONED" }
    package var tableName: TableName { TableName(schema: schema, name: name) }
    package var description: String { "\(schema).\(name)" }
    package var quoted: SQL { tableName.quoted }
    /// A text that changes when the table is altered or replaced.
    package var identity: ExactText { "\(quoted) \(engine) \(createdAt)" }

    /// Whether the table has not been altered, renamed or replaced since it was listed.
    package func isCurrent(_ session: SQLSession) throws(SQLError) -> Bool {
        let query: SQL = "SELECT CREATE_TIME FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?"
        return try session.execute(query, [.string(schema), .string(name)]).scalar ?? "" == createdAt
    }

    /// Lists one schema, sorted by name. The sizes here include the indexes.
    package static func all(in schema: String, _ session: SQLSession) throws(SQLError) -> [TableCatalogEntry] {
        try session.execute(
            """
            SELECT TABLE_NAME, TABLE_TYPE, COALESCE(DATA_LENGTH + INDEX_LENGTH, 0), ENGINE \
            FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? ORDER BY TABLE_NAME
            """, [.string(schema)]
        ).rows.compactMap { row in
            guard let name = row[0] else { return nil }
            return TableCatalogEntry(
                schema: schema, name: name, bytes: UInt64(row[2] ?? "") ?? 0, engine: row[3] ?? "", type: row[1] ?? "")
        }
    }

    /// Lists everything outside the system databases, or only one table, sorted by name.
    package static func all(_ session: SQLSession, only: TableName? = nil) throws(SQLError) -> [TableCatalogEntry] {
        // Without a condition, the server would open its hundreds of system tables and views too.
        let condition: SQL = TableNameRange(only: only.map { TableNameRange.Name($0) }).condition()
        return try session.query(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME, DATA_LENGTH, ENGINE, TABLE_TYPE, CREATE_TIME \
            FROM information_schema.TABLES WHERE \(condition) ORDER BY 1, 2
            """
        ).rows.compactMap { row in
            guard let schema = row[0], let name = row[1], !SystemSchemasAndAccounts.isDatabase(schema) else {
                return nil
            }
            return TableCatalogEntry(
                schema: schema, name: name, bytes: row[2].flatMap { UInt64($0) } ?? 0, engine: row[3] ?? "",
                type: row[4] ?? "", createdAt: row[5] ?? "")
        }
    }
}
