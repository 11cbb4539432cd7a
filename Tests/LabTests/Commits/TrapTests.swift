import ClusterCore
import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// What a real server does in the moments that cost others their data.
    @Suite struct TrapTests {
        /// Long enough that the leader does not step down while its followers are frozen, even if this machine stands still meanwhile.
        static let patient = [
            "cluster": [
                "election_timeout_min_ms = 30000", "election_timeout_max_ms = 35000", "heartbeat_interval_ms = 200",
            ]
        ]

        /// A client that waits for its commit, on a thread of its own.
        final class WaitingWrite: @unchecked Sendable {
            private let done = DispatchSemaphore(value: 0)
            private let lock = NSLock()
            private var ended: Result<Void, any Error>?

            init(_ node: LabNode, _ sql: String) {
                Thread { [self] in
                    let result = Result { _ = try node.client(readTimeout: .seconds(300)).query(sql) }
                    lock.withLock { ended = result }
                    done.signal()
                }.start()
            }

            var hasEnded: Bool { lock.withLock { ended != nil } }
            func result() throws {
                done.wait()
                try lock.withLock { ended }?.get()
            }
        }

        private func freezeFollowers(_ cluster: LabCluster) throws -> [LabNode] {
            let followers = try cluster.followers()
            for node in followers { node.signalAgent(SIGSTOP) }
            return followers
        }

        private func waitUntilWaiting(_ node: LabNode, _ count: Int = 1) throws {
            try Lab.eventually("\(count) commits wait for their quorum", every: .milliseconds(5)) {
                try node.administrator().query("SHOW STATUS LIKE 'Rpl_semi_sync_master_wait_sessions'").rows[0][1]
                    == "\(count)"
            }
        }

        private func status(_ node: LabNode) throws -> [String: Any] {
            try JSONSerialization.jsonObject(with: node.http("GET", "/status").body) as? [String: Any] ?? [:]
        }

        @Test func aWriteIsInvisibleUntilItsQuorumHasIt() throws {
            try LabTests.withCluster("invisible", settings: Self.patient) { cluster in
                let leader = try cluster.leader()
                try leader.client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                let frozen = try freezeFollowers(cluster)
                let write = WaitingWrite(leader, "INSERT INTO t VALUES (1)")
                try waitUntilWaiting(leader)
                #expect(try leader.client().query("SELECT COUNT(*) FROM t").scalar == "0")
                #expect(!write.hasEnded)
                for node in frozen { node.signalAgent(SIGCONT) }
                try write.result()
                #expect(try leader.client().query("SELECT COUNT(*) FROM t").scalar == "1")
            }
        }

        @Test func killingAWaiterRaisesTheAlarmAndItsOrphanIsFound() throws {
            try LabTests.withCluster(
                "orphan", settings: Self.patient.merging(["database": ["rebuild = \"ask\""]]) { $1 }
            ) { cluster in
                let leader = try cluster.leader()
                try leader.client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                try cluster.waitUntilApplied()
                // Dead, not frozen: what waited in the socket of a frozen one would still arrive.
                let dead = try cluster.followers()
                for node in dead { node.endAgent(SIGKILL) }
                let write = WaitingWrite(leader, "INSERT INTO t VALUES (666)")
                try waitUntilWaiting(leader)
                let administrator = try leader.administrator()
                // A write of the agent itself may be waiting ahead of this one.
                try Lab.eventually("the write is released") {
                    let waiters = try administrator.query(
                        "SELECT ID FROM information_schema.PROCESSLIST WHERE STATE LIKE 'Waiting for semi-sync ACK%'")
                    for row in waiters.rows { try administrator.query("KILL QUERY \(row[0] ?? "0")") }
                    return write.hasEnded
                }
                try Lab.eventually("the alarm is in /status") {
                    (try status(leader)["warnings"] as? [String] ?? []).contains { $0.contains("without their quorum") }
                }
                // A commit that the engine has not yet on disk would be undone by the restart, and no orphan be left.
                func lsn(_ name: String) throws -> UInt64 {
                    let rows = try administrator.query("SHOW GLOBAL STATUS LIKE 'Innodb_lsn_\(name)'").rows
                    return rows.first?[1].flatMap(UInt64.init) ?? 0
                }
                let written = try lsn("current")
                try Lab.eventually("the engine has it on disk") { try lsn("flushed") >= written }
                leader.endAgent(SIGKILL)
                leader.signalDatabase(SIGKILL)
                _ = try? write.result()
                for node in dead { try node.start(.again) }
                try Lab.eventually("another leads", within: .seconds(240)) {
                    try dead.contains { try $0.status().database.writable }
                }
                try cluster.leader().client().query("INSERT INTO t VALUES (1)")
                try Self.age(leader, days: 3)
                try leader.start(.again)
                try Lab.eventually("the old leader says that it has diverged") {
                    try leader.status().database.state == "diverged"
                }
                try Lab.eventually("its orphan is exported") {
                    let orphans = try status(leader)["orphans"] as? [[String: Any]] ?? []
                    guard let file = orphans.first?["sql_file"] as? String else { return false }
                    let text = try String(contentsOfFile: file, encoding: .utf8)
                    return text.contains("INSERT INTO `shop`.`t`") && text.contains("@1=666")
                }
                #expect(try leader.http("GET", "/health").status == 503)
                #expect(try cluster.leader().client().query("SELECT GROUP_CONCAT(id) FROM t").scalar == "1")
            }
        }

        /// As if the host had been down for days. By default, a server deletes such binary logs when it starts.
        private static func age(_ node: LabNode, days: Double) throws {
            let (files, folder) = (FileManager.default, node.dataDirectory + "/mariadb")
            for name in try files.contentsOfDirectory(atPath: folder) where name.hasPrefix("binlog.") {
                try files.setAttributes(
                    [.modificationDate: Date().addingTimeInterval(-days * 86_400)], ofItemAtPath: "\(folder)/\(name)")
            }
        }

        @Test func reconnectingAfterARotationAcknowledgesNothing() throws {
            try LabTests.withCluster("rotation", settings: Self.patient) { cluster in
                let leader = try cluster.leader()
                try leader.client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                try leader.administrator().query("FLUSH BINARY LOGS")
                try leader.client().query("INSERT INTO t VALUES (1)")
                let frozen = try freezeFollowers(cluster)
                let write = WaitingWrite(leader, "INSERT INTO t VALUES (2)")
                try waitUntilWaiting(leader)
                let administrator = try leader.administrator()
                let dump = "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'"
                let old = try administrator.query(dump).scalar ?? "0"
                try administrator.query("KILL \(old)")
                try Lab.eventually("the agent has connected again") {
                    guard let now = try administrator.query(dump).scalar else { return false }
                    return now != old
                }
                #expect(!write.hasEnded)
                #expect(try administrator.query("SELECT COUNT(*) FROM shop.t").scalar == "1")
                for node in frozen { node.signalAgent(SIGCONT) }
                try write.result()
                try cluster.requireEqual()
            }
        }

        /// What this agent acknowledged when it led before was further on than anything in the new binlog.
        @Test func aBinlogThatBeganAnewIsNotAcknowledgedInAdvance() throws {
            try LabTests.withCluster("new-binlog", settings: Self.patient) { cluster in
                let leader = try cluster.leader()
                try leader.client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                try leader.administrator().query("FLUSH BINARY LOGS")
                for id in 1...20 { try leader.client().query("INSERT INTO t VALUES (\(id))") }
                let other = try #require(cluster.followers().first)
                try switchOver(cluster, to: other)

                try leader.administrator().query("RESET MASTER")
                try other.client().query("INSERT INTO t VALUES (21)")
                try cluster.waitUntilApplied()
                try switchOver(cluster, to: leader)

                let frozen = try freezeFollowers(cluster)
                let write = WaitingWrite(leader, "INSERT INTO t VALUES (22)")
                try waitUntilWaiting(leader)
                #expect(!write.hasEnded)
                for node in frozen { node.signalAgent(SIGCONT) }
                try write.result()
                try cluster.requireEqual()
            }
        }

        private func switchOver(_ cluster: LabCluster, to new: LabNode) throws {
            try cluster.waitUntilComplete()
            try cluster.switchOver(to: new)
            try cluster.waitUntilComplete()
        }

        @Test func aTruncatedTailIsRefilledFromTheLog() throws {
            try LabTests.withCluster("refill", settings: Self.patient) { cluster in
                let leader = try cluster.leader()
                try leader.client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                let frozen = try freezeFollowers(cluster)
                let last = try leader.status().log.lastLsn
                let write = WaitingWrite(leader, "INSERT INTO t VALUES (1)")
                try waitUntilWaiting(leader)
                // Else nobody but the server has ever seen it.
                try Lab.eventually("the agent has it in its log") { try leader.status().log.lastLsn > last }
                leader.signalDatabase(SIGKILL)
                _ = try? write.result()
                try Lab.eventually("the server is back, without the tail") {
                    try leader.administrator().query("SELECT COUNT(*) FROM shop.t").scalar == "0"
                }
                for node in frozen { node.signalAgent(SIGCONT) }
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
                let row = try leader.administrator().query(
                    "SELECT COUNT(*), @@gtid_binlog_pos = @@gtid_slave_pos OR @@gtid_slave_pos = '' FROM shop.t"
                ).rows[0]
                #expect(row[0] == "1")
                #expect(row[1] == "1")
            }
        }

        /// A commit may find its quorum between two connections. The server still waits for the answer, and does not ask again.
        @Test func aKilledDumpConnectionLeavesNoCommitWaiting() throws {
            try LabTests.withCluster("dump-killed") { cluster in
                try Workload.prepare(cluster)
                let workload = Workload(cluster: cluster, clients: 6)
                workload.start()
                defer { workload.stop() }
                let administrator = try cluster.leader().administrator()
                for round in 1...60 {
                    let before = workload.acknowledgedCount
                    let dumps = try administrator.query(
                        "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'")
                    for row in dumps.rows { try administrator.query("KILL \(row[0] ?? "0")") }
                    try Lab.eventually("all clients write again after connection \(round)") {
                        workload.acknowledgedCount > before + 30
                    }
                }
                workload.stop()
                try cluster.requireEqual()
            }
        }

        /// The server counts its uptime by that clock. A clock that was set back looks like a restart.
        @Test func databasesStayWhenTheirHostsClocksJump() throws {
            try LabTests.withCluster("clocks", nodes: 0) { cluster in
                let clock = cluster.folder + "/clock"
                func set(_ offset: String) throws { try offset.write(toFile: clock, atomically: true, encoding: .utf8) }
                try set("+0")
                for _ in 1...3 {
                    let node = try cluster.addNode()
                    node.programs = node.folder + "/programs"
                    try Self.installServer(on: node, clock: clock)
                }
                try cluster.start(3)
                let leader = try cluster.leader()
                try leader.client().query(
                    "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, at DATETIME DEFAULT NOW())")
                let servers = cluster.nodes.map(\.databasePID)
                for offset in ["+2d", "+0", "-3h", "+0"] {
                    try set(offset)
                    // The agents look at their databases twice a second.
                    let end = ContinuousClock.now + .seconds(2)
                    while ContinuousClock.now < end { try leader.client().query("INSERT INTO t () VALUES ()") }
                    #expect(cluster.nodes.map(\.databasePID) == servers, "after \(offset)")
                }
                #expect(try cluster.leader() === leader)
                // Two days ahead, and three hours back.
                let hours = try leader.administrator().query(
                    "SELECT TIMESTAMPDIFF(HOUR, MIN(at), MAX(at)) FROM shop.t"
                ).scalar
                #expect(Int(hours ?? "") ?? 0 >= 50, "the clocks have jumped by \(hours ?? "nothing") hours")
                try cluster.requireEqual()
            }
        }

        /// A `mariadbd` whose clock is off by what the file `clock` says.
        private static func installServer(on node: LabNode, clock: String) throws {
            let folder = try #require(node.programs)
            let library = try Lab.run("sh", ["-c", "ls /usr/lib/*/faketime/libfaketimeMT.so.1"]).output
            let server = try Lab.run("sh", ["-c", "command -v mariadbd"]).output
            try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
            let script = """
                #!/bin/sh
                export FAKETIME_TIMESTAMP_FILE=\(clock) FAKETIME_NO_CACHE=1 FAKETIME_DONT_FAKE_MONOTONIC=1
                exec env LD_PRELOAD=\(library.trimmingCharacters(in: .newlines)) \(server.trimmingCharacters(in: .newlines)) "$@"

                """
            try Lab.writeScript(script, to: folder + "/mariadbd")
        }

        /// It cannot cut a definition off its binary log, behind rows whose commit is not on disk yet.
        @Test func aServerThatRefusesToStartExportsNoConfirmedWrites() throws {
            let database = ["rebuild = \"ask\"", #"server_options = ["innodb_flush_log_at_timeout=2700"]"#]
            try LabTests.withCluster("refusal", settings: Self.patient.merging(["database": database]) { $1 }) {
                cluster in
                let (leader, dead) = try (cluster.leader(), cluster.followers())
                try leader.client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                try leader.client().query("INSERT INTO t VALUES (1)")
                for node in dead { node.endAgent(SIGKILL) }
                let write = WaitingWrite(leader, "CREATE PROCEDURE unconfirmed() SELECT 1")
                try waitUntilWaiting(leader)
                leader.endAgent(SIGKILL)
                leader.signalDatabase(SIGKILL)
                _ = try? write.result()
                for node in dead { try node.start(.again) }
                try cluster.waitUntilWritable(within: .seconds(240))
                try leader.start(.again)
                let export = try Lab.eventually("it is exported") {
                    (try status(leader)["orphans"] as? [[String: Any]])?.first
                }
                print("the server refused to start: \(cluster.tail(leader, lines: .max).contains("refuses to start"))")
                let text = try String(contentsOfFile: #require(export["sql_file"] as? String), encoding: .utf8)
                #expect(text.contains("unconfirmed") && !text.contains("CREATE TABLE") && !text.contains("INSERT"))
                // A write of the agent's own may have waited, too. None may be one that the cluster has.
                let state = try cluster.leader().administrator().query("SELECT @@gtid_binlog_state").scalar ?? ""
                let kept = state.split(separator: ",").compactMap { GTID($0) }
                for name in try #require(export["gtids"] as? String).split(separator: ",") {
                    let gtid = try #require(GTID(name))
                    let last = try #require(kept.first { $0.server == gtid.server })
                    #expect(gtid.sequence > last.sequence, "the cluster has \(state), and this was exported:\n\(text)")
                }
            }
        }

        @Test func tablesOutsideInnoDBAreWarnedOf() throws {
            try LabTests.withCluster("engines", nodes: 1) { cluster in
                let node = cluster.nodes[0]
                try node.client().query("CREATE TABLE old (id INT) ENGINE = MyISAM")
                // The tables are looked at after a start, and every half minute.
                node.endAgent(SIGTERM)
                try node.start(.again)
                try Lab.eventually("the table is named in /status") {
                    (try status(node)["warnings"] as? [String] ?? []).contains { $0.contains("shop.old") }
                }
            }
        }
    }
}
