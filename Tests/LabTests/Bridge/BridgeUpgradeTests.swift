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

    /// Follows docs/run/upgrade.md, and "Add or remove a witness" in docs/bridge/maintain.md. While the releases are
    /// mixed, each of them hands the primary role to the other.
    @Test(.needs(.previousRelease), arguments: ["standby", "primary"])
    func agentsOfAnEarlierReleaseAreReplacedAndGetAWitness(first: String) throws {
        let previous: String = try #require(ProcessInfo.processInfo.environment["WOLFSCALE_LAB_PREVIOUS"])
        var scenario: InstallationScenario = InstallationScenario(
            a: ExistingCluster(nodes: 2), b: ExistingCluster(nodes: 2))
        scenario.a.enableBinlog()
        scenario.b.enableBinlog()
        scenario.configuresRoles = true
        let installation: InstallationLab = try InstallationLab(
            name: "bridge-upgrade", scenario: scenario, settings: Self.settings)
        defer { installation.remove() }
        let lab: BridgeLab = installation.bridge
        func writeUntilStatus(has words: String) throws {
            try Lab.eventually("the status has '\(words)'", every: .milliseconds(100)) {
                let text: String = try Lab.run(Lab.agent, ["status", "--config", lab.agentA.configuration]).output
                guard text.contains(words) else { throw LabError(text) }
                return true
            }
            try installation.load.waitForWrites()
            for node in lab.a.nodes + lab.b.nodes { try installation.load.requireConfirmedWrites(on: node) }
        }
        func upgrade(_ agent: LabNode) throws {
            agent.endAgent()
            try installation.load.waitForWrites()
            agent.agent = Lab.agent
            try agent.start(.again)
            try writeUntilStatus(has: "Healthy, without automatic failover")
        }
        try LabTests.run(onFailure: installation.printLogs) {
            // The earlier release also runs `bridge prepare`.
            for agent in lab.agents { agent.agent = previous }
            try installation.startProduction()
            try installation.dba.install()
            try upgrade(first == "standby" ? lab.agentB : lab.agentA)
            try lab.agentB.run("bridge", "resync", "--yes")
            try writeUntilStatus(has: "Healthy, without automatic failover")
            try lab.agentA.run("verify")
            for site in [BridgeOperator.Site.b, .a] {
                try installation.switchOver(to: site)
                try writeUntilStatus(has: "Healthy, without automatic failover")
            }
            try upgrade(first == "standby" ? lab.agentA : lab.agentB)

            try lab.addWitness(settings: Self.settings)
            try writeUntilStatus(has: "Healthy: the bridge can lose 1 site")
            try Lab.run(Lab.agent, ["members", "role", "agent-b", "voter", "--config", lab.agentA.configuration])
            for node in lab.a.nodes { try lab.waitUntilLeased(node) }
            // The primary site must have accepted every write.
            try installation.stopLoadAndCheck()
            #expect(lab.resynchronisations == 1)

            lab.agentA.endAgent(SIGKILL)
            try lab.waitUntil(lab.agentB, is: "primary")
            for node in lab.a.nodes { #expect(try node.execute("SELECT @@read_only").scalar == "1") }
            try installation.load.requireConfirmedWrites(on: lab.b.nodes[0])
        }
    }
}
