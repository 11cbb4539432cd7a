import MariaDBClient

/// The accounts, roles and servers that the last copy found at this site only, and kept. `wolfscale verify` accepts that the other
/// site lacks them.
package enum KeptAccounts {
    private static let table = "mysql.wolfscale_kept_accounts"

    /// Reads the names of the preserved accounts, in the form of ``GrantTables/objects``. Empty if the site was never
    /// reloaded.
    package static func read(_ session: SQLSession) throws(SQLError) -> [String] {
        do throws(SQLError) { return try session.query("SELECT name FROM \(table)").rows.compactMap { $0[0] } } catch {
            // The site was never loaded.
            if error.errno == 1146 { return [] }
            throw error
        }
    }

    /// Replaces the list of preserved accounts on all nodes of the cluster.
    static func record(_ names: Set<String>, _ session: SQLSession) throws(SQLError) {
        try session.query(
            "CREATE OR REPLACE TABLE \(table) (name VARCHAR(400) COLLATE utf8mb4_bin PRIMARY KEY) ENGINE=InnoDB ROW_FORMAT=DYNAMIC"
        )
        for name in names.sorted() { try session.execute("REPLACE INTO \(table) VALUES (?)", [.string(name)]) }
    }
}
