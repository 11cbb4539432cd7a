import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

/// What a person sees, and can do, when the primary site of a bridge loses a part. The decisions are tested in `SiteSwitchoverPolicyTests`.
@Suite(.serialized)
struct BridgeMoveTests {
    /// The first line of `wolfscale status`, and the conditions below it.
    static func words(_ agent: LabNode) throws -> String {
        let output = try Lab.run(Lab.agent, ["status", "--config", agent.configuration]).output
        return output.components(separatedBy: "\nMEMBER").first ?? output
    }

    private func switchover(_ agent: LabNode, _ options: [String], expecting status: Int32 = 0) throws -> String {
        try Lab.run(Lab.agent, ["switchover", "--config", agent.configuration] + options, expecting: status).output
    }

    private func rows(_ node: GaleraNode, writtenAt name: String) throws -> Int {
        let session = try node.client()
        defer { session.close() }
        return Int(try session.query("SELECT COUNT(*) FROM ticks WHERE node = '\(name)'").scalar ?? "") ?? 0
    }

    @Test func theWritesLeaveASiteWhoseDatabasesAreLostAndComeBack() throws {
        try BridgeTests.withBridge("bridge-databases", nodes: 1) { lab in
            let (a1, b1) = (lab.a.nodes[0], lab.b.nodes[0])
            try BridgeWorkload.prepare(lab.a)
            try Lab.eventually("both sites say that they are healthy") {
                try [lab.agentA, lab.agentB].allSatisfy { try Self.words($0).hasPrefix("Healthy") }
            }
            // Its account ignores read_only.
            let events = try a1.administrator()
            try events.query("SET GLOBAL event_scheduler = ON")
            try events.query(
                "CREATE TABLE \(LabNode.schema).ticks (id INT AUTO_INCREMENT PRIMARY KEY, node VARCHAR(20))")
            try events.query(
                "CREATE EVENT \(LabNode.schema).tick ON SCHEDULE EVERY 1 SECOND DO INSERT INTO \(LabNode.schema).ticks (node) "
                    + "VALUES (@@wsrep_node_name)")
            try events.query("CREATE EVENT \(LabNode.schema).off ON SCHEDULE EVERY 1 SECOND DISABLE DO DO 1")
            try Lab.eventually("the other site knows which events are switched off", within: .seconds(30)) {
                let known = try b1.administrator().query("SELECT COUNT(*) FROM mysql.event").scalar
                return try known == "2" && rows(b1, writtenAt: "a1") > 6
            }

            a1.kill()
            for agent in [lab.agentA, lab.agentB] {
                try Lab.eventually("\(agent.id) names it", within: .seconds(5)) {
                    let text = try Self.words(agent)
                    guard text.hasPrefix("No writes"), text.contains("`wolfscale failover` on agent-b") else {
                        throw LabError(text)
                    }
                    return true
                }
            }
            let refusal = try switchover(lab.agentB, ["--to", "agent-b"], expecting: 1)
            #expect(refusal.contains("`wolfscale failover` on agent-b"), "\(refusal)")
            _ = try switchover(lab.agentB, ["--force", "--yes"])
            try lab.waitUntil(lab.agentB, is: "primary")
            try Lab.eventually("the event runs at the new primary site") { try rows(b1, writtenAt: "b1") > 2 }
            #expect(
                try b1.administrator().query("SELECT status FROM mysql.event WHERE name = 'off'").scalar != "ENABLED")

            try lab.a.startAfterLoss()
            try lab.waitUntil(lab.agentA, is: "replica")
            let before = try rows(b1, writtenAt: "a1")
            try lab.switchOver(to: lab.agentA, at: lab.agentB)
            try Lab.eventually("the event runs at the old site again") { try rows(a1, writtenAt: "a1") > before + 2 }
            let there = try rows(a1, writtenAt: "b1")
            try Lab.eventually("both sites say that they are healthy") {
                try [lab.agentA, lab.agentB].allSatisfy { try Self.words($0).hasPrefix("Healthy") }
            }
            #expect(try rows(a1, writtenAt: "b1") == there, "events run at one site")
        }
    }

    @Test func aClusterThatWasMadeAnewIsLoadedAfterItsWritesAreExported() throws {
        try BridgeTests.withBridge("bridge-anew", nodes: 1) { lab in
            try BridgeWorkload.prepare(lab.a)
            try lab.waitUntilEqualPositions(from: lab.a)
            try lab.b.nodes[0].administrator().query("SET GLOBAL wsrep_mode = 'REPLICATE_MYISAM'")
            let checks = try Lab.run(Lab.agent, ["validate", "--config", lab.agentB.configuration], expecting: nil)
            #expect(checks.output.contains("only one node of the other site"), "\(checks)")

            let before = try lab.b.nodes[0].wsrep("cluster_state_uuid")
            try lab.b.startAnew()
            try #require(try lab.b.nodes[0].wsrep("cluster_state_uuid") != before)
            try lab.b.nodes[0].administrator().query(
                "INSERT INTO \(LabNode.schema).appends VALUES (1, 'b', 'only here')")
            let said = try Lab.run(Lab.agent, ["bridge", "reload", "--yes", "--config", lab.agentB.configuration])
            let folder = try #require(said.output.firstMatch(of: /only this site had are in (\S+)/), "\(said)").1
            #expect(try String(contentsOfFile: folder + "/orphans.sql", encoding: .utf8).contains("only here"))

            try lab.waitUntil(lab.agentB, is: "replica")
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try lab.waitUntil(lab.agentB, is: "primary")
            try lab.b.nodes[0].client().query("INSERT INTO appends VALUES (2, 'b', 'for both')")
            try lab.waitUntilEqualPositions(from: lab.b)
            try lab.requireEqual()
            #expect(try lab.a.nodes[0].client().query("SELECT id FROM appends").rows == [["2"]])
        }
    }

    @Test func aThirdSiteIsLoadedComparedAndTakesTheWrites() throws {
        try BridgeTests.withBridge("bridge-three", nodes: 1) { lab in
            func write(_ id: Int, at cluster: GaleraCluster) throws {
                _ = try Lab.eventually("\(cluster.name) takes writes") {
                    try cluster.nodes[0].client().query("INSERT INTO appends VALUES (\(id), '\(cluster.name)', '')")
                }
                try lab.waitUntilEqualPositions(from: cluster)
                _ = try Lab.eventually("all sites are equal") { try lab.requireEqual() }
            }
            try BridgeWorkload.prepare(lab.a)
            try write(1, at: lab.a)
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try write(2, at: lab.b)
            let c = try lab.addSite("c")
            try write(3, at: lab.b)
            try Lab.run(Lab.agent, ["bridge", "reload", "--yes", "--config", c.agent.configuration])
            try lab.switchOver(to: c.agent, at: lab.agentA)
            try write(4, at: c.cluster)

            // A site that was offline gets C's last write, although C has accepted a later GTID of its own meanwhile.
            try lab.b.nodes[0].stop()
            try c.cluster.nodes[0].client().query("INSERT INTO appends VALUES (40, 'c', '')")
            try lab.switchOver(to: lab.agentA, at: c.agent)
            try lab.waitUntil(c.agent, is: "replica")
            try c.cluster.nodes[0].administrator().query("ANALYZE TABLE \(LabNode.schema).appends")
            try Lab.eventually("all agents know") { lab.tail(c.agent).contains("has logged maintenance") }
            try lab.b.start()
            try write(41, at: lab.a)
            try lab.switchOver(to: c.agent, at: lab.agentA)
            try write(42, at: c.cluster)

            let stray = try lab.b.nodes[0].administrator()
            try stray.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
            try stray.query("INSERT INTO \(LabNode.schema).appends VALUES (99, 'b', '')")
            let verdict = try Lab.run(Lab.agent, ["verify", "--config", c.agent.configuration], expecting: 1).output
            #expect(verdict.contains("agent-b") && verdict.contains("appends"), "\(verdict)")
            try stray.query("DELETE FROM \(LabNode.schema).appends WHERE id = 99")
            try lab.waitUntilEqualPositions(from: c.cluster)

            c.agent.endAgent(SIGKILL)
            c.cluster.nodes[0].kill()
            _ = try Lab.eventually("the site counts as lost") { try switchover(lab.agentA, ["--force", "--yes"]) }
            try write(5, at: lab.a)
        }
    }
}
