import Foundation
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// `database.durability = "log"` with real power cuts. `scripts/chaos.sh --power --durability log` cuts at random.
    @Suite(.needs(.loopDevices)) struct LogDurabilityTests {
        private static let recovered = "recovered from a power cut"
        private static let copied = "replaced the database:"

        private static func settings(_ durability: String) -> [String: [String]] {
            LabCluster.distantElections.merging(LabCluster.smallServers, uniquingKeysWith: +)
                .merging(["database": ["durability = \"\(durability)\""]], uniquingKeysWith: +)
        }

        /// The table has no key, so a transaction that is applied twice shows, as does one that is skipped.
        private func withDisks(_ name: String, _ body: (LabCluster) throws -> Void) throws {
            try LabTests.withCluster(name, nodes: 0, settings: Self.settings("log")) { cluster in
                try cluster.addNodesWithDisks(3)
                try cluster.start(3)
                try cluster.leader().client().query("CREATE TABLE t (n INT)")
                try cluster.waitUntilSkippingSyncs()
                try body(cluster)
            }
        }

        private func insert(_ count: Int, into cluster: LabCluster) throws {
            let session = try cluster.waitUntilWritable().client()
            for n in 0..<count { try session.query("INSERT INTO t VALUES (\(n))") }
        }

        private func cutAndRestart(_ hosts: [LabNode], of cluster: LabCluster) throws {
            try cluster.cutPower(of: hosts)
            for node in hosts { try node.start(.again) }
            try cluster.waitUntilComplete()
        }

        private func expect(rows: Int, in cluster: LabCluster) throws {
            try cluster.requireEqual()
            #expect(try cluster.leader().client().query("SELECT COUNT(*) FROM t").scalar == "\(rows)")
        }

        @Test func allHostsRecoverExactlyAndWithoutACopy() throws {
            try withDisks("log-all") { cluster in
                let variables = "SELECT @@sync_binlog, @@innodb_flush_log_at_trx_commit"
                for node in cluster.nodes { #expect(try node.administrator().query(variables).rows == [["0", "2"]]) }
                // Some of these are on disk at the cut, and some are not.
                try insert(200, into: cluster)
                try cluster.leader().administrator().query("FLUSH LOCAL ENGINE LOGS")
                try insert(200, into: cluster)
                try cutAndRestart(cluster.nodes, of: cluster)
                try expect(rows: 400, in: cluster)
                #expect(cluster.count(ofLogLines: Self.recovered) == 3)

                // After a full checkpoint, InnoDB runs no crash recovery, and does not report its position.
                try cluster.waitUntilSkippingSyncs()
                try insert(50, into: cluster)
                let leader = try cluster.leader()
                try flushAllPages(of: leader)
                try cutAndRestart([leader], of: cluster)
                try expect(rows: 450, in: cluster)
                #expect(cluster.count(ofLogLines: Self.recovered) == 4)

                // These would fail, or add rows, if any member ran them twice.
                try cluster.waitUntilSkippingSyncs()
                try insert(50, into: cluster)
                let session = try cluster.leader().administrator(database: LabNode.schema)
                for statement in ["CREATE USER late", "CREATE VIEW v AS SELECT 1", "ALTER TABLE t ADD m INT"] {
                    try session.query(statement)
                }
                try cluster.waitUntilApplied()
                try cutAndRestart(cluster.nodes, of: cluster)
                try expect(rows: 500, in: cluster)
                for node in cluster.nodes {
                    try node.administrator(database: LabNode.schema).query("SELECT m FROM t, v")
                    try node.administrator().query("SHOW GRANTS FOR late")
                }
                #expect(cluster.count(ofLogLines: Self.recovered) == 4)
                #expect(cluster.count(ofLogLines: Self.copied) == 0)
            }
        }

        private func flushAllPages(of node: LabNode) throws {
            let session = try node.administrator()
            try session.query("SET GLOBAL innodb_max_dirty_pages_pct = 0")
            try Lab.eventually("InnoDB has made a full checkpoint") {
                try session.query("SHOW STATUS LIKE 'Innodb_checkpoint_age'").rows.first?[1].flatMap { Int($0) } ?? .max
                    < 100
            }
        }

        @Test func aStatementThatNeverReachedTheLogCostsTheLeaderACopy() throws {
            try withDisks("log-ahead") { cluster in
                let statements = ["CREATE USER ghost", "CREATE VIEW shop.ghost AS SELECT 1", "TRUNCATE TABLE shop.t"]
                for (index, statement) in statements.enumerated() {
                    try cluster.waitUntilSkippingSyncs()
                    try insert(20, into: cluster)
                    let leader = try cluster.leader()
                    let observer = try leader.administrator()
                    leader.signalAgent(SIGSTOP)
                    Thread { _ = try? leader.administrator().query(statement) }.start()
                    try Lab.eventually("the statement waits for its quorum") {
                        try observer.query("SHOW STATUS LIKE 'Rpl_semi_sync_master_wait_sessions'").rows.first?[1]
                            == "1"
                    }
                    try leader.disk?.settle()
                    try cutAndRestart([leader], of: cluster)
                    try expect(rows: 20 * (index + 1), in: cluster)
                    let ghosts = """
                        SELECT 1 FROM mysql.global_priv WHERE User = 'ghost' \
                        UNION SELECT 1 FROM information_schema.VIEWS WHERE TABLE_NAME = 'ghost'
                        """
                    #expect(try leader.administrator().query(ghosts).rows.isEmpty)
                    #expect(cluster.count(ofLogLines: Self.copied) == index + 1)
                }
            }
        }

        @Test func aRunningClusterSwitchesOverAndTellsKillsFromPowerCuts() throws {
            try LabTests.withCluster("log-switch", nodes: 1, settings: Self.settings("full")) { cluster in
                let first = cluster.nodes[0]
                try first.client().query("CREATE TABLE t (n INT)")
                try insert(20, into: cluster)
                first.endAgent()
                try first.writeConfiguration(Self.settings("log"))
                try first.start(.again)
                try insert(20, into: cluster)
                #expect(try first.warnings().contains("the cluster has no other database to recover from"))
                #expect(try first.status().database.durability == "full")
                #expect(try first.administrator().query("SHOW MASTER STATUS").rows.first?[0] == "binlog.100001")

                for durability in ["log", "full"] {
                    let node = try cluster.addNode()
                    try node.writeConfiguration(Self.settings(durability))
                    try node.start(.join(first.address))
                }
                try cluster.waitUntilComplete()

                // The adopted server keeps its binlog, whose names InnoDB may know from an earlier one.
                let late = cluster.nodes[2]
                try late.writeConfiguration(Self.settings("log"))
                try restart(late, by: SIGKILL)
                try cluster.switchOver(to: late)
                try Lab.eventually("it warns") { try late.warnings().contains("restart this host's agent") }
                #expect(try late.status().database.durability == "full")
                try restart(late, by: SIGTERM)
                try cluster.waitUntilComplete()

                let faults: [(LabNode) throws -> Void] = [
                    { $0.signalDatabase(SIGKILL) },
                    { try restart($0, by: SIGKILL) },
                    { try restart($0, by: SIGTERM) },
                ]
                for fault in faults {
                    try cluster.waitUntilSkippingSyncs()
                    try insert(20, into: cluster)
                    let starts = cluster.count(ofLogLines: "the database takes writes")
                    try fault(cluster.leader())
                    try Lab.eventually("a database is promoted") {
                        cluster.count(ofLogLines: "the database takes writes") > starts
                    }
                    try cluster.waitUntilComplete()
                }
                try expect(rows: 100, in: cluster)
                #expect(cluster.count(ofLogLines: Self.recovered) == 0)
            }
        }

        private func restart(_ node: LabNode, by signal: Int32) throws {
            node.endAgent(signal)
            try node.start(.again)
        }
    }
}
