import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

/// An application at either site of a bridge knows its own agent only.
@Suite(.serialized)
struct BridgeProxyTests {
    @Test(arguments: [true, false]) func oneAddressServesApplicationsWhereverThePrimarySiteIs(tunnel: Bool) throws {
        let settings = ["proxy": ["enabled = true", "tunnel = \(tunnel)"]]
        try BridgeTests.withBridge("bridge-proxy", settings: settings) { lab in
            try BridgeWorkload.prepare(lab.a)
            try lab.waitUntilEqualPositions(from: lab.a)
            var sessions = try [lab.agentA, lab.agentB].map { try $0.proxyClient() }
            var rows = 0
            func writeAndRead(primary: GaleraCluster) throws {
                for session in sessions {
                    rows += 1
                    try session.query("INSERT INTO appends VALUES (\(rows), @@wsrep_node_name, 'by proxy')")
                    #expect(try session.query("SELECT COUNT(*) FROM appends").scalar == "\(rows)")
                    let writer = try session.query("SELECT node FROM appends WHERE id = \(rows)").scalar
                    #expect(primary.nodes.contains { $0.name == writer }, "\(writer ?? "none") wrote")
                }
            }
            try writeAndRead(primary: lab.a)
            try Lab.eventually("those at the other site read there") {
                try sessions[1].query("SELECT COUNT(*) FROM appends")
                return try MetricsCheck.read(lab.agentB).samples("wolfscale_proxy_commands_total")
                    .contains { $0.labels["route"] == "replica" && $0.value >= 2 }
            }

            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try lab.waitUntil(lab.agentB, is: "primary")
            try lab.waitUntil(lab.agentA, is: "replica")
            try writeAndRead(primary: lab.b)

            let writable = try Lab.eventually("a node takes writes") { try lab.nodeInUse(lab.agentB) }
            writable.kill()
            sessions = try [lab.agentA, lab.agentB].map { agent in
                try Lab.eventually("writes go on through the proxy of \(agent.id)") {
                    let session = try agent.proxyClient()
                    try session.query("REPLACE INTO counters VALUES (1, 1)")
                    return session
                }
            }
            try writeAndRead(primary: lab.b)
        }
    }
}
