import ClusterCore
import MariaDBClient
import ServerSettings

/// The rows of a server's grant tables and of `mysql.servers`.
///
/// Statements cannot reproduce all of them. `GRANT` fails for a table that was dropped, `GRANT PROXY` needs a privilege that
/// `ALL PRIVILEGES` lacks, and `SHOW GRANTS` skips accounts with host names under `skip_name_resolve`.
package struct GrantTables: Codable, Equatable, Sendable {
    private struct Table: Codable, Equatable, Sendable {
        var name: String
        var columns: [String]
        var rows: [[String?]]

        func value(_ column: String, of row: [String?]) -> String? {
            columns.firstIndex(of: column).flatMap { row.indices.contains($0) ? row[$0] : nil }
        }

        /// The account that a row belongs to; nil for a row of `mysql.servers`.
        func account(of row: [String?]) -> Account? {
            guard let user = value("User", of: row), let host = value("Host", of: row) else { return nil }
            return Account(user: user, host: host)
        }
    }

    /// A role has an empty host.
    private struct Account: Hashable {
        @ExactText var user: String
        @ExactText var host: String

        static let everyone = Account(user: "PUBLIC", host: "")

        var name: ExactText { host.isEmpty ? "role \(user)" : "account \(user)@\(host)" }
        var isServerOwned: Bool { SystemSchemasAndAccounts.isLocalAccount(user: user, host: host) }
    }

    private var tables: [Table]

    private static let names: [String] = SettingCatalog.grantTables.names
    private static let rowsPerStatement = 100

    /// Reads the grant tables. Skips built-in accounts such as `root@localhost`, but not their role memberships.
    ///
    /// - Parameter session: Must use ``DataCopySessionSettings``.
    /// - Parameter agent: The user name of the agent's account, which is skipped.
    package init(readFrom session: SQLSession, except agent: String) throws(SQLError) {
        var tables: [Table] = []
        for name in Self.names {
            let result = try session.query("SELECT * FROM mysql.\(word: name)")
            var table = Table(name: name, columns: result.columns, rows: [])
            let rows = result.rows.filter { row in
                guard let account = table.account(of: row) else { return true }
                return account.user != agent && (name == "roles_mapping" || !account.isServerOwned)
            }
            table.rows = rows
            tables.append(table)
        }
        self.tables = tables
    }

    private var accounts: Set<Account> {
        Set(tables.filter { $0.name == "global_priv" }.flatMap { table in table.rows.compactMap(table.account) })
    }

    /// The accounts, roles and servers in these tables, named as in the output of `wolfscale verify`.
    package var objects: Set<ExactText> {
        let servers = tables.flatMap { table in table.rows.compactMap { table.value("Server_name", of: $0) } }
        return Set(accounts.subtracting([.everyone]).map(\.name) + servers.map { "server \($0)" })
    }

    /// These tables without the rows of some accounts, which are named like `root@%`. The roles that those
    /// accounts administer stay, because nobody else may be able to grant them.
    package func removing(accounts names: Set<ExactText>) -> GrantTables {
        var result: GrantTables = self
        for (index, table) in tables.enumerated() {
            result.tables[index].rows.removeAll { row in
                if table.value("Admin_option", of: row) == "Y" { return false }
                return table.account(of: row).map { names.contains("\($0.user)@\($0.host)") } ?? false
            }
        }
        return result
    }

    // MARK: Writing

    /// Drops the temporary accounts of table restores that a server has and these tables lack. The server would never get
    /// their `DROP USER`, which precedes the copy.
    package func dropEndedRestoreAccounts(_ session: SQLSession) throws(SQLError) {
        let prefix: String = SystemSchemasAndAccounts.restoreAccountPrefix
        let query: SQL =
            "SELECT User, Host FROM mysql.global_priv WHERE INSTR(User, \(value: prefix)) = 1 AND Host = '%'"
        for row in try session.query(query).rows {
            guard let user = row[0], !accounts.contains(Account(user: user, host: "%")) else { continue }
            try session.query("DROP USER IF EXISTS \(literal: user)@'%'")
        }
    }

    /// Makes these accounts, roles and servers the same on the session's server. Others that it has stay.
    ///
    /// - Parameters:
    ///   - session: Has ``DataCopySessionSettings``, and neither logs nor replicates.
    ///   - agent: The user name of the agent's account, which is not changed.
    ///   - kept: The accounts that were given to ``removing(accounts:)``.
    package func write(to session: SQLSession, except agent: String, keeping kept: [String]) throws(SQLError) {
        let replaced = accounts.union([.everyone]).filter { $0.user != agent }
        let existing = try session.query("SELECT User, Host FROM mysql.global_priv").rows.map {
            Account(user: $0[0] ?? "", host: $0[1] ?? "")
        }
        let written = replaced.union(
            existing.filter { ($0.isServerOwned || kept.contains("\($0.user)@\($0.host)")) && $0.user != agent })
        let isBefore113 = try !Self.columns(of: "db", session).contains("Show_create_routine_priv")
        for table in tables where Self.names.contains(table.name) {
            // The rows of `global_priv` are replaced in place, so that the proxy finds each account at all times.
            if table.name != "servers" {
                let stale = table.name == "global_priv" ? [Account.everyone] : Array(replaced)
                try Self.execute(
                    "DELETE FROM mysql.\(word: table.name) WHERE (User, Host) IN (", ")",
                    rows: stale.map { [$0.user, $0.host] }, session)
            }
            // Another release may have other columns.
            let columns = try Self.columns(of: table.name, session).filter { table.columns.contains($0) }
            let rows = table.rows.filter { table.account(of: $0).map { written.contains($0) } ?? true }.map { row in
                columns.map { column in
                    let value = table.value(column, of: row)
                    return column == "Priv" && isBefore113 ? value.map(Self.withoutNewerPrivileges) : value
                }
            }
            let list = columns.map { SQL(identifier: $0) }.joined(separator: ", ")
            try Self.execute("REPLACE INTO mysql.\(word: table.name) (\(list)) VALUES ", "", rows: rows, session)
        }
        try session.query("FLUSH LOCAL PRIVILEGES")
    }

    /// Lets the session's account grant every role. `ALL PRIVILEGES` does not include that.
    ///
    /// - Parameter session: Neither logs nor replicates.
    package static func administerAllRoles(_ session: SQLSession) throws(SQLError) {
        try session.query(
            """
            REPLACE INTO mysql.roles_mapping (Host, User, Role, Admin_option) \
            SELECT own.Host, own.User, roles.User, 'Y' FROM mysql.global_priv own, mysql.global_priv roles \
            WHERE BINARY CONCAT(own.User, '@', own.Host) = BINARY CURRENT_USER() \
            AND JSON_EXISTS(roles.Priv, '$.is_role') AND roles.Host = '' AND roles.User <> 'PUBLIC'
            """)
        try session.query("FLUSH LOCAL PRIVILEGES")
    }

    /// A server before 11.3 gives no privileges at all to an account that has a privilege bit of a later release.
    static func withoutNewerPrivileges(_ json: String) -> String {
        guard let match = json.firstMatch(of: /"access": ?([0-9]+)/), let access = UInt64(match.1), access != .max
        else { return json }
        var json = json
        json.replaceSubrange(match.range, with: "\"access\":\(access & ((1 << 39) - 1))")
        return json
    }

    private static func columns(of table: String, _ session: SQLSession) throws(SQLError) -> [String] {
        try session.query("SELECT * FROM mysql.\(word: table) LIMIT 0").columns
    }

    /// Executes `head`, a list of rows, and `tail`, as often as the number of rows requires.
    private static func execute(
        _ head: SQL, _ tail: SQL, rows: [[String?]], _ session: SQLSession
    ) throws(SQLError) {
        for start in stride(from: 0, to: rows.count, by: rowsPerStatement) {
            let list: [SQL] = rows[start...].prefix(rowsPerStatement).map { row in
                let values: [SQL] = row.map { $0.map(SQL.init(literal:)) ?? "NULL" }
                return "(\(values.joined(separator: ", ")))"
            }
            try session.query("\(head)\(list.joined(separator: ", "))\(tail)")
        }
    }
}
