import Foundation
import LabSupport
import MariaDBClient
import Testing

@Suite(.serialized) struct CopyProofTests {
    private static let differs: String = "rows differ from the log's last changes (1 in shop.events)"

    @Test(.needs(.program("garbd")))
    func aSeedIsRefusedIfGaleraWouldCopyAnotherNodeOrIfItLacksALoggedRow() throws {
        let lab: BridgeLab = try BridgeLab(
            name: "wrong-donor", nodes: 2, serverOptions: ["wsrep_node_name=db"], timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try Self.startPrimarySite(lab)
            let nodes: [GaleraNode] = try lab.a.nodes.sorted { try $0.wsrep("local_index") < $1.wsrep("local_index") }
            let seed: [String] = try Self.seedCommand(lab)

            // The agent wants the node without clients, and Galera takes the first of that name.
            let first: SQLSession = try nodes[0].client()
            try Lab.eventually("both nodes take writes") {
                try nodes.allSatisfy {
                    try lab.agentA.http("GET", "/health/writable?endpoint=\($0.address)").status == 200
                }
            }
            try LabTests.requireRefusal(lab.agentB, seed, saying: ["cannot be the donor", "wsrep_node_name"])
            first.close()

            let second: SQLSession = try nodes[1].client()
            defer { second.close() }
            let log: String = lab.folder + "/seed.log"
            let command: Child = try Child([Lab.agent] + seed, output: .file(log))
            defer { command.end() }
            try Self.loseRow(duringCopyOf: nodes[0])
            #expect(command.wait() == 1)
            let output: String = try String(contentsOfFile: log, encoding: .utf8)
            #expect(output.contains(Self.differs), "\(output)")
            #expect(try FileManager.default.contentsOfDirectory(atPath: lab.folder + "/seeded") == [".wolfscale-seed"])
        }
    }

    @Test(.needs(.program("garbd")))
    func aDonorThatTakesNoLocksOrLeavesTablesOutIsRefused() throws {
        let lab: BridgeLab = try BridgeLab(name: "donor-options", nodes: 1, timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try Self.startPrimarySite(lab)
            let path: String = lab.a.nodes[0].folder + "/my.cnf"
            let usual: String = try String(contentsOfFile: path, encoding: .utf8)
            for (options, message) in [
                ("[sst]\ninno-backup-opts=--no-lock\n", "without backup locks"),
                ("[mariabackup]\ntables-exclude=shop.events\n", "left tables out of the copy, such as shop.events."),
                ("[sst]\ninno-backup-opts=--compress\n", "compresses each file"),
            ] {
                try (usual + options).write(toFile: path, atomically: true, encoding: .utf8)
                try LabTests.requireRefusal(lab.agentB, try Self.seedCommand(lab), saying: [message])
            }
        }
    }

    @Test(.needs(.program("garbd")))
    func aBackupThatLacksALoggedRowIsDiscardedOrFoundByItsCheck() throws {
        let folder: String = try Lab.makeFolder("backups")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        // A file in the place of that folder keeps the agent from unpacking its backups.
        let scratch: String = folder + "/check"
        try "".write(toFile: scratch, atomically: true, encoding: .utf8)
        try FileManager.default.createDirectory(atPath: folder + "/store", withIntermediateDirectories: true)
        let backup: [String] = [
            "destination = \"\(folder)/store\"", "check_dir = \"\(scratch)\"", "log_interval_seconds = 1",
            "method = \"auto\"",
        ]
        let lab: BridgeLab = try BridgeLab(
            name: "backup-proof", nodes: 1, settings: ["backup": backup], timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            let node: GaleraNode = lab.a.nodes[0]
            try Self.startPrimarySite(lab)
            try Self.loseRow(duringCopyOf: node)
            let spoiled: String = try Lab.eventually("the first backup is complete") {
                try lab.agentA.status().backup?.lastCopy
            }
            #expect(try lab.agentA.run("backup", "now").contains("not compared with the log: \(scratch)/"))
            let intact: String = try #require(try lab.agentA.listBackups().last?.id)
            #expect(try lab.agentA.run("backup", "list").contains("may lack rows: \(spoiled), \(intact)."))
            try Lab.eventually("status names both") { try lab.agentA.run("status").contains(spoiled) }

            try FileManager.default.removeItem(atPath: scratch)
            try LabTests.requireRefusal(
                lab.agentA, ["backup", "check"],
                saying: ["the backup \(spoiled) does not stand at its position: \(Self.differs)"])
            #expect(try lab.agentA.run("backup", "list").contains("may lack rows: \(spoiled)."))
            try lab.agentA.run("backup", "delete", spoiled)

            let log: String = lab.folder + "/backup.log"
            let command: Child = try Child(
                [Lab.agent, "backup", "now", "--config", lab.agentA.configuration], output: .file(log))
            defer { command.end() }
            try Self.loseRow(duringCopyOf: node)
            #expect(command.wait() == 0)
            let output: String = try String(contentsOfFile: log, encoding: .utf8)
            #expect(output.contains("it is logical, because") && output.contains(Self.differs), "\(output)")

            #expect(try !lab.agentA.run("backup", "now").contains("about this backup"))
            #expect(try lab.agentA.listBackups().map(\.method) == ["physical", "logical", "physical"])
            #expect(try !lab.agentA.run("backup", "list").contains("may lack rows"))
        }
    }

    private static func startPrimarySite(_ lab: BridgeLab) throws {
        try lab.a.start()
        try lab.a.nodes[0].execute(
            "CREATE TABLE shop.events (id INT AUTO_INCREMENT PRIMARY KEY)",
            // These have other names on disk.
            "CREATE TABLE shop.`a-ü` (id INT PRIMARY KEY)", "CREATE TABLE shop.con (id INT PRIMARY KEY)")
        try lab.agentA.start(.bootstrap)
        try lab.waitUntil(lab.agentA, is: "primary")
    }

    private static func seedCommand(_ lab: BridgeLab) throws -> [String] {
        let data: String = lab.folder + "/seeded"
        try FileManager.default.createDirectory(atPath: data, withIntermediateDirectories: true)
        return ["bridge", "seed", lab.joinAddress, "--datadir", data]
    }

    /// Logs a row, and removes it behind Galera's back, in the ten seconds for which a donor waits before it copies.
    private static func loseRow(duringCopyOf node: GaleraNode) throws {
        try Lab.eventually("\(node.name) is the donor") { try node.wsrep("local_state") == "2" }
        try node.execute(
            "INSERT INTO shop.events VALUES ()", "SET SESSION wsrep_on = OFF, sql_log_bin = 0",
            "DELETE FROM shop.events")
    }
}
