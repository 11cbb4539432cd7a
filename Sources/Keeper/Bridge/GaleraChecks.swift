import ClusterCore
import Foundation
import MariaDBClient
import NodeRuntime
import Probes

/// Whether the Galera nodes are set as a bridge needs them; each finding has the line that mends it. Changes nothing.
package struct GaleraChecks {
    let configuration: Configuration
    /// Of a running agent, which says it elsewhere, not.
    let namesUnreachable: Bool

    package init(_ configuration: Configuration, namesUnreachable: Bool = true) {
        self.configuration = configuration
        self.namesUnreachable = namesUnreachable
    }

    private static let names = [
        "log_bin", "binlog_format", "log_slave_updates", "wsrep_on", "wsrep_gtid_mode", "wsrep_gtid_domain_id",
        "gtid_domain_id", "server_id", "wsrep_mode", "binlog_row_image", "binlog_checksum", "gtid_strict_mode",
        "slave_parallel_threads", "wsrep_cluster_name", "log_bin_trust_function_creators",
    ]

    package func run() -> [Check] {
        guard configuration.replication.mode == .async, configuration.node.role.hasDatabase else { return [] }
        let login: SQLLogin
        do { login = try BridgeAssembly.login(configuration) } catch { return [Check("galera", .failed, "\(error)")] }
        var checks = programs()
        var seen: [(name: String, variables: [String: String])] = []
        for endpoint in configuration.galera.endpoints {
            let name = "\(endpoint.host):\(endpoint.port)"
            do {
                let session = try SQLSession(
                    login.configuration(
                        host: endpoint.host, port: endpoint.port, initStatements: GaleraProbe.initStatements))
                defer { session.close() }
                let variables = try DatabaseProbe.variables(session, Self.names)
                checks += node(name, variables)
                if !(try Self.mayDoEverything(session)) {
                    checks.append(
                        Check(
                            "galera", .warning,
                            "\(name): the agent's account may not do all that `wolfscale verify` and `wolfscale bridge reload` need; run "
                                + "`wolfscale bridge prepare`"))
                }
                checks += Self.otherEngines(name, mode: variables["wsrep_mode"] ?? "")
                if seen.isEmpty { checks += try tables(session) }
                seen.append((name, variables))
            } catch {
                guard namesUnreachable else { continue }
                checks.append(
                    Check(
                        "galera", .failed, "\(name) can't be asked: \(error); check galera.endpoint and database.user"))
            }
        }
        return checks + between(seen)
    }

    /// Galera passes on such rows of its own clients only, not those that a replica channel applies.
    static func otherEngines(_ name: String, mode: String) -> [Check] {
        guard mode.contains("REPLICATE_MYISAM") || mode.contains("REPLICATE_ARIA") else { return [] }
        let text =
            "\(name): with wsrep_mode = \(mode), rows of MyISAM and Aria tables reach only one node of the other site. "
            + "Its other nodes lack them. Convert each such table at the primary site: ALTER TABLE … ENGINE=InnoDB"
        return [Check("galera", .warning, text)]
    }

    static func mayDoEverything(_ session: SQLSession) throws(SQLError) -> Bool {
        try session.query("SHOW GRANTS").rows.compactMap { $0.first ?? nil }.contains {
            $0.hasPrefix("GRANT ALL PRIVILEGES ON *.*") && $0.hasSuffix("WITH GRANT OPTION")
        }
    }

    private func programs() -> [Check] {
        guard ServerProgram.find("mariadb-binlog") == nil else { return [] }
        return [
            Check(
                "galera", .warning,
                "mariadb-binlog is not installed on this host. Without it, the agent cannot export the transactions of a site that "
                    + "has diverged. On Debian: apt-get install mariadb-client")
        ]
    }

    private func node(_ name: String, _ found: [String: String]) -> [Check] {
        var checks = GaleraSetting.lacking(found).map { setting in
            let now = found[setting.name] ?? "missing"
            let remedy =
                setting.isDynamic
                ? "SET GLOBAL \(setting.name)=\(setting.value), and put it" : "put \(setting.name)=\(setting.value)"
            return Check(
                "galera", setting.isNeeded ? .failed : .warning,
                "\(name): \(setting.name) is \(now): \(setting.why); \(remedy) under [mariadb]")
        }
        if let own = found["gtid_domain_id"], own == found["wsrep_gtid_domain_id"] {
            checks.append(
                Check(
                    "galera", .failed,
                    "\(name): gtid_domain_id is the cluster's own (\(own)), so a local write could take the GTID of another; SET GLOBAL "
                        + "gtid_domain_id to a number of its own on each node, as \(own)01, and put it under [mariadb]")
            )
        }
        return checks.isEmpty ? [Check("galera", .ok, "\(name) is set as a bridge needs it")] : checks
    }

    private func between(_ seen: [(name: String, variables: [String: String])]) -> [Check] {
        var checks: [Check] = []
        func values(_ variable: String) -> String {
            seen.map { "\($0.name) has \($0.variables[variable] ?? "none")" }.joined(separator: ", ")
        }
        for variable in ["wsrep_gtid_domain_id", "server_id"] where Set(seen.map { $0.variables[variable] }).count > 1 {
            checks.append(
                Check(
                    "galera", .failed, "\(variable) must be the same on all nodes of one cluster: \(values(variable))"))
        }
        let own = seen.compactMap { $0.variables["gtid_domain_id"] }
        if Set(own).count < own.count {
            checks.append(
                Check(
                    "galera", .failed,
                    "gtid_domain_id must differ from node to node: \(values("gtid_domain_id")); SET GLOBAL gtid_domain_id=N"
                ))
        }
        if seen.count == 2 {
            checks.append(
                Check(
                    "galera", .warning,
                    "two nodes have no majority when one fails; add a third or an arbitrator (garbd)"))
        }
        return checks
    }

    private func tables(_ session: SQLSession) throws(SQLError) -> [Check] {
        var checks: [Check] = []
        let keyless = try session.query(
            """
            SELECT t.TABLE_SCHEMA, t.TABLE_NAME FROM information_schema.TABLES t LEFT JOIN \
            information_schema.TABLE_CONSTRAINTS c ON c.TABLE_SCHEMA = t.TABLE_SCHEMA AND c.TABLE_NAME = t.TABLE_NAME AND \
            c.CONSTRAINT_TYPE = 'PRIMARY KEY' WHERE t.TABLE_TYPE = 'BASE TABLE' AND c.CONSTRAINT_NAME IS NULL AND \
            t.TABLE_SCHEMA NOT IN ('mysql', 'sys', 'performance_schema', 'information_schema') LIMIT 20
            """
        ).rows.map { "\($0[0] ?? "").\($0[1] ?? "")" }
        if !keyless.isEmpty {
            checks.append(
                Check(
                    "galera", .warning,
                    "tables without a primary key are slow to apply and can't be deleted from in Galera: "
                        + keyless.joined(separator: ", ")))
        }
        let foreign = try DatabaseProbe.nonTransactionalTables(session, limit: 20)
        if !foreign.isEmpty {
            checks.append(
                Check(
                    "galera", .warning,
                    "tables outside InnoDB are not replicated by Galera, and not shipped: "
                        + foreign.map(\.description).joined(separator: ", ") + "; ALTER TABLE … ENGINE=InnoDB"))
        }
        return checks
    }
}
