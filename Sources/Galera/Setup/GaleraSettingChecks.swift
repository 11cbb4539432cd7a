import ClusterCore
import Config
import Foundation
import MariaDBClient
import Platform
import Probes
import WANLink

/// Checks that the Galera nodes have the settings that a bridge needs. Each finding names its remedy.
package struct GaleraSettingChecks {
    let configuration: Configuration
    private let addresses: [PeerAddress]
    /// A running agent first corrects the settings that it can, and skips the checks that its probes already cover.
    private let isRunningAgent: Bool

    /// Creates the read-only checks of `wolfscale validate`.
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

    package func run() -> [DiagnosticCheck] {
        guard configuration.replication.mode == .async, configuration.node.role.hasDatabase else { return [] }
        let login: SQLLogin
        do { login = try SQLLogin(agentOf: configuration) } catch { return [.failed("\(error)")] }
        let survey = GaleraNodeSessions(from: addresses, login: login, initStatements: GaleraProbe.initStatements)
        defer { survey.close() }
        if isRunningAgent { RequiredGaleraSetting.correct(survey.nodes) }
        var checks = programs() + (isRunningAgent ? [] : Self.unreachable(survey))
        var seen: [GaleraNodeSessions.ConnectedNode] = []
        for node in survey.nodes {
            do {
                let node = try node.readingSettings()
                let findings =
                    try settings(node.name, node.settings)
                    + GaleraAgentAccount.checks(node, isRunningAgent: isRunningAgent)
                    + (isRunningAgent ? [] : Self.safety(node))
                    + Self.otherEngines(node.name, mode: node.settings["wsrep_mode"] ?? "")
                let isFine = !findings.contains { $0.result == .failed }
                checks +=
                    (isFine ? [DiagnosticCheck("galera", .ok, "\(node.name) is set as a bridge needs it")] : [])
                    + findings
                if seen.isEmpty { checks += try tables(node.session) }
                seen.append(node)
            } catch {
                if !isRunningAgent { checks.append(.failed("cannot check \(node.name): \(error)")) }
            }
        }
        if survey.memberCount == 2 {
            checks.append(
                .warning("two nodes have no majority when one fails; add a third or an arbitrator (garbd)"))
        }
        return checks + consistency(seen)
    }

    private static func unreachable(_ survey: GaleraNodeSessions) -> [DiagnosticCheck] {
        let isComplete = survey.memberCount > 0 && survey.unreachableMembers.isEmpty
        return survey.unreachableMembers.map { .failed($0) }
            + survey.failures.map { address, error in
                isComplete
                    ? .warning(
                        "\(address) is not in the cluster (\(error)); start it, or remove it from [[galera.endpoint]]")
                    : .failed("\(address) can't be asked: \(error); check galera.endpoint and database.user")
            }
    }

    /// Checks for settings that can lose committed writes.
    private static func safety(_ node: GaleraNodeSessions.ConnectedNode) throws(SQLError) -> [DiagnosticCheck] {
        var checks = try filters(on: node.name, node.session).map(DiagnosticCheck.failed)
        if try GaleraProbe.startedReadOnly(node.session) == false {
            checks.append(.warning(startsWritable(node.name)))
        }
        return checks
    }

    /// Describes each replication filter of a node, with its remedy. ``RequiredGaleraSetting`` covers `wsrep_gtid_mode`.
    static func filters(on node: String, _ session: SQLSession) throws(SQLError) -> [String] {
        try ReplicationFilter.read(session).filter { $0.name != "wsrep_gtid_mode" }
            .map { "\(node): \($0.effect); \($0.remedy)" }
    }

    static func startsWritable(_ nodes: String) -> String {
        "\(nodes) started without read_only. After a restart, such a node can take writes that never reach the primary "
            + "site. Put read_only = ON under [mariadb] for the next start; the agent makes the primary site writable"
    }

    /// Warns of MyISAM and Aria replication. Galera replicates such rows only from clients, not from a replica channel.
    static func otherEngines(_ name: String, mode: String) -> [DiagnosticCheck] {
        guard mode.contains("REPLICATE_MYISAM") || mode.contains("REPLICATE_ARIA") else { return [] }
        let text =
            "\(name): with wsrep_mode = \(mode), rows of MyISAM and Aria tables reach only one node of the other site. "
            + "Its other nodes lack them. Convert each such table at the primary site: ALTER TABLE … ENGINE=InnoDB"
        return [.warning(text)]
    }

    private func programs() -> [DiagnosticCheck] {
        guard MariaDBExecutable.find("mariadb-binlog") == nil else { return [] }
        return [
            .warning(
                "mariadb-binlog is not installed on this host. Without it, the agent cannot export the transactions of a site that "
                    + "has diverged. On Debian: apt-get install mariadb-client")
        ]
    }

    private func settings(_ name: String, _ found: [String: String]) -> [DiagnosticCheck] {
        var checks = RequiredGaleraSetting.unmet(found).map { setting in
            let now = found[setting.name] ?? "missing"
            let remedy =
                setting.isDynamic
                ? "SET GLOBAL \(setting.name)=\(setting.value), and put it" : "put \(setting.name)=\(setting.value)"
            return DiagnosticCheck(
                "galera", setting.isRequired ? .failed : .warning,
                "\(name): \(setting.name) is \(now): \(setting.reason); \(remedy) under [mariadb]")
        }
        if let own = found["gtid_domain_id"], own == found["wsrep_gtid_domain_id"] {
            checks.append(
                .failed(
                    "\(name): gtid_domain_id is the cluster's own (\(own)), so a local write could take the GTID of another; SET GLOBAL "
                        + "gtid_domain_id to a number of its own on each node, as \(own)01, and put it under [mariadb]")
            )
        }
        return checks
    }

    private func consistency(_ seen: [GaleraNodeSessions.ConnectedNode]) -> [DiagnosticCheck] {
        var checks: [DiagnosticCheck] = []
        func values(_ variable: String) -> String {
            seen.map { "\($0.name) has \($0.settings[variable] ?? "none")" }.joined(separator: ", ")
        }
        for variable in ["wsrep_gtid_domain_id", "server_id"] where Set(seen.map { $0.settings[variable] }).count > 1 {
            checks.append(
                .failed("\(variable) must be the same on all nodes of one cluster: \(values(variable))"))
        }
        let own = seen.compactMap { $0.settings["gtid_domain_id"] }
        if Set(own).count < own.count {
            checks.append(
                .failed(
                    "gtid_domain_id must differ from node to node: \(values("gtid_domain_id")); SET GLOBAL gtid_domain_id=N"
                ))
        }
        return checks
    }

    private func tables(_ session: SQLSession) throws(SQLError) -> [DiagnosticCheck] {
        var checks: [DiagnosticCheck] = []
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
                .warning(
                    "tables without a primary key are slow to apply and can't be deleted from in Galera: "
                        + keyless.joined(separator: ", ")))
        }
        let foreign = try DatabaseProbe.nonTransactionalTables(session, limit: 20)
        if !foreign.isEmpty {
            checks.append(
                .warning(
                    "tables outside InnoDB are not replicated by Galera, and not shipped: "
                        + foreign.map(\.description).joined(separator: ", ") + "; ALTER TABLE … ENGINE=InnoDB"))
        }
        return checks
    }
}

extension DiagnosticCheck {
    fileprivate static func failed(_ message: String) -> DiagnosticCheck { DiagnosticCheck("galera", .failed, message) }
    fileprivate static func warning(_ message: String) -> DiagnosticCheck {
        DiagnosticCheck("galera", .warning, message)
    }
}

extension Configuration {
    /// Where the discovery of the Galera nodes starts.
    var galeraAddresses: [PeerAddress] { galera.endpoints.map { PeerAddress(host: $0.host, port: $0.port) } }
}

struct RequiredGaleraSetting {
    var name: String
    var value: String
    /// Whether a wrong value fails the check, instead of causing a warning.
    var isRequired = true
    /// Whether `SET GLOBAL` can change the setting without a restart.
    var isDynamic = true
    var reason: String

    static let all = [
        RequiredGaleraSetting(name: "wsrep_on", value: "ON", isDynamic: false, reason: "it is not a Galera node"),
        RequiredGaleraSetting(name: "log_bin", value: "ON", isDynamic: false, reason: "the bridge reads the binlog"),
        RequiredGaleraSetting(name: "binlog_format", value: "ROW", reason: "Galera and the bridge need rows"),
        RequiredGaleraSetting(
            name: "log_slave_updates", value: "ON", isDynamic: false,
            reason: "each node's binlog must hold what the others wrote"),
        RequiredGaleraSetting(
            name: "wsrep_gtid_mode", value: "ON", reason: "a transaction must have the same GTID on every node"),
        RequiredGaleraSetting(name: "binlog_checksum", value: "CRC32", reason: "events are checked on the way"),
        RequiredGaleraSetting(
            name: "binlog_row_image", value: "FULL", isRequired: false,
            reason: "rows without a key can't be found otherwise"
        ),
        RequiredGaleraSetting(
            name: "log_bin_trust_function_creators", value: "ON",
            reason: "without it, a CREATE FUNCTION at the other site stops the bridge with error 1418"),
        RequiredGaleraSetting(
            name: "gtid_strict_mode", value: "OFF", isRequired: false,
            reason: "with parallel appliers and schema changes it can dead-lock (MDEV-27568)"),
    ]

    /// The server variables that the checks and `wolfscale bridge prepare` read.
    static let variables =
        all.map(\.name) + [
            "server_id", "gtid_domain_id", "wsrep_gtid_domain_id", "wsrep_mode", "log_bin_basename", "datadir",
        ]

    static func unmet(_ found: [String: String]) -> [RequiredGaleraSetting] {
        all.filter { found[$0.name]?.uppercased() != $0.value }
    }

    /// The `gtid_domain_id` for a node's local transactions, which Galera does not replicate.
    static func localDomain(cluster: UInt32, node: Int) -> UInt32 { cluster &* 1_000 &+ UInt32(clamping: node + 1) }

    static func isLocalDomain(_ domain: UInt32, ofAny clusters: Set<UInt32>) -> Bool {
        domain > 1_000 && clusters.contains(domain / 1_000)
    }

    /// Gives each node a distinct `gtid_domain_id`, and turns `log_bin_trust_function_creators` on. A restart resets
    /// these, because the nodes share one option file. The checks report what could not be set.
    static func correct(_ nodes: [GaleraNodeSessions.ConnectedNode]) {
        let found = nodes.compactMap { try? $0.readingSettings() }
        var taken = Set(found.compactMap { $0.settings["gtid_domain_id"].flatMap { UInt32($0) } })
        var kept: Set<UInt32> = []
        for (index, node) in found.enumerated() {
            if node.settings["log_bin_trust_function_creators"]?.uppercased() == "OFF" {
                _ = try? node.session.query("SET GLOBAL log_bin_trust_function_creators = ON")
            }
            guard let cluster = node.settings["wsrep_gtid_domain_id"].flatMap({ UInt32($0) }),
                let own = node.settings["gtid_domain_id"].flatMap({ UInt32($0) })
            else { continue }
            if own != 0, own != cluster, kept.insert(own).inserted { continue }
            var domain = localDomain(cluster: cluster, node: index)
            while !taken.insert(domain).inserted { domain &+= 1 }
            _ = try? node.session.query("SET GLOBAL gtid_domain_id = \(domain)")
        }
    }
}
