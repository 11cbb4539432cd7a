import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

/// Changes to a bridge that is in use.
struct BridgeUpgradeTests {
    private static let settings = [
        "cluster": ["election_timeout_min_ms = 6000", "election_timeout_max_ms = 7000", "heartbeat_interval_ms = 200"]
    ]

    /// Follows docs/run/upgrade.md, and "Add or remove a witness" in docs/bridge/maintain.md.
    @Test(.needs(.previousRelease)) func agentsOfAnEarlierReleaseAreReplacedAndGetAWitness() throws {
        let lab = try BridgeLab(
            name: "bridge-upgrade", nodes: 1, settings: Self.settings, timeouts: GaleraCluster.patient,
            program: try #require(ProcessInfo.processInfo.environment["WOLFSCALE_LAB_PREVIOUS"]))
        try BridgeTests.run(lab) {
            try lab.start()
            try BridgeWorkload.prepare(lab.a)
            let client = try lab.a.nodes[0].client()
            var rows = 0
            /// The primary site must accept every write meanwhile.
            func writeUntilStatus(has words: String) throws {
                try Lab.eventually("the status has '\(words)'", every: .milliseconds(100)) {
                    rows += 1
                    #expect(throws: Never.self) { try client.query("INSERT INTO appends VALUES (\(rows), 'a1', '')") }
                    let text = try Lab.run(Lab.agent, ["status", "--config", lab.agentA.configuration]).output
                    guard text.contains(words) else { throw LabError(text) }
                    return true
                }
            }
            for agent in [lab.agentB, lab.agentA] {
                agent.endAgent()
                agent.agent = Lab.agent
                try agent.start(.again)
                try writeUntilStatus(has: "Healthy, without automatic failover")
            }

            try lab.addWitness(settings: Self.settings)
            try writeUntilStatus(has: "Healthy: the bridge can lose 1 site")
            try Lab.run(Lab.agent, ["members", "role", "agent-b", "voter", "--config", lab.agentA.configuration])
            try lab.waitUntilLeased(lab.a.nodes[0])
            try lab.waitUntilEqualPositions(from: lab.a)

            lab.agentA.endAgent(SIGKILL)
            try lab.waitUntil(lab.agentB, is: "primary")
            #expect(try lab.a.nodes[0].client().query("SELECT @@read_only").scalar == "1")
            #expect(try lab.b.nodes[0].client().query("SELECT COUNT(*) FROM appends").scalar == "\(rows)")
        }
    }
}
