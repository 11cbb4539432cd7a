import Foundation
import LabSupport
import MariaDBClient
import Testing

/// Runs the commands and the SQL of docs/bridge/migrate.md.
@Suite(.serialized) struct BridgeMigrationTests {
    @Test(arguments: InstallationScenario.Positioning.allCases)
    func aCircularPairBecomesABridgeSwitchesOverAndGoesBack(positioning: InstallationScenario.Positioning) throws {
        var scenario: InstallationScenario = InstallationScenario(
            standby: .replicated(.circular, positioning, .running))
        if positioning == .gtid {
            scenario.a = ExistingCluster(.twoClusterGuide, serverID: 10, domain: 1)
            scenario.b = ExistingCluster(.twoClusterGuide, serverID: 20, domain: 2)
        }
        scenario.satisfyNativeReplication()
        let lab: InstallationLab = try InstallationLab(name: "migrate", scenario: scenario)
        defer { lab.remove() }
        try LabTests.run(onFailure: lab.printLogs) {
            try lab.startProduction()
            try Self.moveToTheBridge(lab)
            for node in [lab.native.source, lab.native.target] {
                #expect(try node.execute("SHOW SLAVE STATUS").rows == [], "\(node.name) still has its native channel")
            }
            try lab.switchOver()
            try Self.goBack(lab, primary: lab.bridge.b, standby: lab.bridge.a)
            try lab.load.waitForWrites()
            try lab.stopLoadAndCheck()

            // The channel in the other direction works too.
            try lab.native.source.execute("SET GLOBAL read_only = OFF")
            try lab.load.start(at: lab.bridge.a)
            try lab.stopLoadAndCheck()
            for node in [lab.native.source, lab.native.target] { try NativeTopology.requireRunningChannel(on: node) }
        }
    }

    private static func moveToTheBridge(_ lab: InstallationLab) throws {
        let scripts: [String] = try blocks(of: "sh", under: "Move to the bridge")
        try #require(scripts.count == 2)
        for (site, script) in zip([BridgeOperator.Site.a, .b], scripts) {
            for line in script.split(separator: "\n") {
                let command: Substring = line.replacing(
                    "galera-\(site)1.example.com", with: lab.dba.cluster(site).nodes[0].address
                )
                .replacing("wolfscale.cnf", with: lab.dba.optionFile(site))
                let arguments: [String] = command.split(separator: " ").dropFirst().map(String.init)
                switch Array(arguments.prefix(2)) {
                // In place of `wolfscale-setup`, the lab starts the agents without systemd and certificates.
                case ["--yes"]: try lab.dba.startAgent(site, .bootstrap)
                case ["--yes", "--join"]: try lab.dba.startAgent(site, .join(lab.bridge.joinAddress))
                case ["cert", "token"]: continue
                case ["bridge", "check"]: try lab.dba.run(arguments + lab.dba.adminOptions, at: nil)
                case ["bridge", "prepare"]: try lab.dba.run(arguments + lab.dba.adminOptions, at: site)
                case ["bridge", "adopt"]: try lab.dba.run(arguments + ["--yes"], at: site)
                default: try lab.dba.run(arguments, at: site)
                }
                try lab.load.waitForWrites()
            }
        }
    }

    private static func goBack(_ lab: InstallationLab, primary: GaleraCluster, standby: GaleraCluster) throws {
        let scripts: [String] = try blocks(of: "sql", under: "Go back to native replication")
        try #require(scripts.count == 3)
        for agent in lab.bridge.agents { agent.endAgent() }
        // The standby site is behind when its native channel starts.
        try lab.load.waitForWrites()
        try run(scripts[0], on: standby, from: primary, in: lab) {
            let domain: String = "\(primary.domain)-"
            return try gtids("gtid_binlog_pos", at: primary).filter { !$0.hasPrefix(domain) }
                + gtids("gtid_slave_pos", at: standby).filter { $0.hasPrefix(domain) }
        }
        try run(scripts[1], on: primary, from: standby, in: lab) { try gtids("gtid_binlog_pos", at: standby) }
        for node in standby.nodes { try lab.dba.run(sql: String(scripts[2].prefix { $0 != ";" }), on: node) }
    }

    /// Runs the statements one by one, with the lab's values in place of the page's examples.
    private static func run(
        _ script: String, on target: GaleraCluster, from source: GaleraCluster, in lab: InstallationLab,
        position: () throws -> [String]
    ) throws {
        let node: GaleraNode = source.nodes[0]
        let filled: String = script.replacing(/galera-\w+\.example\.com/, with: node.place.host)
            .replacing("3306", with: "\(node.port)").replacing("'repl'", with: "'\(node.login.user)'")
            .replacing("'secret'", with: "'\(node.login.password)'").replacing(/= \(\d\)/, with: "= (\(source.domain))")
        for statement in filled.split(separator: ";\n") {
            try lab.dba.run(
                sql: String(statement).replacing("POSITION", with: position().joined(separator: ",")),
                on: target.nodes[0])
        }
    }

    private static func gtids(_ variable: String, at cluster: GaleraCluster) throws -> [String] {
        try cluster.nodes[0].execute("SELECT @@\(variable)").scalar?.components(separatedBy: ",") ?? []
    }

    private static func blocks(of language: String, under heading: String) throws -> [String] {
        let path: String = Lab.repository + "/docs/bridge/migrate.md"
        let sections: [String] = try String(contentsOfFile: path, encoding: .utf8).components(separatedBy: "\n## ")
        let section: String = try #require(sections.first { $0.hasPrefix(heading + "\n") })
        return section.components(separatedBy: "```\(language)\n").dropFirst().map {
            $0.components(separatedBy: "```")[0]
        }
    }
}
