import DataTransfer
import MariaDBClient

/// Finds the accounts that operate one Galera cluster, such as those for state transfers and health checks. Each site
/// has its own passwords for them.
///
/// The server masks `wsrep_sst_auth`, so the accounts are recognised by their names and privileges.
enum ServiceAccounts {
    /// User names that count whatever their privileges are.
    private static let administrators: Set<String> = ["root", "debian-sys-maint", "cmon", "mariadb-operator"]
    /// Words in a user name that count unless the account has privileges on an application's schema.
    private static let tools: Set<Substring> = [
        "sst", "sstuser", "wsrep", "galera", "mariabackup", "xtrabackup", "backupuser", "clustercheck",
        "clustercheckuser", "healthcheck", "maxscale",
    ]
    /// Words that an application's name may have too. They count only if the account also cannot write.
    private static let duties: Set<Substring> = [
        "backup", "monitor", "monitoring", "exporter", "metrics", "haproxy", "proxysql", "pmm", "zabbix", "nagios",
        "datadog", "repl", "replication", "replicator",
    ]
    static let loopbackHosts: Set<String> = ["localhost", "127.0.0.1", "::1"]

    /// Masks for `access` in `mysql.global_priv`.
    private enum GlobalAccess {
        static let select: UInt64 = 1
        /// INSERT, UPDATE, DELETE, CREATE, DROP, ALTER and EXECUTE.
        static let write: UInt64 = 0x4_203E
        /// RELOAD, PROCESS, REPLICATION SLAVE, BINLOG MONITOR and SLAVE MONITOR.
        static let operate: UInt64 = 0x40_0018_0140
        /// RELOAD, PROCESS and LOCK TABLES, which `mariadb-backup` needs.
        static let stateTransfer: UInt64 = 0x2_0140
    }

    /// The sorted names of a node's service accounts, such as `root@%`. Built-in accounts are left out.
    ///
    /// - Parameter configured: The value of `galera.service_accounts`.
    static func find(_ session: SQLSession, configured: [String]) throws(SQLError) -> [String] {
        let grantees: [SQL] = ["db", "tables_priv", "procs_priv"].map {
            """
            SELECT User, Host FROM mysql.\(word: $0) WHERE Db NOT IN ('mysql', 'sys') \
            AND Db NOT RLIKE '^(performance.?_schema|PERCONA.?_SCHEMA)$'
            """
        }
        // A role may lead to an application's schema. One with ADMIN OPTION only shows who created it.
        let query: SQL = (grantees + ["SELECT User, Host FROM mysql.roles_mapping WHERE Admin_option = 'N'"]).joined(
            separator: " UNION ")
        let schemaUsers: Set<[String?]> = Set(try session.query(query).rows)
        let rules: ServiceAccountRules = ServiceAccountRules(configured)
        return try session.query("SELECT User, Host, JSON_VALUE(Priv, '$.access') FROM mysql.global_priv").rows
            .compactMap { row -> String? in
                guard let user = row[0], let host = row[1], !user.isEmpty, !host.isEmpty,
                    !SystemSchemasAndAccounts.isLocalAccount(user: user, host: host)
                else { return nil }
                let account: GaleraAccountName = GaleraAccountName(user: user, host: host)
                let isDetected: Bool = detects(
                    account, access: row[2].flatMap { UInt64($0) } ?? 0,
                    usesSchemas: schemaUsers.contains([user, host]))
                return rules.decision(on: account) ?? isDetected ? account.description : nil
            }.sorted()
    }

    private static func detects(_ account: GaleraAccountName, access: UInt64, usesSchemas: Bool) -> Bool {
        // kolla-ansible's administrators are named root_shard_0, root_shard_1 and so on.
        if administrators.contains(account.user) || account.user.hasPrefix("root_shard_") { return true }
        guard !usesSchemas else { return false }
        let words: [Substring] = account.user.lowercased().split { !$0.isLetter }
        if !tools.isDisjoint(with: words) { return true }
        guard access & GlobalAccess.write == 0 else { return false }
        if !duties.isDisjoint(with: words) { return true }
        if access & GlobalAccess.select == 0 { return access & GlobalAccess.operate != 0 }
        return loopbackHosts.contains(account.host) && access & GlobalAccess.stateTransfer == GlobalAccess.stateTransfer
    }
}

/// Entries like those of `galera.service_accounts`: `USER` or `USER@HOST`, with a leading `!` for an exclusion.
struct ServiceAccountRules: Sendable {
    private let entries: Set<String>

    /// Quotes are ignored, so that `'sst'@'%'` works too.
    init(_ entries: [String]) { self.entries = Set(entries.map { $0.filter { $0 != "'" && $0 != "`" } }) }

    /// Whether the account is a service account; nil if no entry names it. An exclusion takes precedence.
    func decision(on account: GaleraAccountName) -> Bool? {
        let names: [String] = [account.user, account.description]
        if names.contains(where: { entries.contains("!" + $0) }) { return false }
        return entries.isDisjoint(with: names) ? nil : true
    }
}
