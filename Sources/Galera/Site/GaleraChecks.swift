import ClusterCore
import Config
import Foundation
import MariaDBClient
import Platform
import Probes
import WANLink

/// Whether the Galera nodes are set as a bridge needs them; each finding has its remedy.
package struct GaleraChecks {
    let configuration: Configuration
    private let addresses: [PeerAddress]
    /// A running agent first corrects what it may, and leaves out what its probes report continuously.
    private let isRunningAgent: Bool

    /// For `wolfscale validate`, which changes nothing.
    package init(_ configuration: Configuration) {
        self.configuration = configuration
        addresses = configuration.galeraAddresses
        isRunningAgent = false
    }

    init(_ configuration: Configuration, ofRunningAgentAt addresses: [PeerAddress]) {
        self.configuration = configuration
        self.addresses = addresses
        isRunningAgent = true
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
        let survey = NodeSurvey(from: addresses, login: login, initStatements: GaleraProbe.initStatements)
        defer { survey.close() }
        if isRunningAgent { GaleraSetting.correct(survey.nodes) }
        var checks = programs() + (isRunningAgent ? [] : Self.unreachable(survey))
        var seen: [(name: String, variables: [String: String])] = []
        for node in survey.nodes {
            do {
                let variables = try DatabaseProbe.variables(node.session, Self.names)
                let findings =
                    try settings(node.name, variables) + account(node) + (isRunningAgent ? [] : Self.safety(node))
                    + Self.otherEngines(node.name, mode: variables["wsrep_mode"] ?? "")
                let isFine = !findings.contains { $0.result == .failed }
                checks += (isFine ? [Check("galera", .ok, "\(node.name) is set as a bridge needs it")] : []) + findings
                if seen.isEmpty { checks += try tables(node.session) }
                seen.append((node.name, variables))
            } catch {
                if !isRunningAgent { checks.append(Check("galera", .failed, "cannot check \(node.name): \(error)")) }
            }
        }
        if survey.memberCount == 2 {
            checks.append(
                Check(
                    "galera", .warning,
                    "two nodes have no majority when one fails; add a third or an arbitrator (garbd)"))
        }
        return checks + between(seen)
    }

    private static func unreachable(_ survey: NodeSurvey) -> [Check] {
        let isComplete = survey.memberCount > 0 && survey.unreachableMembers.isEmpty
        return survey.unreachableMembers.map { Check("galera", .failed, $0) }
            + survey.failures.map { address, error in
                isComplete
                    ? Check(
                        "galera", .warning,
                        "\(address) is not in the cluster (\(error)); start it, or remove it from [[galera.endpoint]]")
                    : Check(
                        "galera", .failed,
                        "\(address) can't be asked: \(error); check galera.endpoint and database.user")
            }
    }

    /// Settings with which confirmed writes get lost.
    private static func safety(_ node: NodeSurvey.Node) throws(SQLError) -> [Check] {
        // A wrong wsrep_gtid_mode is among the other settings.
        var checks = try ReplicationFilter.read(node.session).filter { $0.name != "wsrep_gtid_mode" }.map {
            Check("galera", .failed, "\(node.name): \($0.effect); \($0.remedy)")
        }
        if try GaleraProbe.startedReadOnly(node.session) == false {
            checks.append(Check("galera", .warning, startsWritable(node.name)))
        }
        return checks
    }

    static func startsWritable(_ nodes: String) -> String {
        "\(nodes) started without read_only. After a restart, such a node can take writes that never reach the primary "
            + "site. Put read_only = ON under [mariadb] for the next start; the agent makes the primary site writable"
    }

    private func account(_ node: NodeSurvey.Node) throws(SQLError) -> [Check] {
        var warnings: [String] = []
        if try !Self.mayDoEverything(node.session) {
            warnings.append(
                "the agent's account may not do all that `wolfscale verify` and `wolfscale bridge reload` need; run "
                    + "`wolfscale bridge prepare`")
        } else if !isRunningAgent, try node.session.query("SELECT CURRENT_USER()").scalar?.hasSuffix("@%") == true {
            warnings.append("the agent's account can log in from any host; run `wolfscale bridge prepare` to limit it")
        }
        return warnings.map { Check("galera", .warning, "\(node.name): \($0)") }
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

    private func settings(_ name: String, _ found: [String: String]) -> [Check] {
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
        return checks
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

extension Configuration {
    /// Where the discovery of the Galera nodes starts.
    var galeraAddresses: [PeerAddress] { galera.endpoints.map { PeerAddress(host: $0.host, port: $0.port) } }
}
