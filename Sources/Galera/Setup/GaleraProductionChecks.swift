import ClusterCore
import Config
import MariaDBClient
import Platform
import Probes

/// The checks of `wolfscale validate --production` on a site's Galera nodes. docs/deploy/production.md explains them.
package enum GaleraProductionChecks {
    /// Binlogs must outlast an outage that begins on a Friday evening.
    private static let retentionSecondsMin: UInt64 = 3 * 86_400
    private static let defaultBufferPoolBytes: UInt64 = 128 << 20
    private static let variables: [String] = [
        "binlog_expire_logs_seconds", "slave_connections_needed_for_purge", "sync_binlog", "innodb_buffer_pool_size",
    ]

    package static func run(_ configuration: Configuration) -> [DiagnosticCheck] {
        do {
            let survey = GaleraNodeSessions(
                from: configuration.galeraAddresses, login: try SQLLogin(agentOf: configuration),
                initStatements: GaleraProbe.initStatements)
            defer { survey.close() }
            guard let first = survey.nodes.first else {
                throw AgentError("no Galera node answers; check [[galera.endpoint]] and that the nodes run")
            }
            return try size(survey.memberCount)
                + survey.nodes.flatMap { settings(of: $0.name, try DatabaseProbe.variables($0.session, variables)) }
                + [accounts(first.session, agent: configuration.database.user)]
        } catch {
            return [DiagnosticCheck("galera", .skipped, "the nodes' binlogs, memory and accounts: \(error)")]
        }
    }

    /// ``GaleraSettingChecks`` already warns of a cluster of two.
    private static func size(_ members: Int) -> [DiagnosticCheck] {
        if members > 2 { return [DiagnosticCheck("nodes", .ok, "the Galera cluster has \(members) members")] }
        let text = "the Galera cluster has one node, so this site can lose none: add nodes until there are three"
        return members == 1 ? [DiagnosticCheck("nodes", .warning, text)] : []
    }

    static func settings(of node: String, _ variables: [String: String]) -> [DiagnosticCheck] {
        let values: [String: UInt64] = variables.compactMapValues { UInt64($0) }
        var checks: [DiagnosticCheck] = retention(of: node, variables)
        if values["sync_binlog"] != 1 {
            let text: String =
                "\(node): a power cut can leave a gap in the binlog; SET GLOBAL sync_binlog=1, and put it under [mariadb]"
            checks.append(DiagnosticCheck("sync_binlog", .warning, text))
        }
        if let bytes = values["innodb_buffer_pool_size"], bytes <= defaultBufferPoolBytes {
            let text = "\(node): InnoDB takes only \(bytes >> 20) MB; raise innodb_buffer_pool_size under [mariadb]"
            checks.append(DiagnosticCheck("memory", .warning, text))
        }
        return checks
    }

    static func retention(of node: String, _ variables: [String: String]) -> [DiagnosticCheck] {
        let values = variables.compactMapValues { UInt64($0) }
        var checks: [DiagnosticCheck] = []
        func warn(_ finding: String, set assignment: String) {
            let text = "\(node): \(finding); SET GLOBAL \(assignment), and put it under [mariadb]"
            checks.append(DiagnosticCheck("binlogs", .warning, text))
        }
        let retention = values["binlog_expire_logs_seconds"] ?? 0
        let week = "binlog_expire_logs_seconds=604800"
        if retention == 0 {
            warn("binlogs never expire, so they can fill the disk", set: week)
        } else if retention < retentionSecondsMin {
            warn("binlogs expire after \(retention) s, even if they are not shipped yet", set: week)
        } else if values["slave_connections_needed_for_purge"] ?? 0 == 0 {
            checks.append(DiagnosticCheck("binlogs", .ok, "\(node) keeps its binlogs for \(retention / 86_400) days"))
        }
        return checks
    }

    /// Finds the accounts that can log in from other hosts, and that `read_only` does not stop.
    private static func accounts(_ session: SQLSession, agent: String) throws(SQLError) -> DiagnosticCheck {
        let accounts = try session.query(
            """
            SELECT DISTINCT GRANTEE FROM information_schema.USER_PRIVILEGES \
            WHERE (PRIVILEGE_TYPE = 'READ_ONLY ADMIN' OR PRIVILEGE_TYPE = 'SUPER' AND @@version LIKE '10.6.%') \
            AND SUBSTRING_INDEX(GRANTEE, '@', -1) NOT IN (QUOTE('localhost'), QUOTE('127.0.0.1'), QUOTE('::1')) \
            ORDER BY GRANTEE
            """
        ).rows.compactMap { $0[0] }.filter { !$0.hasPrefix("'\(agent)'@") }
        if accounts.isEmpty {
            return DiagnosticCheck("accounts", .ok, "no remote account but the agent's was granted READ ONLY ADMIN")
        }
        return DiagnosticCheck(
            "accounts", .warning,
            "these accounts can write at a fenced site: \(accounts.joined(separator: ", ")). If an application uses "
                + "one, run REVOKE READ ONLY ADMIN, SUPER ON *.* FROM … at the primary site")
    }
}
