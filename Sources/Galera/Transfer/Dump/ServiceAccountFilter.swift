import ClusterCore
import DataTransfer
import MariaDBClient

/// Keeps a copy from changing the service accounts of the site that receives it.
struct ServiceAccountFilter: Sendable {
    /// The site's service accounts.
    private(set) var kept: Set<GaleraAccountName> = []
    /// The accounts that the copy must not write.
    private var skipped: Set<GaleraAccountName> = []

    /// Lists the accounts that a copy in progress writes. An interrupted copy leaves them without their privileges, so
    /// the next one could mistake them for this site's service accounts.
    private static let table: BookkeepingTable = .ofNames("mysql.wolfscale_unfinished_accounts")
    private static let rowsPerStatement: Int = 100

    /// Call this before the copy writes any account.
    ///
    /// - Parameter found: The result of ``ServiceAccounts/find(_:configured:)`` on all nodes.
    static func begin(keeping found: [String], from source: GrantTables?, _ session: SQLSession) throws(SQLError)
        -> ServiceAccountFilter
    {
        try table.create(session)
        let unfinished: [String] = try table.values(of: "name", session)
        let kept: Set<GaleraAccountName> = Set(found.map { GaleraAccountName($0) })
            .subtracting(unfinished.map { GaleraAccountName($0) })
        let sent: [GaleraAccountName] = source?.objects.compactMap { GaleraAccountName(object: $0.description) } ?? []
        let existing: Set<[String?]> = Set(try session.query("SELECT User, Host FROM mysql.global_priv").rows)
        // A new sst@localhost would take the logins of a kept sst@'%'.
        let shadowing: [GaleraAccountName] = sent.filter {
            ServiceAccounts.loopbackHosts.contains($0.host) && !existing.contains([$0.user, $0.host])
                && kept.contains(GaleraAccountName(user: $0.user, host: "%"))
        }
        let skipped: Set<GaleraAccountName> = kept.union(shadowing)
        let rows: [SQL] = sent.filter { !skipped.contains($0) }.map { "(\(value: $0.description))" }
        for start in stride(from: 0, to: rows.count, by: rowsPerStatement) {
            let values: SQL = rows[start...].prefix(rowsPerStatement).joined(separator: ", ")
            try session.query("REPLACE INTO \(table.name) VALUES \(values)")
        }
        return ServiceAccountFilter(kept: kept, skipped: skipped)
    }

    /// Call this when all accounts are written.
    static func finish(_ session: SQLSession) throws(SQLError) {
        try session.query("DELETE FROM \(table.name)")
    }

    func allows(_ object: NonTableSchemaObject) -> Bool {
        !skipped.contains { $0.user == object.user && object.statement.cut(at: " \($0.quoted)") != nil }
    }

    func apply(to tables: GrantTables) -> GrantTables {
        tables.removing(accounts: Set(skipped.map(\.description.exact)))
    }
}
