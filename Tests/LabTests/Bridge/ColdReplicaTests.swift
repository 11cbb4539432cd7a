import Foundation
import LabSupport
import MariaDBClient
import Testing

/// Replicas whose tables exceed the buffer pool, on a disk that takes 1 ms for each page.
@Suite(.serialized) struct ColdReplicaTests {
    private static let scale = 0.12

    private func writeOrders(_ count: Int, _ connect: @escaping @Sendable () throws -> SQLSession) throws {
        let load = TransactionLoad(clients: 8, connect: connect) {
            ApplyWorkload.orderEntry.transaction(scale: Self.scale)
        }
        defer { load.stop() }
        try Lab.eventually("\(count) orders are entered") { load.count >= count }
    }

    @Test func aStandbySiteThatIsFarBehindTriesItsParallelAppliers() throws {
        let lab = try BridgeLab(
            name: "cold-parallel", nodes: 2, settings: LabCluster.patientElections,
            serverOptions: ["slave_parallel_threads=8", "wsrep_slave_threads=8"], timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.start()
            let (source, standby) = (lab.a.nodes[0], lab.agentB)
            // The trigger stands in for a slow disk. It runs only in the channel, where it takes 80 ms for each row.
            // The wait must dominate even on a busy host, or parallel appliers would be no faster.
            try source.execute(
                "USE shop", "CREATE TABLE counters (id INT PRIMARY KEY, n INT)",
                "INSERT INTO counters SELECT seq, 0 FROM seq_0_to_499",
                """
                CREATE TRIGGER slow BEFORE UPDATE ON counters FOR EACH ROW \
                IF NEW.n < 0 THEN DO SLEEP(600); ELSE DO SLEEP(0.08); END IF
                """)
            try lab.waitUntilEqualPositions(from: lab.a)
            for node in lab.a.nodes {
                try node.execute("SET wsrep_on = OFF, sql_log_bin = 0", "DROP TRIGGER shop.slow")
            }
            for node in lab.b.nodes { try node.execute("SET GLOBAL slave_run_triggers_for_rbr = YES") }

            standby.endAgent()
            let writer = try source.client()
            for number in 1...1_500 {
                try writer.query("UPDATE counters SET n = n + 1 WHERE id = \(number % 500)")
                if number % 125 == 0 { try writer.query("ALTER TABLE counters ADD extra\(number) INT") }
            }
            try writer.query("UPDATE counters SET n = -1 WHERE id = 0")
            try standby.start(.again)
            try Lab.eventually("parallel appliers take over") {
                try standby.metric("wolfscale_bridge_channel_parallel") == 1
            }

            // An error of a parallel applier returns the site to batches, and does not stop replication.
            let holder = try #require(try lab.nodeInUse(standby))
            let worker = try Lab.eventually("the last update is in its trigger") {
                try holder.execute("SELECT ID FROM information_schema.PROCESSLIST WHERE INFO = 'DO SLEEP(600)'").scalar
            }
            #expect(try standby.metric("wolfscale_bridge_channel_parallel") == 1)
            for node in lab.b.nodes { try node.execute("SET GLOBAL slave_run_triggers_for_rbr = NO") }
            try holder.execute("KILL \(worker)")
            try lab.waitUntilEqualPositions(from: lab.a)
            #expect(try standby.metric("wolfscale_bridge_channel_parallel") == 0)
            try lab.requireEqual()
        }
    }

    @Test func aStandbySitePrefetchesOnEveryNodeAndReplicatesWithoutItToo() throws {
        let lab = try BridgeLab(
            name: "cold-bridge", nodes: 2, settings: LabCluster.patientElections,
            serverOptions: ColdData.serverOptions(poolMB: 16), timeouts: GaleraCluster.patient)
        defer { unsetenv("LD_PRELOAD") }
        try BridgeTests.run(lab) {
            try ColdData.slowDownDisks(in: lab.folder)
            try lab.start()
            let (source, standby) = (lab.a.nodes[0], lab.agentB)
            try ApplyWorkload.orderEntry.prepare(source.client(), scale: Self.scale)
            try lab.waitUntilEqualPositions(from: lab.a)
            func applyBacklog(of count: Int, environment: [String: String] = [:]) throws {
                standby.endAgent()
                try writeOrders(count / 2) { try source.client() }
                try source.client().query("ALTER TABLE purchases ADD extra\(count) INT FIRST")
                try writeOrders(count / 2) { try source.client() }
                try standby.start(.again, environment: environment)
                try lab.waitUntilEqualPositions(from: lab.a)
            }

            try applyBacklog(of: 1_200)
            let pages = try standby.prefetchMetric("pages_read_total")
            #expect(pages.count == 2 && pages.allSatisfy { $0 > 500 }, "\(pages)")
            try Lab.eventually("the readers are closed") { try standby.prefetchMetric("readers") == [0, 0] }

            // Nodes that have no connections to spare are left alone.
            var applications: [SQLSession] = []
            for node in lab.b.nodes {
                try node.execute("SET GLOBAL max_connections = 24")
                while let session = try? node.client() { applications.append(session) }
            }
            try writeOrders(400) { try source.client() }
            try Lab.eventually("the standby has caught up") {
                try lab.agentB.status().log.appliedLsn >= lab.agentA.status().log.committedLsn
            }
            #expect(try standby.prefetchMetric("readers") == [0, 0])
            #expect(try standby.prefetchMetric("errors_total").allSatisfy { $0 > 0 })
            for session in applications { session.close() }
            for node in lab.b.nodes {
                _ = try Lab.eventually("there is room") { try node.execute("SET GLOBAL max_connections = 200") }
            }

            // Open sessions keep their global privileges, so only the readers lose this one.
            let granters = try lab.b.nodes.map { try $0.administrator() }
            for session in granters {
                try session.query("SET wsrep_on = OFF, sql_log_bin = 0")
                try session.query("REVOKE SELECT ON *.* FROM CURRENT_USER")
            }
            try Lab.eventually("the log names the missing privilege") {
                try writeOrders(200) { try source.client() }
                return lab.tail(standby, lines: 200).contains("grant SELECT on it")
            }
            for session in granters { try session.query("GRANT SELECT ON *.* TO CURRENT_USER") }

            try applyBacklog(of: 200, environment: LabNode.withoutPrefetch)
            #expect(try standby.prefetchMetric("lookups_total").isEmpty)
            try lab.requireEqual()
        }
    }

    @Test func aFollowerPrefetches() throws {
        let settings = LabCluster.patientElections.merging([
            "database": ["server_options = \(ColdData.serverOptions(poolMB: 16) + ["slave_parallel_threads=0"])"]
        ]) { $1 }
        let cluster = try LabCluster(name: "cold-follower", settings: settings)
        defer {
            unsetenv("LD_PRELOAD")
            cluster.remove()
        }
        try LabTests.run(onFailure: cluster.printLogs) {
            try ColdData.slowDownDisks(in: cluster.folder)
            let (leader, follower) = (
                try cluster.addNode(), try cluster.addNode(more: ["node": [#"role = "learner""#]])
            )
            try cluster.start(2)
            try ApplyWorkload.orderEntry.prepare(leader.client(), scale: Self.scale)
            try cluster.waitUntilApplied()
            follower.endAgent()
            try writeOrders(1_000) { try leader.client() }
            try follower.start(.again)
            try cluster.waitUntilApplied()
            #expect(try follower.prefetchMetric("pages_read_total").reduce(0, +) > 500)
            try cluster.requireEqual()
        }
    }
}
