import ClusterCore
import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// One fault each, on clusters of every size.
    @Suite struct FailoverTests {
        @Test func aClusterOfOneWorksAndComesBack() throws {
            try LabTests.withCluster("one", nodes: 1) { cluster in
                let node = cluster.nodes[0]
                try node.client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                try node.client().query("INSERT INTO t VALUES (1)")
                node.signalDatabase(SIGKILL)
                try Lab.eventually("the write after the crash") {
                    try node.client().query("INSERT INTO t VALUES (2)").affectedRows == 1
                }
                node.endAgent(SIGTERM)
                #expect(node.exitStatus == 0)
                #expect(node.databasePID == nil)
                try node.start(.again)
                try cluster.waitUntilWritable()
                #expect(try node.client().query("SELECT COUNT(*) FROM t").scalar == "2")
            }
        }

        @Test func aClusterOfTwoRefusesAutomaticFailoverAndSaysSo() throws {
            try LabTests.withCluster("two", nodes: 2, settings: LabCluster.quickElections) { cluster in
                let leader = try cluster.leader()
                let other = try #require(cluster.followers().first)
                let warnings = try warnings(other)
                #expect(warnings.contains { $0.contains("two") && $0.contains("failover") })
                leader.endAgent(SIGKILL)
                leader.signalDatabase(SIGKILL)
                try Lab.eventually("the survivor knows that nobody leads") { try other.status().raft.leaderId == nil }
                let answer = try other.http("GET", "/health")
                #expect(answer.status == 503)
                #expect(try other.administrator().query("SELECT @@read_only").scalar == "1")
                try leader.start(.again)
                try cluster.waitUntilComplete()
            }
        }

        @Test func aClusterOfFiveSurvivesTwoHosts() throws {
            try LabTests.withCluster("five", nodes: 5) { cluster in
                try cluster.leader().client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                var lost: [String] = []
                for round in 1...2 {
                    let leader = try cluster.waitUntilWritable()
                    lost.append(leader.id)
                    try leader.client().query("INSERT INTO t VALUES (\(round))")
                    leader.endAgent(SIGKILL)
                    leader.signalDatabase(SIGKILL)
                }
                let third = try cluster.waitUntilWritable()
                try third.client().query("INSERT INTO t VALUES (3)")
                // A host that is back within seconds was not lost.
                try requireStory(third, lost.map { "\($0) stopped answering" })
                for node in cluster.nodes where !node.agentIsRunning { try node.start(.again) }
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
                #expect(try third.administrator().query("SELECT COUNT(*) FROM shop.t").scalar == "3")
                // Also those that were away.
                let story = lost.flatMap { id in
                    [
                        "\(id) stopped answering", "\(id) answers again, after ",
                        "because \(id) was lost; writes waited ",
                    ]
                }
                for node in cluster.nodes { try requireStory(node, story) }
            }
        }

        private func requireStory(_ node: LabNode, _ lines: [String]) throws {
            try Lab.eventually("\(node.id) tells what happened: \(lines)") {
                let history = String(decoding: try node.http("GET", "/events?limit=1000").body, as: UTF8.self)
                return lines.allSatisfy { history.contains($0) }
            }
        }

        /// Followers do not log what statements do to temporary tables, so their binary logs end before the log does.
        @Test func aTemporaryTableAtTheEndOfTheLogDoesNotKeepFollowersFromLeading() throws {
            try LabTests.withCluster("temporary", settings: LabCluster.quickElections) { cluster in
                let leader = try cluster.leader()
                try leader.client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                let session = try leader.administrator()
                try session.query("SET SESSION binlog_format = STATEMENT")
                try session.query("CREATE TEMPORARY TABLE shop.work (id INT)")
                try session.query("INSERT INTO shop.work VALUES (1)")
                let last = try cluster.position(leader)
                try Lab.eventually("the followers have run the statements") {
                    try cluster.followers().allSatisfy {
                        try $0.administrator().query("SELECT @@global.gtid_slave_pos").scalar == last
                    }
                }
                leader.endAgent(SIGKILL)
                leader.signalDatabase(SIGKILL)
                try cluster.waitUntilWritable().client().query("INSERT INTO t VALUES (1)")
                try leader.start(.again)
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
            }
        }

        /// I5 and the issue of polite stops: whatever was confirmed is there, and what waited was never told success.
        @Test func aPoliteStopOfTheLeaderUnderLoadLosesNothing() throws {
            try LabTests.withCluster("polite") { cluster in
                try Workload.prepare(cluster)
                let workload = Workload(cluster: cluster, clients: 4)
                workload.start()
                try Lab.eventually("writes are going on") { workload.acknowledgedCount > 100 }
                let leader = try cluster.leader()
                leader.endAgent(SIGTERM)
                #expect(leader.exitStatus == 0)
                #expect(leader.databasePID == nil)
                let before = workload.acknowledgedCount
                try Lab.eventually("writes go on elsewhere") { workload.acknowledgedCount > before + 100 }
                try leader.start(.again)
                try cluster.waitUntilComplete()
                workload.stop()
                try cluster.requireEqual()
                for node in cluster.nodes {
                    let verdict = try workload.check(node)
                    #expect(verdict.isClean, "\(node.id): \(verdict)")
                }
            }
        }

        /// An idle reader at a follower keeps an `ALTER TABLE` waiting there, and a backup script's lock keeps every write.
        @Test(arguments: ["START TRANSACTION READ ONLY; SELECT * FROM shop.held", "FLUSH TABLES WITH READ LOCK"])
        func clientsOfTheNextLeaderCannotHoldUpItsPromotion(hold: String) throws {
            try LabTests.withCluster("held", settings: LabCluster.quickElections) { cluster in
                let leader = try cluster.leader()
                try leader.client().query("CREATE TABLE held (id INT PRIMARY KEY)")
                try cluster.waitUntilApplied()
                let next = try #require(try cluster.followers().first)
                let holder = try next.administrator()
                for statement in hold.split(separator: "; ") { try holder.query(String(statement)) }
                try leader.client().query("ALTER TABLE held ADD COLUMN v INT, ALGORITHM=COPY")
                let begin = ContinuousClock.now
                try cluster.switchOver(to: next)
                try Lab.eventually("writes go on", within: .seconds(10)) {
                    try next.client(readTimeout: .seconds(5)).query("INSERT INTO held VALUES (1, 1)").affectedRows == 1
                }
                print("writes after \(ContinuousClock.now - begin) although a client held: \(hold)")
            }
        }

        /// Nobody can dial it until it has told them.
        @Test func aHostWithANewAddressTellsTheOthers() throws {
            try LabTests.withCluster("readdress") { cluster in
                let moved = try #require(cluster.followers().first)
                moved.endAgent()
                let address = "127.0.0.1:\(try FreePort.take())"
                try moved.writeConfiguration(
                    LabCluster.patientElections.merging(["node": ["bind_address = \"\(address)\""]]) { $0 + $1 })
                try moved.start(.again)
                try Lab.eventually("the leader knows the new address") {
                    try cluster.command(cluster.leader(), ["members", "--json"]).contains(address)
                }
                try cluster.waitUntilComplete()
                try cluster.leader().client().query("CREATE TABLE after_the_move (id INT PRIMARY KEY)")
                try cluster.requireEqual()
            }
        }

        /// Nobody could write until the followers have applied it.
        @Test func noSwitchoverBehindALongTransaction() throws {
            try LabTests.withCluster("long-transaction") { cluster in
                let leader = try cluster.leader()
                let session = try leader.administrator(database: "shop")
                try session.query("CREATE TABLE slow (v INT)")
                try session.query("CREATE TABLE gone (v INT)")
                try cluster.waitUntilComplete()
                // The followers evaluate it for themselves.
                try session.query("SET SESSION binlog_format = STATEMENT")
                let folder = try session.query("SELECT @@datadir").scalar ?? ""
                try session.query("INSERT INTO slow VALUES (IF(@@datadir = '\(folder)', 0, SLEEP(12)))")
                try session.query("SET SESSION binlog_format = ROW")
                // The server logs it, and a follower does not wait for others before it rolls back.
                for statement in [
                    "BEGIN", "CREATE TEMPORARY TABLE t (v INT)", "INSERT INTO gone VALUES (1)", "ROLLBACK",
                ] {
                    try session.query(statement)
                }
                let last = try #require(GTID(session.query("SELECT @@last_gtid").scalar ?? ""))
                let refused = try cluster.command(leader, ["switchover"], expecting: 1)
                #expect(refused.contains("still has earlier writes to apply"), "\(refused)")
                try leader.client().query("INSERT INTO slow VALUES (1)")
                for follower in try cluster.followers() {
                    let session = try follower.administrator(database: "shop")
                    try Lab.eventually("\(follower.id) says that it has everything") {
                        let applied = GTIDPosition(try session.query("SELECT @@gtid_slave_pos").scalar ?? "")
                        let rows = try session.query("SELECT COUNT(*) FROM slow").scalar
                        guard applied?.covers(last) == true else { return false }
                        #expect(rows != "0")
                        return true
                    }
                }
                try cluster.waitUntilComplete()
                try cluster.command(leader, ["switchover"])
            }
        }

        /// Those that are left have to apply something long. The former leader's server is back before that.
        @Test func aMemberThatIsFarBehindLetsAnotherLead() throws {
            try LabTests.withCluster("slow-promotion") { cluster in
                let leader = try cluster.leader()
                let session = try leader.administrator(database: "shop")
                try session.query("CREATE TABLE slow (v INT)")
                try cluster.waitUntilComplete()
                try session.query("SET SESSION binlog_format = STATEMENT")
                let folder = try session.query("SELECT @@datadir").scalar ?? ""
                try session.query("INSERT INTO slow VALUES (IF(@@datadir = '\(folder)', 0, SLEEP(60)))")
                leader.signalDatabase(SIGKILL)
                try Lab.eventually("writes go on", within: .seconds(30)) {
                    try leader.client().query("INSERT INTO slow VALUES (1)")
                    return true
                }
                #expect(try leader.client().query("SELECT COUNT(*) FROM slow").scalar == "2")
            }
        }

        private func warnings(_ node: LabNode) throws -> [String] {
            let answer = try node.http("GET", "/status")
            let object = try JSONSerialization.jsonObject(with: answer.body) as? [String: Any]
            return object?["warnings"] as? [String] ?? []
        }
    }
}

extension LabTests.SharedClusterTests {
    @Test func aSwitchoverByRequestMovesTheLeader() throws {
        let target = try #require(cluster.followers().last)
        try cluster.switchOver(to: target)
        #expect(try cluster.waitUntilWritable() === target)
        try cluster.waitUntilComplete()
        let refused = try target.http("POST", "/cluster/switchover", body: "{\"to\": \"nobody\"}")
        #expect(refused.status == 404)
    }
}
