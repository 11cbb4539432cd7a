import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// After crash recovery, a server's GTID position may not match its data. (I13)
    @Suite struct TruncatedBinlogTests {
        /// With intact followers, the killed server gets a copy. The only database has to apply the log again.
        enum Peers: CaseIterable { case followers, witnesses }

        @Test(arguments: Peers.allCases) func aTruncatedCreateSelectHidesNoRolledBackWrite(peers: Peers) throws {
            try withCluster(peers) { cluster, databases in
                try killLeader(of: cluster, awaitingQuorum: ["INSERT INTO t VALUES (1)", "CREATE TABLE u SELECT 2"])
                for node in databases {
                    #expect(try rows("t", node) + rows("u", node) == ["1", "2"], "\(node.id)")
                }
            }
        }

        @Test(arguments: Peers.allCases) func aGTIDThatDDLRecoveryReusesHidesNoRolledBackWrite(peers: Peers) throws {
            try withCluster(peers) { cluster, databases in
                let inserts = ["INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (2)"]
                let killed = try killLeader(of: cluster, awaitingQuorum: inserts, meanwhile: dropTableUnlogged)
                for node in databases { #expect(try rows("t", node) == ["1", "2"], "\(node.id)") }
                if peers == .followers { try cluster.requireEqual() }
                #expect(try cluster.command(killed, ["orphans", "show"]).contains("doomed"))
            }
        }

        @Test func aFailedStartSkipsNoDDLRecovery() throws {
            try withCluster(.followers) { cluster, _ in
                // The export of the orphan has to work without this table.
                try cluster.leader().administrator().query("DROP TABLE mysql.gtid_slave_pos")
                // The server cannot truncate a binlog that ends with DDL, so its first start fails.
                let statements = ["INSERT INTO t VALUES (1)", "CREATE TABLE u (id INT)"]
                let killed = try killLeader(of: cluster, awaitingQuorum: statements, meanwhile: dropTableUnlogged)
                #expect(cluster.tail(killed, lines: .max).contains("the end of the binary log cannot be undone"))
                try cluster.requireEqual()
                #expect(try cluster.command(killed, ["orphans", "show"]).contains("doomed"))
            }
        }

        @Test func aReplayedWriteIsNoOrphanWhenThePositionTableIsDropped() throws {
            try withCluster(.witnesses) { cluster, _ in
                try killLeader(of: cluster, awaitingQuorum: ["INSERT INTO t VALUES (1)"])
                let leader = try cluster.leader()
                try leader.administrator().query("DROP TABLE mysql.gtid_slave_pos")
                try killDatabase(of: leader)
                #expect(try rows("t", cluster.leader()) == ["1"])
                #expect(!cluster.tail(leader, lines: .max).contains("has diverged"))
            }
        }

        @Test func anInterruptedRecoveryHidesNoRolledBackWrite() throws {
            func failNextTruncation(_ node: LabNode) throws {
                let (server, folder) = ("\(node.programs ?? "/usr/sbin")/mariadbd", node.folder + "/programs")
                let script = """
                    #!/bin/sh
                    case "$*" in *--version* | *--help*) exec \(server) "$@" ;; esac
                    rm \(node.folder)/armed 2>/dev/null || exec \(server) "$@"
                    data=\(node.dataDirectory)/mariadb
                    exec strace -f -o /dev/null -P "$data/$(tail -n 1 $data/binlog.index)" \
                        -e inject=ftruncate:error=EIO \(server) "$@"

                    """
                try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
                try Lab.writeScript(script, to: folder + "/mariadbd")
                node.programs = folder
            }
            try withCluster(.followers, preparingLeader: failNextTruncation) { cluster, _ in
                let killed = try killLeader(of: cluster, awaitingQuorum: ["INSERT INTO t VALUES (1)"]) { leader in
                    try "".write(toFile: leader.folder + "/armed", atomically: true, encoding: .utf8)
                }
                #expect(try rows("t", killed) == ["1"])
                #expect(cluster.tail(killed, lines: .max).contains("its crash recovery was interrupted"))
            }
        }

        @Test(arguments: [["INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (2)"], ["CREATE TABLE u SELECT 2"]])
        func anOrdinaryTruncationNeedsNoCopy(statements: [String]) throws {
            try withCluster(.followers) { cluster, _ in
                let killed = try killLeader(of: cluster, awaitingQuorum: statements)
                #expect(!cluster.tail(killed, lines: .max).contains("replacing the database"))
                try cluster.requireEqual()
            }
        }

        @Test func aLeaderKilledDuringMaintenanceAppliesNoWriteTwice() throws {
            try LabTests.withCluster("killed-analyze", nodes: 1) { cluster in
                let leader = try cluster.leader()
                try leader.client().query("CREATE TABLE t (id INT)")
                // The server is compared with the log at this restart. A replayed CREATE TABLE would hide duplicates.
                try killDatabase(of: leader)
                try cluster.leader().client().query("INSERT INTO t VALUES (1)")
                let (session, before) = (try leader.administrator(), try cluster.position(leader))
                leader.signalAgent(SIGSTOP)
                let dump = "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND = 'Binlog Dump'"
                try session.query("KILL \(try #require(try session.query(dump).scalar))")
                try send("ANALYZE TABLE t", to: leader)
                try Lab.eventually("the statement is logged") { try cluster.position(leader) != before }
                try killDatabase(of: leader)
                #expect(try rows("t", cluster.leader()) == ["1"])
            }
        }

        private func withCluster(
            _ peers: Peers, preparingLeader: (LabNode) throws -> Void = { _ in },
            _ body: (LabCluster, _ databases: [LabNode]) throws -> Void
        ) throws {
            try LabTests.withCluster("truncated", nodes: 0, settings: TrapTests.patient) { cluster in
                let leader = try cluster.addNode()
                try preparingLeader(leader)
                try cluster.start(1)
                for table in ["t", "doomed"] { try leader.client().query("CREATE TABLE \(table) (id INT)") }
                // An agent that has seen the new accounts appear would write checksums between the test's statements.
                leader.endAgent(SIGKILL)
                try leader.start(.again)
                try cluster.waitUntilWritable()
                for _ in 1...2 {
                    try cluster.addNode(more: peers == .witnesses ? ["node": ["role = \"witness\""]] : [:])
                        .start(.join(leader.address))
                }
                try cluster.waitUntilComplete()
                try body(cluster, peers == .witnesses ? [cluster.nodes[0]] : cluster.nodes)
            }
        }

        /// Kills the leader's server when the cluster has committed `statements`, and the server has not.
        @discardableResult
        private func killLeader(
            of cluster: LabCluster, awaitingQuorum statements: [String], meanwhile: (LabNode) throws -> Void = { _ in }
        ) throws -> LabNode {
            let (leader, peers) = (try cluster.leader(), try cluster.followers())
            for node in peers { node.signalAgent(SIGSTOP) }
            for statement in statements {
                let last = try leader.status().log.lastLsn
                try send(statement, to: leader)
                try Lab.eventually("the log has \(statement)") { try leader.status().log.lastLsn > last }
            }
            try meanwhile(leader)
            let last = try leader.status().log.lastLsn
            leader.signalDatabase(SIGSTOP)
            for node in peers { node.signalAgent(SIGCONT) }
            try Lab.eventually("the statements are committed") { try leader.status().log.committedLsn >= last }
            try killDatabase(of: leader)
            try cluster.waitUntilComplete()
            return leader
        }

        /// The second of two waiting statements holds the binlog's lock, so this one takes effect without being logged.
        private func dropTableUnlogged(_ leader: LabNode) throws {
            try send("DROP TABLE doomed", to: leader)
            try Lab.eventually("the table is dropped") {
                !FileManager.default.fileExists(atPath: leader.dataDirectory + "/mariadb/shop/doomed.frm")
            }
        }

        /// Kills the server, thaws its agent, and waits until the next server is in use.
        private func killDatabase(of node: LabNode) throws {
            let killed = node.databasePID
            node.signalDatabase(SIGKILL)
            node.signalAgent(SIGCONT)
            try Lab.eventually("the restarted server is in use", within: .seconds(240)) {
                guard let now = node.databasePID, now != killed else { return false }
                return try ["replica", "primary"].contains(node.status().database.state)
            }
        }

        /// Starts a statement that fails when the server is killed.
        private func send(_ statement: String, to node: LabNode) throws {
            let session = try node.client()
            Thread { _ = try? session.query(statement) }.start()
        }

        private func rows(_ table: String, _ node: LabNode) throws -> [String?] {
            try node.client().query("SELECT * FROM \(table) ORDER BY 1").rows.map { $0[0] }
        }
    }
}
