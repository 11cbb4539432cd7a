import ClusterCore
import LabSupport
import MariaDBClient
import Testing

@testable import Probes

@Suite("Probes of a real server") struct ProbeTests {
    @Test("The lag is a number of seconds, and unknown while the channel is stopped")
    func lag() {
        #expect(ReplicaStatusRow(["Seconds_Behind_Master": "12"]).lagSeconds == 12)
        #expect(ReplicaStatusRow([:]).lagSeconds == nil)
    }

    @Test("A counter that ran backwards hides nothing else")
    func counters() {
        let answer = ServerVariables(["waiting": "18446744073709551615", "clients": "1", "uptime": ""])
        #expect(answer.counter("waiting") == 0)
        #expect(answer.counter("clients") == 1)
        #expect(answer.counter("uptime") == UInt64(0))
        #expect(answer.counter("missing") == UInt64(0))
    }

    @Test("An observation holds what the server says")
    func observation() async throws {
        let configuration = try await SharedServer.schema("probe_observe")
        let observed = try await withSession(configuration) { session throws(SQLError) in
            try session.query("CREATE TABLE t (id INT PRIMARY KEY)")
            return try DatabaseProbe.observe(session)
        }
        #expect(observed.serverID == 7)
        #expect(observed.version.map { $0 >= ServerVersion(10, 5, 0) } == true)
        #expect(!observed.isReadOnly && !observed.semiSync.isHolding)
        #expect(observed.binlogPosition[0]?.server == 7)
        #expect(observed.binlogState.position == observed.binlogPosition)
        #expect(observed.position.covers(observed.binlogPosition))
    }

    @Test(
        "Neither the probe nor the channels wait behind commits that wait for their quorum",
        arguments: [
            ("INSERT INTO d.t VALUES (0)", "SHOW MASTER STATUS"),
            ("CREATE USER late", "SHOW GLOBAL STATUS WHERE Variable_name = 'Uptime'"),
        ])
    func whileCommitsWait(first: String, trap: String) async throws {
        try await MariaDBServer.withServer(id: 10) { server in
            let configuration = server.login()
            let pool = SQLPool(configuration, size: 8, deadline: .seconds(180))
            defer { pool.close(interrupting: true) }
            try await pool.run { session throws(SQLError) in
                try session.query("CREATE DATABASE d")
                try session.query("CREATE TABLE d.t (id INT PRIMARY KEY) ENGINE=InnoDB")
                try session.query("SET GLOBAL rpl_semi_sync_master_enabled=ON")
            }
            // Two commits one after the other: the second has been synced and holds LOCK_log.
            for statement in [first] + (1...2).map({ "INSERT INTO d.t VALUES (\($0))" }) {
                #expect(await lateError(of: statement, on: pool)?.kind == .timeout)
            }
            let runner = SQLRunner(configuration, deadline: .seconds(180))
            defer { runner.close() }
            // Otherwise the trap that the probe avoids is not there in this version.
            try await MariaDBServer.eventually("\(trap) waits for the commits") {
                await lateError(of: trap, on: pool)?.kind == .timeout
            }
            let observed = try await runner.run(DatabaseProbe.observe)
            #expect(observed.semiSync.isHolding && observed.semiSync.waitingSessions >= 1)
            #expect(observed.semiSync.unacknowledged == 0 && observed.semiSync.clients == 0)
            #expect(observed.binlogState.position[0]?.server == 10)
            #expect(
                try await runner.run { session throws(SQLError) in try DatabaseProbe.replicaChannels(session) } == [])
        }
    }

    @Test("A commit counts as synced only when InnoDB has synced it, which FLUSH ENGINE LOGS does not force")
    func redoLogSync() async throws {
        try await MariaDBServer.withServer(id: 11) { server in
            try await server.sql(
                """
                CREATE DATABASE d; CREATE TABLE d.t (n INT); \
                SET GLOBAL innodb_flush_log_at_trx_commit = 2, innodb_flush_log_at_timeout = 2700; \
                INSERT INTO d.t VALUES (1)
                """)
            // Background work may sync the log too, but not after every commit.
            try await MariaDBServer.eventually("a commit is reported as not synced") {
                let late = await error {
                    try await withSession(server.login()) { session throws(SQLError) in
                        try session.query("INSERT INTO d.t VALUES (1)")
                        try RedoLogProbe.awaitSync(session, within: .milliseconds(100))
                    }
                }
                return late?.message.contains("innodb_flush_log_at_timeout") == true
            }
            try await withSession(server.login()) { session throws(SQLError) in
                try session.query("SET GLOBAL innodb_flush_log_at_timeout = 1")
                try RedoLogProbe.awaitSync(session)
            }
        }
    }

    @Test("Tables outside InnoDB are found, the server's own are not")
    func foreignTables() async throws {
        let tables = try await withSession(SharedServer.schema("probe_engines")) { session throws(SQLError) in
            try session.query("CREATE TABLE a (id INT PRIMARY KEY) ENGINE=InnoDB")
            try session.query("CREATE TABLE b (id INT PRIMARY KEY) ENGINE=Aria")
            try session.query("CREATE TABLE c (id INT PRIMARY KEY) ENGINE=MyISAM")
            try session.query("CREATE VIEW v AS SELECT * FROM b")
            return try DatabaseProbe.nonTransactionalTables(session)
        }
        #expect(
            tables.filter { $0.schema == "probe_engines" }.map(\.description).sorted()
                == ["probe_engines.b (Aria)", "probe_engines.c (MyISAM)"])
        #expect(!tables.contains { $0.schema == "mysql" })
    }

    @Test("A channel that cannot connect says why")
    func channel() async throws {
        try await MariaDBServer.withServer(id: 11) { server in
            let configuration = server.login()
            let port = try FreePort.take()
            let runner = SQLRunner(configuration, deadline: .seconds(180))
            defer { runner.close() }
            try await runner.run { session throws(SQLError) in
                try session.query(
                    "CHANGE MASTER 'up' TO MASTER_HOST='127.0.0.1', MASTER_PORT=\(port), MASTER_USER='r', "
                        + "MASTER_USE_GTID=slave_pos")
                try session.query("START SLAVE 'up'")
            }
            try await MariaDBServer.eventually("the channel has tried") {
                let channels = try await runner.run { session throws(SQLError) in
                    try DatabaseProbe.replicaChannels(session)
                }
                return channels.first?.ioFailure != nil
            }
            let channels = try await runner.run { session throws(SQLError) in try DatabaseProbe.replicaChannels(session)
            }
            let channel = try #require(channels.first)
            #expect(channel.name == "up" && channel.source == "127.0.0.1:\(port)")
            #expect(channel.io == .connecting && channel.isApplying && !channel.isRunning)
            #expect(channel.ioFailure?.errno == 2003 && channel.sqlFailure == nil)
            #expect(channel.secondsBehind == nil)
        }
    }

    @Test(
        "Rights that no application needs are found",
        arguments: [
            ("GRANT ALL PRIVILEGES ON *.* TO `u`@`%`", ["ALL PRIVILEGES"]),
            ("GRANT ALL PRIVILEGES ON `d`.* TO `u`@`%`", []), ("GRANT SELECT, INSERT ON *.* TO `u`@`%`", []),
            ("GRANT INSERT, FILE, CREATE USER ON *.* TO `u`@`%`", ["FILE", "CREATE USER"]),
        ])
    func excess(grant: String, found: [String]) { #expect(DatabaseProbe.excess(inGrant: grant) == found) }

    @Test("A stock server misses much of what quorum mode needs; the cluster's options miss nothing")
    func requirements() async throws {
        let stock = try await withSession(SharedServer.schema("probe_requirements")) { session throws(SQLError) in
            try MariaDBSettingRequirement.check(session)
        }
        let missing = Dictionary(uniqueKeysWithValues: stock.filter { !$0.isMet }.map { ($0.variable, $0.remedy) })
        #expect(missing["rpl_semi_sync_master_wait_point"] == "rpl_semi_sync_master_wait_point = AFTER_SYNC")
        #expect(missing["log_bin"] == nil && missing["binlog_format"] == nil)
        try await MariaDBServer.withServer(id: 12) { server in
            let configuration = server.login()
            let all = try await withSession(configuration) { session throws(SQLError) in
                try MariaDBSettingRequirement.check(session)
            }
            #expect(all.filter { !$0.isMet } == [])
            #expect(all.count == 15)
        }
    }
}

@Suite("Versions, requirements and disks") struct ProbeValueTests {
    @Test(
        "Versions are read with and without their trimmings",
        arguments: [
            ("10.11.19-MariaDB-0+deb12u1-log", ServerVersion(10, 11, 19)),
            ("5.5.5-10.6.20-MariaDB", ServerVersion(10, 6, 20)),
            ("11.4.3", ServerVersion(11, 4, 3)), ("", nil), ("10.11", nil), ("a.b.c", nil),
            ("5.5.5", ServerVersion(5, 5, 5)),
        ])
    func version(_ text: String, _ version: ServerVersion?) { #expect(ServerVersion(text) == version) }

    @Test(
        "The versions that truncate an unacknowledged tail",
        arguments: [
            ("10.6.18", false), ("10.6.19", true), ("10.7.9", false), ("10.11.8", false), ("10.11.9", true),
            ("11.3.9", false),
            ("11.4.2", false), ("11.4.3", true), ("11.8.1", true), ("12.0.1", true), ("8.0.36", false),
        ])
    func truncation(_ text: String, _ truncates: Bool) throws {
        #expect(try #require(ServerVersion(text)).truncatesUnacknowledgedTail == truncates)
    }
}
