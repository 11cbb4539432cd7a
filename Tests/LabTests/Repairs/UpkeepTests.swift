import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// What is unusual about a database and still no reason to touch it, and what others do to it from outside.
    @Suite struct UpkeepTests {
        /// For followers that never take the lead, and whose agent restarts a database that leaves questions unanswered for 12 s.
        private static let settled = [
            "cluster": [
                "election_timeout_min_ms = 3000", "election_timeout_max_ms = 6000", "heartbeat_interval_ms = 200",
                "disable_auto_election = true",
            ]
        ]

        /// Longer than a database may leave questions unanswered.
        private func requireReplicas(_ followers: [LabNode]) throws {
            let end = ContinuousClock.now + .seconds(15)
            while ContinuousClock.now < end {
                for follower in followers { #expect(try follower.status().database.state == "replica") }
                usleep(100_000)
            }
        }

        @Test func aPluginThatAFollowerCannotLoadIsNamedAndNothingElseHappens() throws {
            try LabTests.withCluster("plugin", nodes: 0) { cluster in
                for _ in 1...3 { try cluster.addNode() }
                let options = try Lab.run("mariadbd", ["--no-defaults", "--user=root", "--verbose", "--help"]).output
                let line = try #require(options.split(separator: "\n").first { $0.hasPrefix("plugin-dir ") })
                let plugins = try #require(line.split(separator: " ").last)
                let own = cluster.folder + "/plugins"
                try FileManager.default.createDirectory(atPath: own, withIntermediateDirectories: true)
                try FileManager.default.copyItem(
                    atPath: "\(plugins)/simple_password_check.so", toPath: own + "/only_here.so")
                try cluster.nodes[0].writeConfiguration(
                    LabCluster.patientElections.merging([
                        "database": ["server_options = [\"plugin_dir=\(own)\"]"]
                    ]) { $0 + $1 })
                for follower in cluster.nodes.dropFirst() { try follower.writeConfiguration(Self.settled) }
                try cluster.start(3)
                let followers = try cluster.followers()
                let servers = followers.map(\.databasePID)
                try cluster.nodes[0].administrator().query("INSTALL SONAME 'only_here'")
                try Lab.eventually("each follower says so") {
                    followers.allSatisfy { cluster.tail($0, lines: 1_000).contains("cannot load the plugin only_here") }
                }
                try requireReplicas(followers)
                #expect(followers.map(\.databasePID) == servers)
                try cluster.nodes[0].administrator().query("UNINSTALL SONAME 'only_here'")
            }
        }

        /// Although nobody writes to the cluster, so that the follower's channel never stops at it.
        @Test func whatSomebodyWroteToAFollowerIsExportedAndUndone() throws {
            try LabTests.withCluster("stray") { cluster in
                try AdministratorAct.prepare(cluster)
                try cluster.waitUntilApplied()
                let follower = try #require(cluster.followers().first)
                // A file is in the way of the export.
                let folder = follower.dataDirectory + "/orphans"
                try Lab.run("rm", ["-rf", folder])
                try "".write(toFile: folder, atomically: true, encoding: .utf8)
                let session = try follower.administrator()
                try session.query("INSERT INTO shop.acts (v) VALUES (4711)")
                // Alone it would be forgiven.
                try session.query("ANALYZE TABLE shop.acts")
                try Lab.eventually("the follower says why it waits") {
                    try cluster.command(follower, ["members"]).contains("cannot be exported")
                }
                try FileManager.default.removeItem(atPath: folder)
                try Lab.eventually("the row is gone") {
                    try follower.administrator().query("SELECT COUNT(*) FROM shop.acts").scalar == "0"
                }
                let exports = try FileManager.default.subpathsOfDirectory(atPath: folder).filter {
                    $0.hasSuffix(".sql")
                }
                #expect(
                    try exports.contains {
                        try String(contentsOfFile: "\(folder)/\($0)", encoding: .utf8).contains("4711")
                    })
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
                try MetricsCheck.wait(for: "wolfscale_orphans", at: follower) { $0 > 0 }
                try OrphanTests.theStrayRowIsApplied(cluster, follower)
                try MetricsCheck.wait(for: "wolfscale_orphans", at: follower) { $0 == 0 }
                try aMemberChangesItsRole(cluster, follower)
            }
        }

        private func aMemberChangesItsRole(_ cluster: LabCluster, _ follower: LabNode) throws {
            let database = follower.databasePID
            for (role, now) in [("learner", "learner"), ("voter", "follower")] {
                try cluster.command(follower, ["members", "role", follower.id, role])
                try Lab.eventually("\(follower.id) is a \(role)") { try follower.status().raft.state == now }
            }
            #expect(follower.databasePID == database)
            try cluster.waitUntilComplete()
        }

        /// The first who reads it makes the server log a TRUNCATE. A copy would not help: its table is empty, too.
        @Test func aMemoryTableThatARestartHasEmptiedNeedsNoCopy() throws {
            try LabTests.withCluster("memory") { cluster in
                let writer = try cluster.leader().client()
                try writer.query("CREATE TABLE sessions (id INT PRIMARY KEY) ENGINE=MEMORY")
                try writer.query("INSERT INTO sessions VALUES (1)")
                try cluster.waitUntilApplied()
                let follower = try #require(cluster.followers().first)
                follower.endAgent(SIGTERM)
                try follower.start(.again)
                try cluster.waitUntilComplete()
                let server = follower.databasePID
                let count = try follower.administrator().query("SELECT COUNT(*) FROM shop.sessions").scalar
                #expect(count == "0")
                try Lab.eventually("the follower forgets the TRUNCATE") {
                    cluster.tail(follower, lines: 1_000).contains("no row has changed")
                }
                try writer.query("INSERT INTO sessions VALUES (2)")
                try cluster.waitUntilApplied()
                #expect(follower.databasePID == server)
                #expect(try FileManager.default.contentsOfDirectory(atPath: follower.dataDirectory + "/orphans") == [])
            }
        }

        /// As the import of a whole dump does it. Open sessions go on, but no agent could have logged in again.
        @Test func everyAgentGetsItsOwnPasswordBack() throws {
            try LabTests.withCluster("password") { cluster in
                let servers = cluster.nodes.map(\.databasePID)
                try cluster.leader().administrator().query(
                    "ALTER USER wolfscale_agent@localhost IDENTIFIED BY 'Of-another-member-1'")
                try cluster.waitUntilApplied()
                try Lab.eventually("each agent has its password back") {
                    try cluster.nodes.allSatisfy {
                        try $0.administrator().query(
                            """
                            SELECT JSON_VALUE(Priv, '$.authentication_string') = PASSWORD('Of-another-member-1') \
                            FROM mysql.global_priv WHERE User = 'wolfscale_agent'
                            """
                        ).scalar == "0"
                    }
                }
                #expect(cluster.nodes.map(\.databasePID) == servers)
            }
        }

        /// The plugin refuses a password that was used before.
        @Test func theAgentsAccountComesBackAlthoughPasswordsAreChecked() throws {
            try LabTests.withCluster("reuse") { cluster in
                let session = try cluster.leader().administrator()
                try session.query("INSTALL SONAME 'password_reuse_check'")
                // The agent restores its account in several statements. The last one sets the password's lifetime.
                let lifetime: SQL = """
                    SELECT JSON_VALUE(Priv, '$.password_lifetime') FROM mysql.global_priv WHERE User = 'wolfscale_agent'
                    """
                for _ in 1...2 {
                    try session.query("DROP USER wolfscale_agent@localhost")
                    try Lab.eventually("the account is back") { try session.query(lifetime).scalar == "0" }
                    #expect(try session.query("SELECT @@global.strict_password_validation").scalar == "1")
                }
                try cluster.waitUntilComplete()
            }
        }

        /// A comparison of accounts writes transactions. A switchover waits for one that is due.
        @Test func theAccountThatTheAgentCreatesForTheApplicationIsNotCompared() throws {
            try LabTests.withCluster("ownaccount") { cluster in
                let successor = try #require(try cluster.followers().first)
                try cluster.switchOver(to: successor)
                let tables = try successor.administrator().query("SHOW TABLES FROM mysql LIKE 'wolfscale_checks'")
                #expect(tables.rows.isEmpty)
            }
        }

        /// As a backup tool takes it.
        @Test func aLockOnAFollowerIsWaitedFor() throws {
            try LabTests.withCluster("lock", nodes: 0) { cluster in
                for _ in 1...3 { try cluster.addNode() }
                for follower in cluster.nodes.dropFirst() { try follower.writeConfiguration(Self.settled) }
                try cluster.start(3)
                try AdministratorAct.prepare(cluster)
                try cluster.waitUntilApplied()
                let follower = try #require(cluster.followers().first)
                let server = follower.databasePID
                let session = try follower.administrator()
                try session.query("FLUSH TABLES WITH READ LOCK")
                try cluster.leader().client().query("INSERT INTO acts (v) VALUES (1)")
                try requireReplicas([follower])
                try session.query("UNLOCK TABLES")
                try cluster.requireEqual()
                #expect(follower.databasePID == server)
            }
        }

        /// As a backup script leaves it behind. Nothing else says why all writes hang.
        @Test func aLockThatKeepsTheLeaderFromWritingIsNamed() throws {
            try LabTests.withCluster("leaderlock") { cluster in
                try AdministratorAct.prepare(cluster)
                let leader = try cluster.leader()
                let session = try leader.administrator()
                try session.query("FLUSH TABLES WITH READ LOCK")
                let client = Thread {
                    do { try leader.client().query("INSERT INTO acts (v) VALUES (1)") } catch {
                        print("the write that had to wait: \(error)")
                    }
                }
                client.start()
                try Lab.eventually("the leader names the lock") {
                    String(decoding: try leader.http("GET", "/cluster").body, as: UTF8.self).contains(
                        "FLUSH TABLES WITH READ LOCK")
                }
                try MetricsCheck.wait(for: "wolfscale_database_locked_seconds", at: leader) { $0 >= 10 }
                try session.query("UNLOCK TABLES")
                try cluster.waitUntilComplete()
            }
        }

        /// Its answers release commits that no follower has. Stock MariaDB cannot refuse it beforehand. (I12)
        @Test func aForeignSemiSynchronousReplicaIsDisconnectedAndWhatItReleasedIsNamed() throws {
            let patient = [
                "cluster": ["election_timeout_min_ms = 30000", "election_timeout_max_ms = 35000"]
            ]
            try LabTests.withCluster("foreign", settings: patient) { cluster in
                let leader = try cluster.leader()
                let followers = try cluster.followers()
                try AdministratorAct.prepare(cluster)
                let administrator = try leader.administrator()
                try administrator.query("CREATE USER repl@'%' IDENTIFIED BY 'repl'")
                // It has the right twice.
                for statement in [
                    "CREATE ROLE replicas", "GRANT REPLICATION SLAVE ON *.* TO repl@'%', replicas",
                    "GRANT replicas TO repl@'%'", "SET DEFAULT ROLE replicas FOR repl@'%'",
                ] { try administrator.query(statement) }
                let foreign = try NativeServer(like: leader, folder: cluster.folder + "/foreign", serverID: 99)
                defer { foreign.remove() }
                try foreign.install()
                try foreign.start()
                try foreign.follow(
                    host: leader.host, port: leader.databasePort, user: "repl", password: "repl", semiSync: true)

                for follower in followers { follower.signalAgent(SIGSTOP) }
                defer { for follower in followers { follower.signalAgent(SIGCONT) } }
                let client = Thread {
                    do {
                        try leader.client().query("INSERT INTO acts (v) VALUES (99)")
                    } catch {
                        // Undone with the server, if the leader had to give up.
                    }
                }
                client.start()
                try Lab.eventually("a commit waits for its quorum") {
                    try administrator.query("SHOW STATUS LIKE 'Rpl_semi_sync_master_wait_sessions'").rows.first?[1]
                        == "1"
                }
                try foreign.session().query("START SLAVE")
                try Lab.eventually("its connection is seen") {
                    try administrator.query("SHOW STATUS LIKE 'Rpl_semi_sync_master_clients'").rows.first?[1] == "2"
                }
                try Lab.eventually("it is disconnected, and the commit is named") {
                    let answer = try leader.http("GET", "/status")
                    let text = String(decoding: answer.body, as: UTF8.self)
                    return text.contains("repl@") && text.contains("may have released 0-")
                }
                try foreign.session().query("START SLAVE")
                try Lab.eventually("it cannot come back") {
                    let status = try foreign.session().query("SHOW SLAVE STATUS").dictionaries.first ?? [:]
                    return (status["Last_IO_Error"] ?? "").contains("Access denied")
                }
                try foreign.session().query("STOP SLAVE")
                for follower in followers { follower.signalAgent(SIGCONT) }
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
            }
        }

        @Test func eventsRunOnTheLeaderWhoeverLeads() throws {
            try LabTests.withCluster("events") { cluster in
                let client = try cluster.leader().client()
                try client.query("CREATE TABLE ticks (id BIGINT AUTO_INCREMENT PRIMARY KEY, host INT)")
                try client.query("CREATE EVENT never ON SCHEDULE EVERY 1 SECOND DISABLE DO DELETE FROM ticks")
                try client.query(
                    "CREATE EVENT tick ON SCHEDULE EVERY 1 SECOND DO INSERT INTO ticks (host) VALUES (@@server_id)")
                for _ in 1...2 {
                    let leader = try cluster.waitUntilWritable()
                    let number = try leader.status().node.number
                    // The followers hear within a second which events are switched off.
                    try Lab.eventually("the event runs on \(leader.id)") {
                        try leader.client().query("SELECT COUNT(*) > 3 FROM ticks WHERE host = \(number)").scalar == "1"
                    }
                    #expect(
                        try leader.client().query(
                            "SELECT DEFINER FROM information_schema.EVENTS WHERE STATUS = 'ENABLED'"
                        ).rows.map { $0[0] }
                            == ["\(LabNode.user)@%"])
                    leader.endAgent(SIGKILL)
                    leader.signalDatabase(SIGKILL)
                    try cluster.waitUntilWritable()
                    try leader.start(.again)
                    try cluster.waitUntilComplete()
                }
                try Lab.eventually("only that event runs") {
                    try cluster.leader().client().query(
                        "SELECT EVENT_NAME FROM information_schema.EVENTS WHERE STATUS = 'ENABLED'"
                    ).rows
                        == [["tick"]]
                }
                for number in 1...3 {
                    try cluster.leader().client().query(
                        "CREATE EVENT off\(number) ON SCHEDULE EVERY 1 SECOND DISABLE DO DELETE FROM ticks")
                    let next = try #require(try cluster.followers().first)
                    try cluster.switchOver(to: next)
                    try Lab.eventually("the event runs on \(next.id)") {
                        try next.client().query(
                            "SELECT STATUS FROM information_schema.EVENTS WHERE EVENT_NAME = 'tick'"
                        ).scalar
                            == "ENABLED"
                    }
                    let off = try next.client().query(
                        "SELECT COUNT(*) FROM information_schema.EVENTS WHERE STATUS = 'ENABLED'")
                    #expect(off.scalar == "1")
                }
                let last = try cluster.leader().client()
                try last.query("DROP EVENT tick")
                try cluster.requireEqual()
            }
        }
    }
}
