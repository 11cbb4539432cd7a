import ClusterCore
import MariaDBClient

/// The accounts, roles and servers that the last copy found at this site only, and kept. `wolfscale verify` accepts that the other
/// site lacks them.
enum AccountsKeptOnReload {
    private static let table: BookkeepingTable = .ofNames("mysql.wolfscale_kept_accounts")

    /// The preserved accounts' names, as in ``GrantTables/objects``. Empty if the site was never reloaded.
    static func read(_ session: SQLSession) throws(SQLError) -> [String] {
        try table.values(of: "name", session)
    }

    /// Replaces the list of preserved accounts on all nodes of the cluster.
    static func record(_ names: Set<ExactText>, _ session: SQLSession) throws(SQLError) {
        try table.create(session)
        // A name that stays is never missing, because a resynchronisation that resumes would drop its account.
        for name in try read(session) where !names.contains(name.exact) {
            try session.execute("DELETE FROM \(table.name) WHERE name = ?", [.string(name)])
        }
        for name in names.sorted() {
            try session.execute("REPLACE INTO \(table.name) VALUES (?)", [.string(name.description)])
        }
    }
}
