import APIModel
import ArgumentParser
import Config
import Foundation
import Galera
import Platform
import Probes
import WANLink

struct BridgeCheckCommand: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "check",
        abstract: "Survey a Galera cluster or an ordinary server, and show what a bridge would change.",
        discussion: """
            It only reads, and needs neither a configuration file nor an agent. Exits with 1 if something must be fixed \
            before `wolfscale bridge create` or `wolfscale bridge join`.
            """)

    @Argument(help: ArgumentHelp("Any node of the cluster.", valueName: "host[:port]")) var node: String
    @OptionGroup var administrator: GaleraAdministratorOptions
    @Option(help: "The number that `bridge prepare` will get at this site.") var number: UInt32?
    @Flag(help: "Connect with TLS.") var tls: Bool = false
    @Option(help: "Connect with TLS, and verify the nodes' certificates with this CA file.") var tlsCA: String?
    @Flag(help: "Print the report as JSON.") var json: Bool = false

    private static let shownSettings: [String] = [
        "version", "server_id", "wsrep_gtid_mode", "wsrep_gtid_domain_id", "gtid_domain_id", "gtid_strict_mode",
        "log_bin",
        "log_slave_updates", "binlog_expire_logs_seconds", "sync_binlog", "innodb_flush_log_at_trx_commit", "time_zone",
        "system_time_zone",
    ]

    func validate() throws { try SiteSetupOptions.validate(number: number) }

    func run() throws {
        guard let address = PeerAddressArgument.mariaDB(node) else {
            throw ValidationError("\(node) is not a valid address; give HOST or HOST:PORT")
        }
        var settings = Configuration()
        settings.proxy.databaseTLS = tlsCA != nil ? .verify : tls ? .required : .off
        settings.proxy.databaseTLSCA = tlsCA
        let report = try BridgeCheckReport(from: address, login: administrator.login(settings), number: number)
        if json { try report.printAsJSON(pretty: true, keys: .convertToSnakeCase) } else { print(Self.render(report)) }
        if report.findings.contains(where: { $0.result == .failed }) { throw ExitCode.failure }
    }

    private static func render(_ report: BridgeCheckReport) -> String {
        let nodes = report.nodes
        let contents = SiteReloadPreview.Contents(
            databases: report.contents.databases, tables: report.contents.tables, bytes: report.contents.bytes)
        let channels = nodes.flatMap(\.channels).map { "\($0), by \($0.usesGTID ? "GTID" : "file and position")" }
        let readers = nodes.flatMap { node in
            node.replicas.map { "\(node.address) has the replica \($0.address) (server_id \($0.serverID))" }
                + node.binlogReaders.map { "\(node.address) sends its binlog to \($0)" }
        }
        let changes =
            ["create the agent's account on each node, unless it exists"]
            + nodes.flatMap { node in node.changes.map { "\(node.address): \($0)" } }
            + (report.isOrdinaryServer ? ["store the site's id in mysql.wolfscale_site, unless it has one"] : [])
            + (report.changesGtids ? ["align the nodes' GTIDs, by a write to mysql.wolfscale_marks"] : [])
            + ["write an option file, with which a node starts read-only until its agent makes it writable"]
        let title: String =
            report.isOrdinaryServer
            ? "Ordinary server \(nodes[0].address)" : "Galera cluster \(report.cluster) (\(report.clusterID))"
        let restarts = nodes.filter { !$0.restartFor.isEmpty }.map {
            "\($0.address): turn on \($0.restartFor.joined(separator: " and "))"
        }
        return [
            "\(title): \(contents.text)", table(nodes, withGalera: !report.isOrdinaryServer),
            section("Channels into the cluster", channels), section("Replicas and binlog readers", readers),
            section("Service accounts, which this site keeps in a copy", report.serviceAccounts),
            "Physical backups and seeds: "
                + (report.physicalCopyObstacle.map { "\(report.isOrdinaryServer ? "no" : "not yet"), because \($0)" }
                    ?? "possible"),
            section("What a copy by SQL cannot reproduce", report.logicalCopyLimits),
            "When WolfScale makes production read-only, and how to end that:\n"
                + "  /usr/share/doc/wolfscale/docs/bridge/fence.md#when-wolfscale-makes-production-read-only",
            section("Findings", report.findings.map { "\($0.result.rawValue): \($0.message)" }),
            section("Setting up a bridge would", changes), section("Changes that need a restart", restarts),
        ].joined(separator: "\n\n")
    }

    private static func table(_ nodes: [BridgeCheckReport.NodeEntry], withGalera: Bool) -> String {
        var table = TextTable(["node"] + nodes.map(\.name))
        table.add(["address"] + nodes.map(\.address))
        table.add(["state"] + nodes.map { "\($0.state), \($0.readOnly ? "read-only" : "writable")" })
        table.add(["GTID position"] + nodes.map(\.gtidPosition))
        for name in shownSettings where withGalera || !name.hasPrefix("wsrep_") {
            table.add([name] + nodes.map { ($0.settings[name] ?? "").replacing(/-MariaDB.*/, with: "") })
        }
        return table.render()
    }

    private static func section(_ title: String, _ lines: [String]) -> String {
        lines.isEmpty ? "\(title): none" : ([title + ":"] + lines).joinedAsLines(indent: "  ")
    }
}
