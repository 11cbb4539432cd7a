import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import Platform
import Probes
import ServerSettings
import WANLink

/// Checks that the Galera nodes have the settings that a bridge needs. Each finding names its remedy.
package struct GaleraSettingChecks {
    let configuration: Configuration
    private let addresses: [PeerAddress]
    /// A running agent skips the checks that its probes already cover.
    private let isRunningAgent: Bool
    /// The cluster whose settings are corrected first, as far as possible.
    private var corrected: GaleraClusterIdentity?
    /// Reports each correction.
    private var logger: Logger?

    /// Creates the read-only checks of `wolfscale validate`.
    package init(_ configuration: Configuration) {
        self.configuration = configuration
        addresses = configuration.galeraAddresses
        isRunningAgent = false
    }

    init(
        _ configuration: Configuration, ofRunningAgentAt addresses: [PeerAddress],
        correcting cluster: GaleraClusterIdentity?, logger: Logger? = nil
    ) {
        self.configuration = configuration
        self.addresses = addresses
        isRunningAgent = true
        (corrected, self.logger) = (cluster, logger)
    }

    package func run() -> [DiagnosticCheck] {
        guard configuration.replication.mode == .async, configuration.node.role.hasDatabase else { return [] }
        let login: SQLLogin
        do { login = try SQLLogin(agentOf: configuration) } catch { return [.failed("\(error)")] }
        var survey = GaleraSurvey(from: addresses, login: login)
        defer { survey.close() }
        var checks = programs()
        if let corrected, let failures = correct(survey, of: corrected) {
            checks += failures.map { DiagnosticCheck("galera", .warning, $0) }
            survey.close()
            survey = GaleraSurvey(from: addresses, login: login)
        }
        if !isRunningAgent {
            checks += Self.unreachable(survey.sessions) + survey.unreadable.map(DiagnosticCheck.failed)
            checks += RefusedAgentLogin.checks(survey.sessions.failures, user: login.user)
            if let mixed = survey.mixedClusters { return checks + [.failed(mixed)] }
            checks += Self.channels(survey.nodes.topology) + GaleraReleaseCheck.findings(survey.nodes)
        }
        // A running agent reads the variables far more often than it runs these checks.
        let variables: [DiagnosticCheck] =
            isRunningAgent ? [] : survey.nodes.settingFindings(isInBridge: configuration.hasLog).afterPreparation
        for (index, node) in survey.nodes.enumerated() {
            do {
                let findings: [DiagnosticCheck] = try check(node, survey[node])
                if !(findings + variables).contains(where: { $0.result == .failed }) {
                    checks.append(DiagnosticCheck("galera", .ok, "\(node.name) is set as a bridge needs it"))
                }
                checks += findings
                if index == 0 { checks += try Self.tables(of: node, survey[node].session) }
            } catch {
                if !isRunningAgent { checks.append(.failed("cannot check \(node.name): \(error)")) }
            }
        }
        return checks + variables + Self.majority(survey.sessions.memberCount) + consistency(survey.nodes)
    }

    private func check(_ node: SurveyedNode, _ connection: GaleraNodeSessions.ConnectedNode) throws(SQLError)
        -> [DiagnosticCheck]
    {
        var findings = identifiers(of: node)
        findings += try GaleraAgentAccount.checks(connection, isRunningAgent: isRunningAgent)
        if !isRunningAgent {
            findings += Self.filters(on: node).map(DiagnosticCheck.failed)
            if try GaleraProbe.startedReadOnly(connection.session) == false {
                findings.append(.warning(Self.startsWritable(node.name)))
            }
        }
        return findings
    }

    /// Gives each node of `cluster` a distinct `gtid_domain_id`, and turns `log_bin_trust_function_creators` on. A
    /// restart resets these, because the nodes share one option file.
    ///
    /// - Returns: The corrections that failed, with the reasons; nil if none was needed.
    private func correct(_ survey: GaleraSurvey, of cluster: GaleraClusterIdentity) -> [String]? {
        let nodes = survey.nodes.filter { $0.seen.stateID == cluster.stateID }
        let domains = NodeLocalDomain.changes(nodes, cluster: cluster.domain)
        var wasNeeded = false
        var failures: [String] = []
        for node in nodes {
            let trust = "log_bin_trust_function_creators"
            let assignments: [SQL?] = [
                domains[node.name].map { "gtid_domain_id = \($0)" },
                node.settings[trust] == "OFF" ? "\(word: trust) = ON" : nil,
            ]
            for case let assignment? in assignments {
                do {
                    try survey[node].session.query("SET GLOBAL \(assignment)")
                    logger?.notice(
                        "\(node.name) had a setting that the bridge cannot work with; the agent has set \(assignment.text)"
                    )
                } catch {
                    failures.append(
                        """
                        \(node.name): the agent cannot correct a setting: \(error). Run `wolfscale bridge prepare` \
                        at this site
                        """)
                }
                wasNeeded = true
            }
        }
        return wasNeeded ? failures : nil
    }

    static func majority(_ members: Int) -> [DiagnosticCheck] {
        members == 2
            ? [.warning("two nodes have no majority when one fails; add a third or an arbitrator (garbd)")] : []
    }

    static func channels(_ topology: SiteTopology) -> [DiagnosticCheck] {
        topology.channels.map {
            .warning(
                "found \($0). If it comes from the other site, leave it until `wolfscale bridge adopt` replaces it. "
                    + "If it comes from a third server, the bridge does not ship its writes")
        }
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

    /// Describes each replication filter of a node, with its remedy. ``SettingFindings`` covers `wsrep_gtid_mode`.
    static func filters(on node: SurveyedNode) -> [String] {
        node.seen.filters.filter { $0.name != "wsrep_gtid_mode" }.map { "\(node.name): \($0.effect); \($0.remedy)" }
    }

    static func startsWritable(_ nodes: String) -> String {
        "\(nodes) started without read_only. After a restart, such a node can take writes that never reach the primary "
            + "site. Make sure that it has the option file of `wolfscale bridge prepare`, with read_only = ON. No restart is "
            + "needed, but this warning stays until the next one"
    }

    private func programs() -> [DiagnosticCheck] {
        guard MariaDBExecutable.find("mariadb-binlog") == nil else { return [] }
        return [
            .warning(
                "the agent cannot export the transactions of a site that has diverged, because "
                    + MariaDBExecutable.absence(of: "mariadb-binlog"))
        ]
    }

    private func identifiers(of node: SurveyedNode) -> [DiagnosticCheck] {
        let (name, found): (String, [String: String]) = (node.name, node.settings)
        var checks: [DiagnosticCheck] = []
        if node.seen.isUnpreparedServer {
            checks.append(.failed("\(name) is an ordinary server without a site id; run `wolfscale bridge prepare`"))
        }
        if !node.seen.isOrdinaryServer, let own = found["gtid_domain_id"], own == found["wsrep_gtid_domain_id"] {
            checks.append(
                .failed(
                    "\(name): gtid_domain_id is the cluster's own (\(own)), so a local write could take the GTID of another; SET GLOBAL "
                        + "gtid_domain_id to a number of its own on each node, as \(own)01, and put it under [mariadb]")
            )
        }
        return checks
    }

    private func consistency(_ seen: [SurveyedNode]) -> [DiagnosticCheck] {
        var checks: [DiagnosticCheck] = []
        func values(_ variable: String) -> String {
            seen.map { "\($0.name) has \($0.settings[variable] ?? "none")" }.joined(separator: ", ")
        }
        if Set(seen.map(\.seen.domain)).count > 1 {
            let variable = "wsrep_gtid_domain_id"
            checks.append(
                .failed(
                    """
                    \(variable) must be the same on all nodes of one cluster: \(values(variable)). Correct it with \
                    SET GLOBAL, and in the option file
                    """))
        }
        let own = seen.compactMap { $0.settings["gtid_domain_id"] }
        if Set(own).count < own.count {
            checks.append(
                .failed(
                    """
                    gtid_domain_id must differ from node to node: \(values("gtid_domain_id")). A restart resets it. A \
                    running agent corrects that within seconds; otherwise run `wolfscale bridge prepare` again
                    """
                ))
        }
        return checks
    }

    static func tables(of node: SurveyedNode, _ session: SQLSession) throws(SQLError) -> [DiagnosticCheck] {
        var checks: [DiagnosticCheck] = []
        // A join of these two tables has no index, so its time would grow with the square of the number of tables.
        let keyless = try session.query(
            """
            SELECT BINARY TABLE_SCHEMA, BINARY TABLE_NAME FROM information_schema.TABLES \
            WHERE TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED') AND TABLE_SCHEMA NOT IN \(SiteContents.systemSchemas) \
            EXCEPT SELECT BINARY TABLE_SCHEMA, BINARY TABLE_NAME FROM information_schema.STATISTICS \
            WHERE INDEX_NAME = 'PRIMARY' LIMIT 20
            """
        ).rows.map { "\($0[0] ?? "").\($0[1] ?? "")" }
        if !keyless.isEmpty {
            checks.append(
                .warning(
                    "tables without a primary key are slow to apply and can't be deleted from in Galera: "
                        + keyless.joined(separator: ", ") + "; ALTER TABLE … ADD PRIMARY KEY"))
        }
        if node.seen.isOrdinaryServer { return try checks + GaleraCompatibility.findings(session) }
        let foreign = try DatabaseProbe.nonTransactionalTables(session, limit: 20)
        if !foreign.isEmpty {
            checks.append(
                .warning(
                    "tables outside InnoDB are not replicated by Galera, and not shipped: "
                        + foreign.map(\.description).joined(separator: ", ")
                        + ". To replicate them, \(SettingCatalog.conversionAdvice)"))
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
