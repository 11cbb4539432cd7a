import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

/// One site's firewall drops every incoming connection. `WOLFSCALE_LAB_FIREWALL` does the same to all other bridge tests.
@Suite(.serialized) struct BridgeFirewallTests {
    @Test func aStandbySiteThatCannotBeDialledWorks() throws { try run(closing: .b) }
    @Test func aPrimarySiteThatCannotBeDialledWorks() throws { try run(closing: .a) }

    private func run(closing firewall: BridgeLab.Firewall) throws {
        let folder = try Lab.makeFolder("firewall-secret")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let secret = folder + "/secret"
        try Lab.run("sh", ["-c", #"umask 077; openssl rand -hex 32 >"$0""#, secret])
        let lab = try BridgeLab(
            name: "firewall", nodes: 1,
            settings: ["proxy": ["enabled = true", "tunnel = true"], "cluster": ["secret_file = \"\(secret)\""]],
            timeouts: GaleraCluster.patient, firewall: firewall)
        try BridgeTests.run(lab) {
            try lab.startClusters()
            // The standby site needs a copy of this.
            try BridgeWorkload.prepare(lab.a)
            try lab.startAgents()
            let (closed, open) = firewall == .a ? (lab.agentA, lab.agentB) : (lab.agentB, lab.agentA)
            #expect(try open.run("status").contains("opened by \(closed.id)"))
            #expect(try (lab.status(open)["tls"] as? [String: Any])?["enabled"] as? Bool == true)

            var id = 0
            for (primary, standby) in [(lab.agentA, lab.agentB), (lab.agentB, lab.agentA)] {
                id += 1
                // The standby site's proxy writes through a tunnel, and its commands are forwarded.
                try standby.proxyClient().query("INSERT INTO \(LabNode.schema).appends VALUES (\(id), '', '')")
                try standby.run("verify")
                try lab.switchOver(to: standby, at: standby)
                try lab.waitUntil(primary, is: "replica")
                primary.endAgent(SIGKILL)
                try primary.start(.again)
                try lab.waitUntil(primary, is: "replica")
            }
            try lab.waitUntilEqualPositions(from: lab.a)
            #expect(try lab.b.nodes[0].execute("SELECT COUNT(*) FROM shop.appends").scalar == "2")

            // The seed takes the place of the agent, whose address the primary site invites.
            guard firewall == .a else { return }
            lab.agentB.endAgent()
            try lab.b.nodes[0].stop()
            let arguments = [lab.joinAddress, "--listen", lab.agentB.address, "--config", lab.agentB.configuration]
            #expect(try lab.seed(lab.b, arguments).contains("has the data"))
        }
    }
}
