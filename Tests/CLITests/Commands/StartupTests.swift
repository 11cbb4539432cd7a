import Foundation
import LabSupport
import Testing

/// What the executable reports when it cannot get as far as a database.
@Suite(.serialized) struct StartupTests {
    @Test func configurationMistakesAreNamed() throws {
        try withNode { node in
            try node.writeConfiguration(["cluster": ["heartbeat_intervall_ms = 100"]])
            try expectRefusal(node, "validate", saying: "heartbeat_intervall_ms", "heartbeat_interval_ms")
            try expectRefusal(node, "start", saying: "heartbeat_interval_ms")
            try node.writeConfiguration(["database": ["port = \"many\""]])
            try expectRefusal(node, "validate", saying: "database.port")
            try "[proxy]\nmember = [\"db1:8080\"]\n".write(
                toFile: node.configuration, atomically: true, encoding: .utf8)
            try expectRefusal(node, "proxy", saying: "did you mean proxy.members?")
            try "[node\nid =".write(toFile: node.configuration, atomically: true, encoding: .utf8)
            try expectRefusal(node, "validate", saying: node.configuration)
            try FileManager.default.removeItem(atPath: node.configuration)
            try expectRefusal(node, "validate", saying: "wolfscale init")
        }
    }

    @Test func aNodeThatBelongsNowhereIsToldHowToBegin() throws {
        try withNode { node in
            try node.writeConfiguration()
            try expectRefusal(node, "start", saying: "--bootstrap", "join")
            try node.writeConfiguration(["cluster": ["auto_bootstrap = true"]])
            try expectRefusal(node, "start", saying: "needs cluster.peers", "WOLFSCALE_CLUSTER_PEERS")
        }
    }

    @Test func aProxyThatReachesNoMemberIsUnhealthy() throws {
        let folder = try Lab.makeFolder("standalone-alone")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let proxy = try StandaloneProxy(in: folder, members: "127.0.0.1:\(FreePort.take())")
        defer { proxy.end() }
        let answer = try Lab.eventually("its API answers") { try proxy.http("/health") }
        #expect(answer.status == 503)
        try Lab.eventually("it has tried the members") {
            String(decoding: try proxy.http("/health").body, as: UTF8.self).contains(
                "no member of the cluster answers")
        }
        let metrics = try PrometheusText.parse(String(decoding: try proxy.http("/metrics").body, as: UTF8.self))
        #expect(metrics.value("wolfscale_proxy_has_leader") == 0 && metrics.value("wolfscale_healthy") == 0)
    }

    private func withNode(_ body: (LabNode) throws -> Void) throws {
        let folder: String = try Lab.makeFolder("startup")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try body(LabNode(id: "node-1", folder: folder))
    }

    private func expectRefusal(
        _ node: LabNode, _ command: String, saying phrases: String..., sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
        let (status, output): (Int32, String) = try Lab.run(
            Lab.agent, [command, "--config", node.configuration], expecting: nil, within: .seconds(120))
        #expect((1..<128).contains(status), "\(output)", sourceLocation: sourceLocation)
        for phrase in phrases { #expect(output.contains(phrase), sourceLocation: sourceLocation) }
    }
}
