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

    @Test func parallelAppliersOverlapTheirReadsAndResolveHiddenConflicts() throws {
        let lab = try BridgeLab(
            name: "cold-parallel", nodes: 2, settings: LabCluster.patientElections,
            serverOptions: ColdData.serverOptions(poolMB: 16) + [
                "slave_parallel_threads=32", "wsrep_slave_threads=16", "slave_parallel_mode=aggressive",
            ], timeouts: GaleraCluster.patient)
        defer { unsetenv("LD_PRELOAD") }
        try BridgeTests.run(lab) {
            try ColdData.slowDownDisks(in: lab.folder)
            try lab.start()
            let (source, standby) = (lab.a.nodes[0], lab.agentB)
            // The queues stay short until the appliers wait for the disk.
            try Lab.eventually("the channel is set up") { lab.tail(standby, lines: .max).contains("raised evs.send") }
            #expect(!lab.tail(standby, lines: .max).contains("raised slave_parallel_max_queued"))
            try ApplyWorkload.cascades.prepare(source.client(), scale: Self.scale)
            try source.execute(
                "USE shop", "CREATE TABLE tags (name VARCHAR(9) COLLATE utf8mb4_general_ci PRIMARY KEY, n INT)",
                "INSERT INTO tags SELECT CONCAT('a', seq), 0 FROM seq_200_to_600",
                "CREATE TABLE gate (id INT PRIMARY KEY)")
            try lab.waitUntilEqualPositions(from: lab.a)
            var holder = lab.b.nodes[0]
            func counter(_ name: String) throws -> Int {
                try Int(holder.execute("SHOW SLAVE 'wolfscale' STATUS").dictionaries.first?[name] ?? "") ?? 0
            }
            func workers(in state: String) throws -> [String] {
                try holder.execute(
                    "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND = 'Slave_worker' AND STATE LIKE '\(state)%'"
                ).rows.compactMap { $0[0] }
            }
            /// The first transaction waits for a lock, so the later ones overtake it as far as they may.
            func applyBehindLock(_ round: Int, while body: () throws -> Void) throws {
                standby.endAgent()
                let writer = try source.client()
                try writer.query("INSERT INTO gate VALUES (\(round))")
                // Neither the cascade nor the collation shows in the row images.
                for id in (round * 200)..<(round * 200 + 200) {
                    try writer.query("INSERT INTO files VALUES (\(100_000 + id), \(id + 10), 'late')")
                    try writer.query("DELETE FROM folders WHERE id = \(id)")
                    try writer.query("INSERT INTO tags VALUES ('A\(id - 20)', 1)")
                    try writer.query("DELETE FROM tags WHERE name = 'a\(id)'")
                }
                let blockers = try lab.b.nodes.map { try $0.administrator() }
                for blocker in blockers {
                    try blocker.query("BEGIN")
                    try blocker.query("SELECT * FROM shop.gate FOR UPDATE")
                }
                try standby.start(.again)
                try Lab.eventually("later batches are ready to commit") {
                    holder = try lab.nodeInUse(standby) ?? holder
                    let ready = try workers(in: "Waiting for prior transaction to commit")
                    guard ready.count >= 8 else { throw LabError("only \(ready.count) are") }
                    return true
                }
                #expect(try standby.metric("wolfscale_bridge_channel_parallel") == 1)
                try body()
                for blocker in blockers { blocker.close() }
                try lab.waitUntilEqualPositions(from: lab.a)
            }

            try applyBehindLock(1) {
                try Lab.eventually("nothing is prefetched") {
                    try standby.prefetchMetric("window_pages").allSatisfy { $0 == 0 }
                }
                try Lab.eventually("the appliers' queues are longer") {
                    lab.tail(standby, lines: .max).contains("raised slave_parallel_max_queued to 1 MB")
                }
                let settings = try holder.execute(
                    "SELECT @@GLOBAL.wolfscale.slave_parallel_mode, @@slave_parallel_max_queued, "
                        + "@@wsrep_provider_options LIKE '%evs.user_send_window = 32;%'")
                #expect(settings.rows == [["optimistic", "1048576", "1"]])
            }
            #expect(try counter("Slave_Transactional_Groups") < 200)
            #expect(try holder.execute("SHOW STATUS LIKE 'Slave_retried_transactions'").rows[0][1] != "0")
            #expect(!lab.tail(standby, lines: .max).contains("this site receives no transactions"))

            // After an error of a parallel applier, replication continues with serial batches.
            try applyBehindLock(2) {
                // The server repeats a batch after the first kill. It refreshes this view only after a pause.
                try Lab.eventually("the channel has stopped", every: .milliseconds(300)) {
                    let blocked = try holder.execute(
                        "SELECT trx_mysql_thread_id FROM information_schema.INNODB_TRX WHERE trx_state = 'LOCK WAIT'")
                    for worker in blocked.rows.compactMap({ $0[0] }) { try holder.execute("KILL \(worker)") }
                    return lab.tail(standby, lines: .max).contains("this site receives no transactions")
                }
            }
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
