import Foundation
import LabSupport
import MariaDBClient
import Testing

/// A site's position commits with its rows, on the nodes without the channel too. CI runs these on MariaDB 10.11.18,
/// where a sequence or `CREATE TABLE … SELECT` from a channel hangs those nodes unless the position row comes first.
@Suite(.serialized) struct StandbyPositionTests {
    private func withBridge(
        _ name: String, options: [String], _ body: (BridgeLab, _ holder: GaleraNode, _ other: GaleraNode) throws -> Void
    ) throws {
        let lab = try BridgeLab(
            name: name, nodes: 2, settings: LabCluster.patientElections, serverOptions: options,
            timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.start()
            try lab.a.nodes[0].execute(
                "CREATE TABLE shop.t (id INT AUTO_INCREMENT PRIMARY KEY, n BIGINT)",
                "CREATE TABLE shop.keyless (n INT)",
                "CREATE SEQUENCE shop.s NOCACHE", "INSERT INTO shop.t (n) VALUES (0)")
            try lab.waitUntilEqualPositions(from: lab.a)
            let holder = try Lab.eventually("a node has the channel") { try lab.nodeInUse(lab.agentB) }
            try body(lab, holder, #require(lab.b.nodes.first { $0 !== holder }))
        }
    }

    private func expectEqualWithoutResync(_ lab: BridgeLab) throws {
        try lab.a.nodes[0].execute("INSERT INTO shop.t (n) VALUES (0)")
        try lab.waitUntilEqualPositions(from: lab.a, within: .seconds(45))
        try Lab.eventually("all nodes have the same rows", within: .seconds(20)) { try lab.requireEqual() > 0 }
        try lab.waitUntil(lab.agentB, is: "replica")
        #expect(!lab.tail(lab.agentB, lines: .max).contains("is unproven"))
    }

    private func number(_ query: String, at node: GaleraNode) throws -> Int {
        try node.execute(query).scalar.flatMap { Int($0) } ?? 0
    }

    @Test func aCrashNeitherSkipsNorRepeatsATransaction() throws {
        try withBridge("position-crash", options: ["wsrep_slave_threads=8"]) { lab, holder, other in
            let source = lab.a.nodes[0]
            try source.execute(
                "BEGIN", "INSERT INTO shop.t (n) VALUES (NEXTVAL(shop.s))",
                "INSERT INTO shop.t (n) SELECT seq FROM shop.seq_1_to_100000", "COMMIT")
            let last = try #require(try source.execute("SELECT WSREP_LAST_SEEN_GTID()").scalar)
            try Lab.eventually("the other node has begun to apply it", every: .milliseconds(5)) {
                try other.execute("SELECT @@gtid_slave_pos").scalar?.contains(last) == true
            }
            for node in [other, holder] { node.kill() }
            try lab.b.startAfterLoss(without: holder)
            try expectEqualWithoutResync(lab)

            let before = try #require(try other.execute("SELECT @@gtid_slave_pos").scalar)
            for n in 1...3 { try source.execute("INSERT INTO shop.keyless VALUES (\(n))") }
            try lab.waitUntilEqualPositions(from: lab.a)
            lab.agentB.endAgent()
            // Several appliers leave the variable behind only now and then, as `SiteNodeContractTests` shows.
            try other.execute(
                "STOP ALL SLAVES", "SET GLOBAL gtid_slave_pos = '\(before)'",
                "SET GLOBAL innodb_flush_log_at_trx_commit = 1",
                "FLUSH LOCAL ENGINE LOGS")
            other.kill()
            try lab.b.startAfterLoss(without: holder)
            try lab.agentB.start(.again)
            try expectEqualWithoutResync(lab)
        }
    }

    @Test(arguments: [0, 4]) func sequencesAndCreateTableSelectReachEveryNode(parallelThreads: Int) throws {
        let compression = parallelThreads > 0 ? ["log_bin_compress=ON", "log_bin_compress_min_len=10"] : []
        let options = ["wsrep_slave_threads=4", "slave_parallel_threads=\(parallelThreads)"] + compression
        try withBridge("position-sequence-\(parallelThreads)", options: options) { lab, _, _ in
            // In a backlog, parallel appliers get several of them at once.
            lab.agentB.endAgent()
            for n in 1...10 {
                // The node that runs these statements logs them with other flags than the other node does.
                let session = try lab.a.nodes[n % 2].administrator()
                defer { session.close() }
                try session.query("SET SESSION wsrep_sync_wait = 15")
                for statement in [
                    "USE shop", "INSERT INTO t (n) VALUES (NEXTVAL(s))", "DO NEXTVAL(s)", "DO SETVAL(s, \(n * 100))",
                    "BEGIN", "INSERT INTO keyless VALUES (1)", "INSERT INTO t (n) VALUES (NEXTVAL(s))", "COMMIT",
                    "CREATE OR REPLACE TABLE copied (PRIMARY KEY (seq)) SELECT seq FROM seq_1_to_\(n < 10 ? n : 150_000)",
                    "BEGIN", "CREATE TEMPORARY TABLE scratch SELECT 1 AS n", "INSERT INTO keyless VALUES (2)", "COMMIT",
                    "INSERT INTO keyless SELECT n FROM scratch", "DELETE FROM copied WHERE seq = 1",
                    "CREATE TABLE empty\(n) SELECT n FROM t WHERE FALSE",
                ] {
                    try session.query(statement)
                }
            }
            try lab.agentB.start(.again)
            try expectEqualWithoutResync(lab)
            for node in lab.b.nodes {
                #expect(try number("SELECT next_not_cached_value FROM shop.s", at: node) > 1_000)
            }
            let log = lab.tail(lab.agentB, lines: .max)
            #expect(!log.contains(/this site receives no transactions: (?!the channel re)/))
            #expect(log.contains("the channel restarts with one applier") == (parallelThreads > 0))
            try Lab.eventually("the channel has the node's parallel mode") {
                try lab.nodeInUse(lab.agentB)?.execute("SELECT @@GLOBAL.wolfscale.slave_parallel_mode").scalar
                    == (parallelThreads > 0 ? "optimistic" : "none")
            }
        }
    }

    @Test func thePositionOfCreateTableSelectCommitsWithItsRows() throws {
        try withBridge("position-create-select", options: []) { lab, holder, other in
            let newest = "SELECT MAX(seq_no) FROM mysql.wolfscale_position"
            for node in [holder, other] {
                let session = try node.administrator()
                defer { session.close() }
                try lab.a.nodes[0].execute(
                    "CREATE TABLE shop.\(node.name) (PRIMARY KEY (seq)) SELECT seq FROM shop.seq_1_to_100000")
                let sequence = try number("SELECT SUBSTRING_INDEX(WSREP_LAST_SEEN_GTID(), '-', -1)", at: lab.a.nodes[0])
                try Lab.eventually("a snapshot of \(node.name) has the position", every: .milliseconds(2)) {
                    try session.query("START TRANSACTION WITH CONSISTENT SNAPSHOT")
                    return try session.query(newest).scalar == "\(sequence)"
                }
                #expect(try session.query("SELECT COUNT(*) FROM shop.\(node.name)").scalar == "100000")
                try session.query("COMMIT")
                try expectEqualWithoutResync(lab)
            }
        }
    }

    /// A shutdown during the statement rolls it back too, but only if it comes at the right moment.
    @Test func aNodeThatHasRolledBackCreateTableSelectRejoins() throws {
        try withBridge("position-create-stop", options: []) { lab, holder, other in
            try holder.execute("SET GLOBAL wsrep_max_ws_rows = 50")
            try lab.a.nodes[0].execute("CREATE TABLE shop.copied (PRIMARY KEY (seq)) SELECT seq FROM shop.seq_1_to_100")
            try lab.waitUntil(lab.agentB, is: "faulted")
            #expect(try holder.execute("SELECT COUNT(*) FROM shop.copied").scalar == "0")
            try holder.stop()
            try Lab.run(Lab.agent, ["bridge", "retry", "--config", lab.agentB.configuration])
            try lab.waitUntil(lab.agentB, is: "replica")
            try Lab.eventually("the other node has the rows") {
                try number("SELECT COUNT(*) FROM shop.copied", at: other) == 100
            }
            try lab.b.restart(holder)
            try expectEqualWithoutResync(lab)
            // The lab starts an evicted node again, so only its log tells.
            #expect(!holder.tail(lines: .max).contains("already exists"))
        }
    }

    @Test func aCreateTableSelectThatWasRolledBackIsNeverSkipped() throws {
        try withBridge("position-create-fail", options: []) { lab, _, _ in
            func run(_ arguments: String...) throws -> String {
                try Lab.run(Lab.agent, arguments + ["--config", lab.agentB.configuration], expecting: nil).output
            }
            // The node that runs these statements logs them with other flags than the other node does.
            for source in lab.a.nodes {
                for node in lab.b.nodes { try node.execute("SET GLOBAL wsrep_max_ws_rows = 50") }
                try source.execute(
                    "CREATE TABLE shop.\(source.name) (PRIMARY KEY (seq)) SELECT seq FROM shop.seq_1_to_100",
                    "INSERT INTO shop.t (n) VALUES (1)")
                try lab.waitUntil(lab.agentB, is: "faulted")
                #expect(try run("bridge", "conflict").contains("has lost its rows in a rollback"))
                for node in lab.b.nodes { try node.execute("SET GLOBAL wsrep_max_ws_rows = 0") }

                _ = try run("bridge", "retry")
                try Lab.eventually("status advises a resynchronisation") {
                    try run("status").contains("`wolfscale repair \(lab.agentB.id)` to resynchronise")
                }
                _ = try run("bridge", "resync", "--yes")
                try source.execute("INSERT INTO shop.t (n) VALUES (2)")
                try lab.waitUntilEqualPositions(from: lab.a, within: .seconds(30))
                try lab.requireEqual()
            }
        }
    }

    @Test func aSiteWithStreamingReplicationFollowsOnItsOtherNode() throws {
        let options = ["wsrep_trx_fragment_unit=rows", "wsrep_trx_fragment_size=100"]
        try withBridge("position-streaming", options: options) { lab, holder, other in
            let own = try other.execute("SELECT WSREP_LAST_SEEN_GTID()").scalar
            try lab.a.nodes[0].execute("INSERT INTO shop.t (n) SELECT seq FROM shop.seq_1_to_250")
            try lab.waitUntilEqualPositions(from: lab.a, within: .seconds(20))
            #expect(try number("SELECT @@GLOBAL.wsrep_trx_fragment_size", at: holder) == 100)
            try holder.stop()
            try expectEqualWithoutResync(lab)
            #expect(try other.execute("SELECT WSREP_LAST_SEEN_GTID()").scalar == own)
        }
    }

    @Test func theTableStaysSmallAndAReplicaThatLacksItsRowsKeepsWorking() throws {
        try withBridge("position-pruning", options: ["wsrep_slave_threads=4"]) { lab, _, other in
            let site = try GaleraCluster(name: "r", number: 7, folder: lab.folder, isOrdinaryServer: true)
            defer { site.remove() }
            try site.start()
            let (source, replica) = (lab.a.nodes[0], site.nodes[0])
            let tables = try ["mysql.wolfscale_generation", "mysql.wolfscale_position", "shop.keyless"].map {
                (schema: $0.prefix { $0 != "." }, text: try other.execute("SHOW CREATE TABLE \($0)").rows[0][1] ?? "")
            }
            for table in tables { try replica.execute("SET sql_log_bin = 0", "USE \(table.schema)", table.text) }
            try replica.execute(
                "SET GLOBAL gtid_strict_mode = ON", "SET GLOBAL gtid_slave_pos = '\(lab.b.position(other))'",
                "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = \(other.port), MASTER_USER = "
                    + "'\(other.login.user)', MASTER_PASSWORD = '\(other.login.password)', MASTER_USE_GTID = slave_pos, "
                    + "MASTER_SSL = 0, MASTER_SSL_VERIFY_SERVER_CERT = 0", "START SLAVE")
            let first = try number("SELECT MAX(seq_no) FROM mysql.wolfscale_position", at: other)
            for n in 1...6 {
                // Each jump of the GTIDs begins a new generation of rows.
                try source.execute(
                    "SET SESSION wsrep_gtid_seq_no = \(first + n * 4_096)", "INSERT INTO shop.keyless VALUES (\(n))")
                try lab.waitUntilEqualPositions(from: lab.a)
            }
            for node in lab.b.nodes + [replica] {
                try Lab.eventually("\(node.name) has all rows") {
                    try number("SELECT COUNT(*) FROM shop.keyless", at: node) == 6
                }
                #expect(try number("SELECT COUNT(*) FROM mysql.wolfscale_position", at: node) == 2)
            }
            #expect(try source.execute("SHOW TABLES FROM mysql LIKE 'wolfscale_position'").rows.isEmpty)

            // A replica that moves between nodes or sites can get the agent's domain twice, so no user data may be in it.
            func agentGTID() throws -> Substring? { try lab.b.position(other).firstMatch(of: /\d+999-[\d-]+/)?.0 }
            let before = try #require(try agentGTID())
            try source.execute("CREATE TABLE shop.copied (PRIMARY KEY (n)) SELECT n FROM shop.keyless")
            try Lab.eventually("the replica has the new table") {
                try number("SELECT COUNT(*) FROM shop.copied", at: replica) == 6
            }
            #expect(try agentGTID() == before)
            try replica.execute("STOP SLAVE")

            // The agent's writes are no stray writes, no orphans and no difference.
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try lab.waitUntil(lab.agentA, is: "replica")
            try other.execute("INSERT INTO shop.keyless VALUES (7)")
            try lab.waitUntilEqualPositions(from: lab.b)
            try Lab.run(Lab.agent, ["verify", "--config", lab.agentB.configuration])
            for agent in lab.agents { #expect(try !agent.warnings().contains("999-")) }
            #expect(try Lab.run(Lab.agent, ["status", "--config", lab.agentB.configuration]).1.hasPrefix("Healthy"))
        }
    }

    @Test(.needs(.loopDevices)) func aReplayOfSequencesReachesEveryNodeOfThePrimarySite() throws {
        let site = PowerScenario.Site(nodes: 2, syncBinlog: 1, flushLog: 0)
        try BridgePowerLab.run("position-replay", PowerScenario(a: site)) { lab in
            let (bridge, source) = (lab.bridge, lab.bridge.a.nodes[0])
            try lab.load.setPace(.paused)
            try source.execute(
                "CREATE SEQUENCE shop.replayed NOCACHE", "CREATE TABLE shop.numbers (n BIGINT PRIMARY KEY)",
                "INSERT INTO shop.numbers VALUES (0)")
            try bridge.waitUntilEqualPositions(from: bridge.a)
            for node in bridge.a.nodes {
                try node.execute("FLUSH LOCAL ENGINE LOGS", "SET GLOBAL innodb_flush_log_at_timeout = 600")
            }
            try lab.syncDisks()
            // The node that runs such a statement logs it with other flags than the other node does.
            for node in bridge.a.nodes + bridge.a.nodes {
                try node.execute(
                    "SET SESSION wsrep_sync_wait = 15", "INSERT INTO shop.numbers VALUES (NEXTVAL(shop.replayed))")
            }
            try bridge.waitUntilEqualPositions(from: bridge.a)
            try lab.cutPower(nodes: bridge.a.nodes, agents: [bridge.agentA])

            try lab.restart(bridge.a)
            #expect(lab.dba.interventions == [:])
            #expect(bridge.tail(bridge.agentA, lines: .max).contains("replaying them from the log"))
            for node in bridge.a.nodes { #expect(try number("SELECT COUNT(*) FROM shop.numbers", at: node) == 5) }
        }
    }
}
