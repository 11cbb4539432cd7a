import Foundation
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// A follower answers only if it would give the leader's answer (I17), and applies the log whatever its clients do.
    @Suite struct FollowerReadTests {
        /// The port of the database that answers a read of a new session.
        private func answeringPort(_ node: LabNode) throws -> Int? {
            let session = try node.proxyClient()
            defer { session.close() }
            return try session.query("SELECT port FROM here").scalar.flatMap { Int($0) }
        }

        private func prepare(_ cluster: LabCluster) throws -> (leader: LabNode, follower: LabNode) {
            let (leader, follower) = (try cluster.leader(), try cluster.followers()[0])
            let session = try leader.client()
            try session.query("CREATE FUNCTION own_port() RETURNS INT DETERMINISTIC RETURN @@port")
            try session.query("CREATE VIEW here AS SELECT own_port() AS port")
            try session.query("CREATE TABLE item (id INT PRIMARY KEY)")
            try Lab.eventually("the follower answers") { try answeringPort(follower) == follower.databasePort }
            return (leader, follower)
        }

        @Test func readsGoToTheLeaderWhileSettingsDiffer() throws {
            try LabTests.withCluster("settings", settings: LabCluster.patientProxied) { cluster in
                let (leader, follower) = try prepare(cluster)
                for (name, value) in [
                    ("time_zone", "'+09:13'"), ("sql_mode", "'ANSI'"), ("collation_server", "latin1_bin"),
                ] {
                    let administrator = try follower.administrator()
                    try administrator.query("SET @before = @@global.\(name), GLOBAL \(name) = \(value)")
                    try Lab.eventually("both members warn of \(name)") {
                        try [leader, follower].allSatisfy { try $0.warnings().contains("\(name) is") }
                    }
                    try Lab.eventually("the leader answers") { try answeringPort(follower) == leader.databasePort }
                    try administrator.query("SET GLOBAL \(name) = @before")
                    try Lab.eventually("the follower answers again") {
                        try answeringPort(follower) == follower.databasePort
                    }
                }
            }
        }

        @Test func aReaderThatBlocksTheApplierIsBypassedAndThenDisconnected() throws {
            let settings = LabCluster.patientProxied.merging(["replication": ["max_apply_block_seconds = 2"]]) { $1 }
            try LabTests.withCluster("reader", settings: settings) { cluster in
                let (leader, follower) = try prepare(cluster)
                let reader = try follower.proxyClient()
                try reader.query("START TRANSACTION READ ONLY")
                try reader.query("SELECT * FROM item")
                try cluster.command(follower, ["pause"])
                try leader.client().query("ALTER TABLE item ADD size INT")
                try Lab.eventually("the leader answers") { try answeringPort(follower) == leader.databasePort }
                try reader.query("SELECT * FROM item")

                try cluster.command(follower, ["resume"])
                try cluster.waitUntilApplied()
                #expect(throws: SQLError.self) { try reader.query("SELECT * FROM item") }
                try Lab.eventually("the follower answers again") {
                    try answeringPort(follower) == follower.databasePort
                }
            }
        }

        /// With the default timeouts, a server that does not answer is killed after 6 s.
        @Test func aFollowerThatIsBusyWithALongStatementIsNotKilled() throws {
            try LabTests.withCluster("busy", settings: [:]) { cluster in
                let (leader, followers) = (try cluster.leader(), try cluster.followers())
                let servers = followers.map(\.databasePID)
                let session = try leader.administrator(database: LabNode.schema)
                try session.query("CREATE TABLE t (id INT PRIMARY KEY)")
                try session.query("SET binlog_format = STATEMENT")
                try session.query("INSERT INTO t SELECT SLEEP(IF(@@global.port = \(leader.databasePort), 0, 35))")
                let running = "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'"
                try Lab.eventually("the followers run it") {
                    try followers.allSatisfy { try $0.administrator().query(running).scalar != nil }
                }
                // A follower is elected and hands over again. Its STOP SLAVE then waits for the statement.
                leader.endAgent(SIGKILL)
                leader.signalDatabase(SIGKILL)
                try Lab.eventually("a follower is elected") {
                    try followers.contains { try $0.status().raft.leaderId == $0.id }
                }
                try leader.start(.again)
                try cluster.waitUntilWritable()
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
                #expect(followers.map(\.databasePID) == servers)
            }
        }

        @Test func aWriteToAFederatedTableReachesItsServerOnce() throws {
            let remote = try LabCluster(name: "remote")
            defer { remote.remove() }
            try remote.start(1)
            try remote.nodes[0].client().query("CREATE TABLE near (n INT)")
            let url = "mysql://\(LabNode.user):\(LabNode.password)@127.0.0.1:\(remote.nodes[0].databasePort)/shop/near"
            try LabTests.withCluster("federated") { cluster in
                let session = try cluster.leader().administrator(database: LabNode.schema)
                try session.query("INSTALL SONAME 'ha_federatedx'")
                try session.query("CREATE TABLE far (n INT) ENGINE = FEDERATED CONNECTION = '\(url)'")
                try session.query("TRUNCATE TABLE far")
                try session.query("INSERT INTO far VALUES (1)")
                try cluster.waitUntilApplied()
                let follower = try cluster.followers()[0]
                follower.endAgent()
                try follower.start(.again)
                try session.query("INSERT INTO far VALUES (2)")
                try cluster.waitUntilApplied()
                #expect(try session.query("SELECT n FROM far ORDER BY n").rows == [["1"], ["2"]])
            }
        }
    }
}
