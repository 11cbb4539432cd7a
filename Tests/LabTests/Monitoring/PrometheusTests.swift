import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Prometheus' own parsers accept `/metrics`. `promtool` also checks the naming rules.
    @Suite(.needs(.program("promtool")), .needs(.python("prometheus_client"))) struct PrometheusTests {
        @Test func theMetricsOfAClusterAreAccepted() throws {
            try LabTests.withCluster("prometheus", nodes: 2, settings: LabCluster.patientProxied, tls: true) {
                cluster in
                try cluster.leader().proxyClient().query("CREATE TABLE t (id INT PRIMARY KEY)")
                try cluster.waitUntilApplied()
                for node in cluster.nodes { try requireAccepted(node) }
            }
        }

        @Test func theMetricsOfABridgeAreAccepted() throws {
            try BridgeTests.withBridge("prometheus", nodes: 1, settings: ["proxy": ["enabled = true"]]) { lab in
                try BridgeWorkload.prepare(lab.a)
                try lab.waitUntilEqualPositions(from: lab.a)
                for agent in lab.agents { try requireAccepted(agent) }
            }
        }

        private func requireAccepted(_ node: LabNode) throws {
            let text = try MetricsCheck.text(node)
            try Lab.run("promtool", ["check", "metrics"], input: text)
            let program = """
                import sys
                from prometheus_client.parser import text_string_to_metric_families as parse
                print(len(list(parse(sys.stdin.read()))), end="")
                """
            let families = try Lab.run(Lab.python, ["-c", program], input: text).output
            #expect(Int(families) == (try PrometheusText.parse(text).types.count))
        }
    }
}
