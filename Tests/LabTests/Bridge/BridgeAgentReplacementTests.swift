import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

@Suite(.serialized)
struct BridgeAgentReplacementTests {
    @Test func agentsThatAreRestoredFromSnapshotsJoinAgain() throws {
        try BridgeTests.withBridge("bridge-rollback", nodes: 1) { lab in
            let files = FileManager.default
            try lab.a.nodes[0].client().query("CREATE TABLE notes (id SERIAL PRIMARY KEY)")
            for agent in lab.agents {
                agent.endAgent()
                try files.copyItem(atPath: agent.dataDirectory, toPath: agent.folder + "/snapshot")
                try agent.start(.again)
            }
            try lab.waitUntil(lab.agentA, is: "primary")
            try lab.waitUntil(lab.agentB, is: "replica")
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            let (production, standby) = (try lab.b.nodes[0].client(), try lab.a.nodes[0].client())

            for (agent, node, role) in [
                (lab.agentA, lab.a.nodes[0], "replica"), (lab.agentB, lab.b.nodes[0], "primary"),
            ] {
                try Lab.eventually("\(agent.id) has recorded the switchover") {
                    let query = "SELECT 1 FROM mysql.wolfscale_primary WHERE primary_agent = '\(lab.agentB.id)'"
                    return try !node.execute(query).rows.isEmpty
                }
                agent.endAgent(SIGKILL)
                try files.removeItem(atPath: agent.dataDirectory)
                try files.moveItem(atPath: agent.folder + "/snapshot", toPath: agent.dataDirectory)
                try agent.start(.again)
                try Lab.eventually("\(agent.id) has joined again as the \(role)") {
                    #expect(throws: Never.self) { try production.query("INSERT INTO notes VALUES ()") }
                    #expect(throws: SQLError.self) { try standby.query("INSERT INTO notes VALUES ()") }
                    return try lab.tail(agent, lines: .max).contains("state is outdated")
                        && agent.status().database.state == role
                }
                try lab.waitUntilEqualPositions(from: lab.b)
                try lab.requireEqual()
                #expect(try files.contentsOfDirectory(atPath: agent.dataDirectory + "/orphans").isEmpty)
            }
        }
    }

    @Test func eitherAgentIsReplacedWithoutAReloadOrALostWrite() throws {
        let settings = ["wal": ["segment_size_mb = 1", "retention_hours = 0", "compression = false"]]
        try BridgeTests.withBridge("bridge-replace", nodes: 1, settings: settings) { lab in
            let proxy = try lab.startProxy(beside: lab.agentA)
            defer { proxy.end() }
            let session = try proxy.client()
            try session.query("CREATE TABLE notes (id SERIAL PRIMARY KEY, note LONGTEXT)")
            for _ in 0..<8 { try session.query("INSERT INTO notes (note) VALUES (REPEAT('x', 400000))") }
            try Lab.eventually("both logs are purged") {
                try session.query("INSERT INTO notes (note) VALUES ('before')")
                return lab.agents.allSatisfy { lab.tail($0, lines: .max).contains("purged old segments") }
            }
            // A direct client notices even a brief fence, which the proxy would hide.
            let direct = try lab.a.nodes[0].client()
            let files = FileManager.default

            for (lost, survivor, role) in [(lab.agentB, lab.agentA, "replica"), (lab.agentA, lab.agentB, "primary")] {
                lost.endAgent(SIGKILL)
                try files.moveItem(atPath: lost.dataDirectory, toPath: lost.folder + "/old")
                try lost.start(.join(survivor.address))
                try Lab.eventually("the new \(lost.id) is the \(role)") {
                    for client in [session, direct] {
                        #expect(throws: Never.self) { try client.query("INSERT INTO notes (note) VALUES ('during')") }
                    }
                    return try lost.status().database.state == role
                }
                try lab.waitUntilEqualPositions(from: lab.a)
                try lab.requireEqual()
                #expect(!lab.tail(lost, lines: .max).contains("loading the other site's data"))
            }
            #expect(!lab.tail(lab.agentB, lines: .max).contains("this site takes writes"))
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try BridgeTests.restartNewPrimaryAgent(lab) {
                try lab.b.nodes[0].client().query("INSERT INTO notes (note) VALUES ('unshipped')")
            }
            try session.query("INSERT INTO notes (note) VALUES ('after')")
            try lab.waitUntilEqualPositions(from: lab.b)

            // The old host returns, and believes that it leads.
            lab.agentA.endAgent()
            try files.removeItem(atPath: lab.agentA.dataDirectory)
            try files.moveItem(atPath: lab.agentA.folder + "/old", toPath: lab.agentA.dataDirectory)
            try lab.agentA.start(.again)
            try Lab.eventually("the old agent exits") { !lab.agentA.agentIsRunning }
            #expect(lab.tail(lab.agentA).contains("was replaced"))
            #expect(throws: SQLError.self) { try direct.query("INSERT INTO notes (note) VALUES ('fenced')") }
        }
    }
}
