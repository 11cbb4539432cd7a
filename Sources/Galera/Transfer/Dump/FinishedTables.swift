import ClusterCore
import DataTransfer
import MariaDBClient

/// The large tables that an unfinished copy has loaded. The next attempt keeps them, and only corrects their rows.
enum FinishedTables {
    private static let table: BookkeepingTable = .ofNames("mysql.wolfscale_copied_tables")

    static func record(_ name: TableName, _ session: SQLSession) throws(SQLError) {
        try session.execute("REPLACE INTO \(table.name) VALUES (?)", [.string(name.quoted.text)])
    }

    /// Call this before a copy that starts from nothing, and after any copy.
    static func reset(_ session: SQLSession) throws(SQLError) {
        try table.create(session)
        try session.query("DELETE FROM \(table.name) WHERE name <> ''")
    }

    /// Drops all other tables, if any is finished.
    ///
    /// - Returns: How many tables are kept.
    static func dropOthers(_ session: SQLSession) throws(SQLError) -> Int {
        let finished: Set<TableName> = Set(try table.values(of: "name", session).compactMap { TableName($0) })
        if finished.isEmpty { return 0 }
        let present: [TableCatalogEntry] = try TableCatalogEntry.all(session)
        for entry in present where !finished.contains(entry.tableName) {
            try session.query("DROP \(entry.isView ? "VIEW" as SQL : "TABLE") IF EXISTS \(entry.quoted)")
        }
        return present.count { finished.contains($0.tableName) }
    }
}
