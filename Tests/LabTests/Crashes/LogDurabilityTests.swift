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
            LabCluster.distantElections.merging(LabCluster.smallServers(syncingEvery: 2_700), uniquingKeysWith: +)
                .merging(["database": ["durability = \"\(durability)\""]], uniquingKeysWith: +)
        }

        /// The table has no key, so a transaction that is applied twice shows, as does one that is skipped.
        private func withDisks(
            _ name: String, settings: [String: [String]] = Self.settings("log"), _ body: (LabCluster) throws -> Void
        ) throws {
            try LabTests.withCluster(name, nodes: 0, settings: settings) { cluster in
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
            try cluster.waitUntilApplied()
            for node in cluster.nodes {
                #expect(try node.client().query("SELECT COUNT(*) FROM t").scalar == "\(rows)", "\(node.id)")
            }
            try cluster.requireEqual()
        }

        @Test func aPositionThatInnoDBMayHaveLostIsNotTrusted() throws {
            let options = ["innodb_buffer_pool_size=96M", "innodb_undo_tablespaces=2"]
            let settings = LabCluster.patientElections.merging([
                "database": ["durability = \"log\"", "server_options = \(options)"]
            ]) { $1 }
            try withDisks("log-undo", settings: settings) { cluster in
                try cluster.leader().client().query(
                    "CREATE TABLE large (id INT PRIMARY KEY, v VARBINARY(4000)) SELECT seq AS id, REPEAT('a', 4000) AS v FROM seq_1_to_3000"
                )
                var rows = 0
                // A checkpoint between the commit and the cut also shows the loss, so it may take several rounds.
                try Lab.eventually("a truncation has erased the last position", within: .seconds(240)) {
                    let leader = try cluster.waitUntilWritable()
                    try cluster.waitUntilSkippingSyncs()
                    let (session, administrator) = (try leader.client(), try leader.administrator())
                    for statement in [
                        "BEGIN", "UPDATE large SET v = REPEAT(CHAR(ASCII(v) + 1), 4000)", "INSERT INTO t VALUES (0)",
                    ] {
                        try session.query(statement)
                    }
                    try insert(1, into: cluster)
                    try session.query("COMMIT")
                    rows += 2
                    // The agent must not see the setting before the cut.
                    leader.signalAgent(SIGSTOP)
                    try administrator.query("SET GLOBAL innodb_undo_log_truncate = ON")
                    try Lab.eventually("InnoDB truncates") {
                        try administrator.query("SHOW STATUS LIKE 'Innodb_undo_truncations'").rows[0][1] != "0"
                    }
                    try cutAndRestart([leader], of: cluster)
                    return cluster.count(ofLogLines: "its rows are not those of the position") > 0
                }
                try expect(rows: rows, in: cluster)

                let next = try cluster.waitUntilWritable()
                try cluster.waitUntilSkippingSyncs()
                try next.administrator().query("SET GLOBAL innodb_undo_log_truncate = ON")
                try Lab.eventually("the leader syncs each commit, and says why") {
                    try next.status().database.durability == "full"
                        && next.warnings().contains("innodb_undo_log_truncate")
                }
            }
        }

        /// Cuts the power of `hosts` after `write`. Repeats that until a cut has found them all skipping syncs, since the
        /// agent's own statements need barriers too. Every round must end with exactly the rows that were confirmed.
        private func cutWhileUnsynced(
            _ hosts: () throws -> [LabNode], of cluster: LabCluster, after write: () throws -> Void
        ) throws {
            for _ in 1...5 {
                try cluster.waitUntilSkippingSyncs()
                try write()
                let rows = try cluster.leader().client().query("SELECT COUNT(*) FROM t").scalar.flatMap { Int($0) }
                let (hosts, before) = (try hosts(), cluster.count(ofLogLines: Self.recovered))
                try cutAndRestart(hosts, of: cluster)
                try expect(rows: rows ?? -1, in: cluster)
                if cluster.count(ofLogLines: Self.recovered) == before + hosts.count { return }
            }
            Issue.record("no power cut was recovered from the log")
        }

        /// InnoDB's periodic sync is as good as off in these tests, so only the agent's checkpoints sync the redo log.
        private func awaitCheckpoint(of node: LabNode) throws {
            struct Checkpoint: Decodable { let lsn: UInt64 }
            let committed = try node.status().log.committedLsn
            let file = URL(fileURLWithPath: node.dataDirectory + "/mariadb/wolfscale-unsynced")
            try Lab.eventually("\(node.id) has a checkpoint at \(committed)") {
                try JSONDecoder().decode(Checkpoint.self, from: Data(contentsOf: file)).lsn >= committed
            }
        }

        @Test func allHostsRecoverExactlyAndWithoutACopy() throws {
            try withDisks("log-all") { cluster in
                // Some of these are on disk at the cut, and some are not.
                try cutWhileUnsynced({ cluster.nodes }, of: cluster) {
                    try insert(200, into: cluster)
                    try awaitCheckpoint(of: cluster.leader())
                    try insert(200, into: cluster)
                }
                // After a full checkpoint, InnoDB runs no crash recovery, and does not report its position.
                try cutWhileUnsynced({ [try cluster.leader()] }, of: cluster) {
                    try insert(50, into: cluster)
                    try flushAllPages(of: cluster.leader())
                }
                #expect(cluster.count(ofLogLines: Self.copied) == 0)
            }
        }

        /// D1, D3. A reader's lock holds the statement in each applier, so that no server can skip syncs again.
        @Test func noServerSkipsSyncsDuringDDL() throws {
            try withDisks("log-ddl") { cluster in
                let variables = "SELECT @@sync_binlog, @@innodb_flush_log_at_trx_commit"
                let readers = try cluster.followers().map { try $0.administrator(database: LabNode.schema) }
                for reader in readers {
                    try Lab.eventually("it skips syncs") { try reader.query(variables).rows == [["0", "2"]] }
                    try reader.query("START TRANSACTION")
                    try reader.query("SELECT * FROM t")
                }
                try insert(50, into: cluster)
                let session = try cluster.leader().client()
                try session.query("ALTER TABLE t ADD m INT")
                #expect(try session.query(variables).rows == [["1", "1"]])
                let waiting = "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE LIKE '%metadata lock'"
                for reader in readers {
                    try Lab.eventually("the applier runs the statement") { try reader.query(waiting).scalar != nil }
                    #expect(try reader.query(variables).rows == [["1", "1"]])
                }
                for reader in readers { reader.close() }
                try cluster.waitUntilSkippingSyncs()
                try expect(rows: 50, in: cluster)
            }
        }

        /// `mariadb-backup` gives up if its donor does not sync the redo log.
        @Test func aBusyDatabaseIsCopiedAtTheFirstAttempt() throws {
            try LabTests.withCluster("log-copy", nodes: 3, settings: Self.settings("log")) { cluster in
                let session = try cluster.leader().client()
                try session.query("CREATE TABLE t (n INT)")
                try cluster.waitUntilSkippingSyncs()
                let path = "/cluster/members/\(try cluster.followers()[0].id)/rebuild"
                #expect(try cluster.leader().http("POST", path, body: "{}").status == 200)
                var rows = 0
                try Lab.eventually("the copy has ended", every: .milliseconds(20)) {
                    try session.query("INSERT INTO t VALUES (0)")
                    rows += 1
                    return cluster.count(ofLogLines: Self.copied) + cluster.count(ofLogLines: "could not send") > 0
                }
                #expect(cluster.logLines(with: "could not send").isEmpty)
                try cluster.waitUntilSkippingSyncs()
                try expect(rows: rows, in: cluster)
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

        /// MariaDB undoes some of these statements. TRUNCATE TABLE stays, and costs a copy.
        @Test func aStatementThatNeverReachedTheLogLeavesNoTrace() throws {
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
                }
                #expect(cluster.count(ofLogLines: Self.copied) > 0)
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
