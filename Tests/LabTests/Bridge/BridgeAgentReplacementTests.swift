import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

@Suite(.serialized)
struct BridgeAgentReplacementTests {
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
