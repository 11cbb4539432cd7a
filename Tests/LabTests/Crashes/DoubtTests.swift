import Foundation
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Databases that are in doubt never wait for each other's copies. (I14)
    @Suite struct DoubtTests {
        private func kill(_ nodes: [LabNode]) throws {
            for node in nodes { node.signalAgent(SIGSTOP) }
            for node in nodes { node.signalDatabase(SIGKILL) }
            for node in nodes { node.endAgent(SIGKILL) }
        }

        @Test func allHostsDieRightAfterChangesOfRolesAndNames() throws {
            try LabTests.withCluster("all-killed", settings: LabCluster.distantElections) { cluster in
                let session = try cluster.leader().administrator()
                for statement in [
                    "CREATE USER a", "CREATE ROLE reader", "GRANT reader TO a", "RENAME USER a TO b", "CREATE USER a",
                    "CREATE USER c", "GRANT reader TO c",
                ] {
                    try session.query(statement)
                }
                try cluster.waitUntilApplied()
                try kill(cluster.nodes)
                for node in cluster.nodes { try node.start(.again) }
                try cluster.waitUntilComplete()
                for node in cluster.nodes {
                    let holders = "SELECT User FROM mysql.roles_mapping WHERE User IN ('a', 'b')"
                    #expect(try node.administrator().query(holders).rows == [["b"]], "\(node.id)")
                    #expect(!cluster.tail(node, lines: .max).contains("counts as complete"), "the log resolves this")
                }
            }
        }

        @Test func oneDatabaseIsTrustedAutomaticallyOnlyIfAllMembersAnswer() throws {
            try LabTests.withCluster("all-in-doubt", settings: LabCluster.distantElections) { cluster in
                try cluster.leader().client().query("CREATE TABLE t AS SELECT 1 AS id")
                func putAllInDoubt() throws {
                    try cluster.waitUntilComplete()
                    try kill(cluster.nodes)
                    for node in cluster.nodes {
                        try "".write(
                            toFile: node.dataDirectory + "/unlogged-writes", atomically: false, encoding: .utf8)
                    }
                }
                try putAllInDoubt()
                for node in cluster.nodes { try node.start(.again) }
                try cluster.waitUntilComplete()
                let refusal = try cluster.command(
                    cluster.nodes[0], ["recover", "--trust-database", "--yes"], expecting: 1)
                #expect(refusal.contains("is not in doubt"))

                try putAllInDoubt()
                let (first, second) = (cluster.nodes[0], cluster.nodes[1])
                for node in [first, second] { try node.start(.again) }
                let advice = "start node-3; if that is impossible, run `wolfscale recover --trust-database` on node-1"
                try Lab.eventually("status names the command") {
                    try [first, second].allSatisfy { try $0.warnings().contains(advice) }
                }
                try cluster.command(first, ["recover", "--trust-database", "--yes"])
                try cluster.waitUntilWritable().client().query("INSERT INTO t VALUES (2)")
                try cluster.nodes[2].start(.again)
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
            }
        }

        @Test func aLeaderThatCannotApplyTheLogGivesWayToADatabaseInDoubt() throws {
            try LabTests.withCluster("broken-successor", nodes: 2, settings: LabCluster.distantElections) { cluster in
                let (leader, follower) = (try cluster.leader(), try cluster.followers()[0])
                try leader.client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                try cluster.waitUntilApplied()
                try follower.administrator().query("SET STATEMENT sql_log_bin = 0 FOR DROP TABLE \(LabNode.schema).t")
                try leader.client().query("INSERT INTO t VALUES (1)")
                try kill(cluster.nodes)
                try "".write(toFile: leader.dataDirectory + "/unlogged-writes", atomically: false, encoding: .utf8)
                for node in cluster.nodes { try node.start(.again) }
                try cluster.waitUntilComplete()
                #expect(try follower.client().query("SELECT id FROM t").rows == [["1"]])
            }
        }

        @Test func theOnlyDatabaseContinuesWithAStatementThatTheLogLacks() throws {
            try LabTests.withCluster("only-diverged", nodes: 1, settings: LabCluster.distantElections) { cluster in
                let node = cluster.nodes[0]
                let (session, watcher) = (try node.administrator(), try node.administrator())
                let before = try cluster.position(node)
                node.endAgent(SIGKILL)
                Thread { _ = try? session.query("CREATE TABLE shop.unconfirmed (id INT)") }.start()
                try Lab.eventually("the statement is logged") {
                    try watcher.query("SELECT @@gtid_binlog_pos").scalar != before
                }
                node.signalDatabase(SIGKILL)
                try node.start(.again)
                try cluster.waitUntilWritable().client().query("INSERT INTO unconfirmed VALUES (1)")
                #expect(cluster.tail(node, lines: .max).contains("counts as complete"))

                // The log lacks the statement, so a new member cannot get there by the log alone.
                try cluster.waitUntilWritable().client().query("DELETE FROM unconfirmed")
                let joiner = try cluster.addNode()
                try joiner.start(.join(node.address))
                try Lab.eventually("the new member gets a copy") {
                    cluster.tail(joiner, lines: .max).contains("is not a copy of it")
                }
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
            }
        }

        /// `sql_log_bin = 0` leaves what a kill between such a statement and its log entry leaves.
        @Test(arguments: ["TRUNCATE TABLE t", "DROP DATABASE other"])
        func aKilledLeaderThatMayNotHaveLoggedAStatementGetsACopy(statement: String) throws {
            try LabTests.withCluster("unlogged-ddl") { cluster in
                let leader = try cluster.leader()
                let session = try leader.administrator(database: LabNode.schema)
                try session.query("CREATE DATABASE other")
                try session.query("CREATE TABLE t AS SELECT 1 AS id")
                // A promotion takes a checkpoint.
                try cluster.switchOver(to: cluster.followers()[0])
                let next = try cluster.leader()
                next.signalAgent(SIGSTOP)
                try next.administrator(database: LabNode.schema).query("SET STATEMENT sql_log_bin = 0 FOR \(statement)")
                try kill([next])
                try cluster.waitUntilWritable()
                try next.start(.again)
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
                try next.administrator().query("USE other")
            }
        }
    }
}
