import Foundation
import LabSupport
import MariaDBClient
import Testing

@Suite(.serialized) struct BridgeBackupTests {
    @Test func aDroppedTableIsBackAtBothSitesAfterTheManualsSteps() throws {
        try Self.withBackups("bridge-table") { lab in
            try lab.start()
            let (a, b) = (try lab.a.anyNode().client(), try lab.b.anyNode().client())
            try a.query("CREATE TABLE orders (id INT PRIMARY KEY, state INT)")
            try a.query("INSERT INTO orders SELECT seq, 0 FROM seq_1_to_100")
            try Lab.eventually("the standby site makes the backups") {
                try Self.run(lab.agentA, "backup", "now")
                return try lab.agentA.listBackups().last?.node == lab.agentB.id
            }
            // The log after the backup has both sites' GTID domains, whose order matters.
            try a.query("UPDATE orders SET state = state + 1")
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try lab.waitUntil(lab.agentB, is: "primary")
            try b.query("UPDATE orders SET state = state * 7")
            try b.query("DROP TABLE orders")

            var gtid = ""
            for step in try Self.manualCommands(under: "### Bring back a dropped table") {
                let command = step.replacing("sudo wolfscale", with: Lab.agent).replacing("1-101-4711", with: gtid)
                try Lab.eventually("the drop is at the standby site") {
                    try a.query("SHOW TABLES LIKE 'orders'").rows.isEmpty
                }
                let output = try Lab.run("sh", ["-c", "\(command) --config \(lab.agentA.configuration)"]).output
                if let found = output.firstMatch(of: /--to-gtid (\S+)/) { gtid = String(found.1) }
            }
            for site in [a, b] {
                try Lab.eventually("the table is back") {
                    try site.query("SELECT SUM(state) FROM orders").scalar == "700"
                }
            }

            // After a forced failover, the old backups reach into the new era.
            try lab.waitUntilEqualPositions(from: lab.b)
            let old = try lab.agentA.listBackups().map(\.id)
            lab.agentB.endAgent(SIGKILL)
            try lab.forceFailover(to: lab.agentA)
            try a.query("UPDATE orders SET state = state + 1")
            let moment = try Self.awaitRestorableMoment(lab.agentA)
            let new = try Lab.eventually("the new era has a backup") {
                try lab.agentA.listBackups().first { !old.contains($0.id) }
            }
            lab.agentA.endAgent()
            try Self.run(lab.agentA, "backup", "delete", new.id)
            let sum = try lab.agentA.inspectBackup(["--to", moment]) {
                try $0.query("SELECT SUM(state) FROM shop.orders").scalar
            }
            #expect(sum.value == "800")
        }
    }

    @Test func aSingleClusterIsRestoredIntoAnEmptyOneWhichThenLoadsASecondSite() throws {
        try Self.withBackups("bridge-restore") { lab in
            try lab.startClusters()
            try lab.b.restart(lab.b.addNode())
            try BridgeTests.makeExistingData(lab.a)
            let session = try lab.a.anyNode().administrator()
            try session.query("DROP TABLE shop.large")
            try session.query("CREATE USER mariabackup@localhost IDENTIFIED BY 'a'")
            try lab.agentA.start(.bootstrap)
            _ = try Self.awaitRestorableMoment(lab.agentA)
            let status = try Self.run(lab.agentA, "status")
            #expect(status.hasPrefix("Healthy"), "\(status)")

            // The agent cannot date what is written while it is down.
            lab.agentA.endAgent(SIGKILL)
            try session.query("INSERT INTO old.items (id) VALUES (8)")
            let unseen = Date(timeIntervalSince1970: Date().timeIntervalSince1970.rounded(.up))
            Thread.sleep(until: unseen)
            try lab.agentA.start(.again)
            let moment = try Self.awaitRestorableMoment(lab.agentA)
            #expect(try !lab.agentA.listBackups().contains { $0.covers(unseen) })
            try LabTests.requireRefusal(
                lab.agentB, ["restore", "--to", unseen.formatted(.iso8601)], saying: ["--to-gtid"])
            try session.query("DELETE FROM old.items")
            #expect(try Self.run(lab.agentA, "backup", "check").contains("compared with this host's"))
            try LabTests.requireRefusal(lab.agentA, ["restore"], saying: ["never overwrites"])
            try Self.continuesWithANewBackupAfterLostBinlogs(lab, session)
            lab.agentA.endAgent()

            try lab.b.nodes[0].administrator().query("CREATE USER mariabackup@localhost IDENTIFIED BY 'b'")
            try Self.interruptARestore(lab)
            try lab.b.nodes[0].administrator().query("CREATE USER newcomer")
            let output = try Self.run(lab.agentB, "restore", "--to", moment)
            #expect(output.contains("kept, although the backup lacks it: account newcomer@%"), "\(output)")
            #expect(output.contains("password and privileges: account mariabackup@localhost"), "\(output)")
            for node in lab.b.nodes {
                let query = "SELECT User FROM mysql.user WHERE authentication_string = PASSWORD('b')"
                #expect(try node.administrator().query(query).scalar == "mariabackup")
            }
            #expect(!output.contains("not restored"), "\(output)")
            for node in lab.b.nodes { try Self.expectRestoredData(at: node) }
            #expect(try lab.b.nodes[0].administrator().query("SELECT status FROM mysql.event").scalar == "ENABLED")

            // Site A still has the old history, and becomes the standby site of the restored cluster.
            try FileManager.default.removeItem(atPath: lab.agentA.dataDirectory)
            for agent in lab.agents { try Lab.run("sed", ["-i", "/^destination/d", agent.configuration]) }
            try lab.agentB.start(.bootstrap)
            try lab.waitUntil(lab.agentB, is: "primary")
            try lab.agentA.start(.join(lab.agentB.address))
            try lab.waitUntil(lab.agentA, is: "provisioning")
            try Self.run(lab.agentA, "bridge", "reload", "--yes")
            try lab.b.nodes[1].administrator().query("CREATE TABLE old.later (id INT PRIMARY KEY)")
            _ = try Lab.eventually("site A follows") { try session.query("SELECT * FROM old.later") }
            try Self.expectRestoredData(at: lab.a.nodes[0])
        }
    }

    private static func continuesWithANewBackupAfterLostBinlogs(_ lab: BridgeLab, _ session: SQLSession) throws {
        lab.agentA.endAgent()
        try session.query("INSERT INTO old.items (id) VALUES (9)")
        let lostAt = Date()
        try session.query("FLUSH LOCAL BINARY LOGS")
        let newest = try #require(try session.query("SHOW BINARY LOGS").rows.last?[0])
        try Lab.eventually("the old binlogs are gone") {
            try session.query("PURGE BINARY LOGS TO '\(newest)'")
            return try session.query("SHOW BINARY LOGS").rows.count == 1
        }
        try lab.agentA.start(.again)
        try Lab.eventually("a new backup is restorable", every: .milliseconds(300)) {
            try lab.agentA.listBackups().last?.until ?? lostAt > lostAt
        }
        #expect(try #require(try lab.agentA.listBackups().first?.until) < lostAt)
    }

    /// Site B rejects one table after it has created others. No bridge may start on that part of the data.
    private static func interruptARestore(_ lab: BridgeLab) throws {
        let nodes = try lab.b.nodes.map { try $0.administrator() }
        for node in nodes { try node.query("SET GLOBAL innodb_force_primary_key = ON") }
        try LabTests.requireRefusal(lab.agentB, ["restore"], saying: ["old.keyless", "Run the command again"])
        for node in nodes { try node.query("SET GLOBAL innodb_force_primary_key = OFF") }
        #expect(try nodes[0].query("SELECT COUNT(*) FROM old.items").scalar == "0")
        try LabTests.requireRefusal(lab.agentB, ["start", "--bootstrap"], saying: ["`wolfscale restore` again"])
    }

    private static func expectRestoredData(at node: GaleraNode) throws {
        let session = try node.administrator()
        #expect(try session.query("SELECT id, t, e FROM old.seen").rows == [["7", "ä'\\", "ü"], ["8", nil, nil]])
        #expect(try session.query("SELECT v, old.twice(21) FROM old.plain").rows == [["not replicated", "42"]])
        #expect(try session.query("SELECT COUNT(*) FROM old.past FOR SYSTEM_TIME ALL").scalar == "2")
        #expect(try session.query("SHOW GRANTS FOR anna").rows.count == 2)
        #expect(try session.query("SELECT User FROM mysql.user WHERE User LIKE 'wolfscale\\_%'").rows == [])
    }

    private static func withBackups(_ name: String, _ body: (BridgeLab) throws -> Void) throws {
        let folder = try Lab.makeFolder("backups")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try Lab.run("sh", ["-c", "cd \(folder) && umask 077 && mkdir store && openssl rand -hex 32 > key"])
        let backup = [
            "destination = \"\(folder)/store\"", "encryption_key_file = \"\(folder)/key\"", "log_interval_seconds = 1",
        ]
        let lab = try BridgeLab(
            name: name, nodes: 1, settings: ["backup": backup, "proxy": ["enabled = true"]],
            timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) { try body(lab) }
    }

    /// A listed moment that has everything written so far.
    private static func awaitRestorableMoment(_ agent: LabNode) throws -> String {
        let earliest = Date() + 1.1
        return try Lab.eventually("the present can be restored", every: .milliseconds(300)) {
            try agent.listBackups().first?.until.flatMap { $0 > earliest ? $0.formatted(.iso8601) : nil }
        }
    }

    @discardableResult
    private static func run(_ agent: LabNode, _ words: String...) throws -> String {
        try Lab.run(Lab.agent, words + ["--config", agent.configuration], within: .seconds(300)).output
    }

    private static func manualCommands(under heading: String) throws -> [String] {
        let manual = Lab.repository + "/docs/run/backup.md"
        let lines = try String(contentsOfFile: manual, encoding: .utf8).components(separatedBy: "\n")
        return lines.drop { $0 != heading }.dropFirst().prefix { !$0.hasPrefix("#") }.filter { $0.hasPrefix("sudo ") }
    }
}
