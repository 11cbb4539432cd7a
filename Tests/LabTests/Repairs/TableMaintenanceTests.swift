import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// `ANALYZE`, `OPTIMIZE` and `FLUSH` on a follower, which logs them as transactions of its own.
    @Suite struct TableMaintenanceTests {
        /// As `mariadb-check` does it.
        @Test func maintenanceOfAFollowersTablesNeedsNoCopy() throws {
            try LabTests.withCluster("maintenance") { cluster in
                try AdministratorAct.prepare(cluster)
                let writer = try cluster.leader().client()
                try writer.query("INSERT INTO acts (v) VALUES (1)")
                try cluster.waitUntilApplied()
                let follower = try #require(cluster.followers().first)
                let server = follower.databasePID
                for number in 2...4 {
                    let session = try follower.administrator()
                    try session.query("ANALYZE TABLE shop.acts")
                    try session.query("OPTIMIZE TABLE shop.acts")
                    try session.query("FLUSH TABLES")
                    try writer.query("INSERT INTO acts (v) VALUES (\(number))")
                    try Lab.eventually("the follower goes on") {
                        try follower.administrator().query("SELECT COUNT(*) FROM shop.acts").scalar == "\(number)"
                            && cluster.tail(follower, lines: 1_000).contains("no row has changed")
                    }
                    try cluster.waitUntilComplete()
                }
                #expect(follower.databasePID == server)
                #expect(try FileManager.default.contentsOfDirectory(atPath: follower.dataDirectory + "/orphans") == [])
                try cluster.requireEqual()

                // A crash takes away what no majority had confirmed. The former leader gets it back from the log, with its own number.
                let leader = try cluster.leader()
                let load = (1...8).map { _ in
                    TrapTests.WaitingWrite(
                        leader, "BEGIN NOT ATOMIC FOR i IN 1..1000000 DO INSERT INTO acts (v) VALUES (i); END FOR; END")
                }
                try Lab.eventually("it writes") {
                    try leader.administrator().query("SELECT COUNT(*) > 500 FROM shop.acts").scalar == "1"
                }
                leader.signalDatabase(SIGKILL)
                for session in load { #expect(throws: SQLError.self) { try session.result() } }
                try cluster.waitUntilWritable()
                try cluster.waitUntilComplete()
                try cluster.waitUntilApplied()
                let restarted = leader.databasePID
                try leader.administrator().query("ANALYZE TABLE shop.acts")
                try Lab.eventually("it forgets that") {
                    cluster.tail(leader, lines: 1_000).contains("no row has changed")
                }
                try cluster.waitUntilComplete()
                #expect(leader.databasePID == restarted)
            }
        }

        /// `mariadb-check --all-databases` keeps logging statements while the agent repairs the follower.
        @Test func maintenanceDuringTheRepairSkipsNoTransactionAndNeedsNoCopy() throws {
            try LabTests.withCluster("maintenance-burst") { cluster in
                try AdministratorAct.prepare(cluster)
                try cluster.waitUntilApplied()
                let follower = try #require(cluster.followers().first)
                let (server, session) = (follower.databasePID, try follower.administrator())
                // A commit group of the parallel applier may cost a copy; the next test has that.
                try Lab.eventually("the applier is serial") {
                    try session.query("STOP SLAVE")
                    try session.query("SET GLOBAL slave_parallel_threads = 0")
                    return true
                }
                try cluster.waitUntilComplete()
                let writer = try cluster.leader().client()
                func repairs() -> Int { cluster.tail(follower, lines: 10_000).ranges(of: "no row has changed").count }
                for _ in 1...5 {
                    let before = repairs()
                    // A repair needs a gap between two statements. A busy machine may find none before the burst ends.
                    var statements = 0
                    try Lab.eventually("the burst has met three repairs, or is over") {
                        try session.query("ANALYZE TABLE shop.acts")
                        try writer.query("INSERT INTO acts (v) VALUES (1)")
                        statements += 1
                        return repairs() >= before + 3 || statements == 100
                    }
                    try Lab.eventually("the agent has repaired the follower") { repairs() > before }
                    try cluster.requireEqual()
                }
                #expect(follower.databasePID == server)
                #expect(try FileManager.default.contentsOfDirectory(atPath: follower.dataDirectory + "/orphans") == [])
            }
        }

        /// FLUSH takes the GTID of a transaction that the applier has begun. MariaDB commits the rest of its group.
        @Test func aTransactionThatMaintenanceMadeTheApplierSkipIsFound() throws {
            try withBlockedApplier("maintenance-gap") { cluster, follower, locker in
                try follower.administrator().query("FLUSH PRIVILEGES")
                try locker.query("ROLLBACK")
                try Lab.eventually("the agent finds the gap") {
                    cluster.tail(follower, lines: 1_000).contains("its applier skipped")
                }
            }
        }

        /// A transaction that waits to commit has advanced the sequence. FLUSH then overtakes its whole group.
        @Test func transactionsThatMaintenanceOvertookAreAppliedAgainWithoutACopy() throws {
            try withBlockedApplier("maintenance-overtakes") { cluster, follower, locker in
                let (server, session) = (follower.databasePID, try follower.administrator())
                try cluster.leader().client().query("INSERT INTO acts VALUES (3, 0)")
                try Lab.eventually("the third transaction waits to commit") {
                    try session.query(
                        """
                        SELECT COUNT(*) FROM information_schema.PROCESSLIST
                        WHERE STATE = 'Waiting for prior transaction to commit'
                        """
                    ).scalar == "1"
                }
                try session.query("FLUSH PRIVILEGES")
                try session.query("SET GLOBAL binlog_commit_wait_count = 0")
                try locker.query("ROLLBACK")
                try Lab.eventually("the agent has repaired the follower") {
                    cluster.tail(follower, lines: 1_000).contains("no row has changed")
                }
                try cluster.waitUntilApplied()
                #expect(follower.databasePID == server)
            }
        }

        /// Runs `body` while `locker` blocks two updates of one commit group on `follower`. Afterwards, all members
        /// must have both updates.
        private func withBlockedApplier(
            _ name: String, _ body: (LabCluster, _ follower: LabNode, _ locker: SQLSession) throws -> Void
        ) throws {
            try LabTests.withCluster(name, nodes: 1) { cluster in
                // A leader compares each new account with its followers, by transactions that would shift the GTIDs
                // below. After a restart, the application's account is no longer new.
                let leader = try cluster.leader()
                try cluster.restart(leader)
                try cluster.waitUntilWritable()
                for _ in 1...2 { try cluster.addNode().start(.join(leader.address)) }
                try cluster.waitUntilComplete()

                try AdministratorAct.prepare(cluster)
                let writer = try leader.client()
                try writer.query("INSERT INTO acts VALUES (1, 0), (2, 0)")
                try cluster.waitUntilApplied()
                let follower = try #require(cluster.followers().first)
                let (session, locker) = (try follower.administrator(), try follower.administrator())
                try session.query("SET GLOBAL binlog_commit_wait_count = 2, binlog_commit_wait_usec = 60000000")
                try locker.query("BEGIN")
                for id in 1...2 {
                    try locker.query("SELECT * FROM shop.acts WHERE id = \(id) FOR UPDATE")
                    try writer.query("UPDATE acts SET v = 1 WHERE id = \(id)")
                }
                // The server refreshes this table only after 100 ms without a reader.
                try Lab.eventually("the applier has begun both", every: .milliseconds(200)) {
                    try session.query("SELECT COUNT(*) FROM information_schema.INNODB_LOCK_WAITS").scalar == "2"
                }

                try body(cluster, follower, locker)

                try Lab.eventually("the follower has both updates") {
                    try follower.administrator().query("SELECT SUM(v) FROM shop.acts").scalar == "2"
                }
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
                #expect(try FileManager.default.contentsOfDirectory(atPath: follower.dataDirectory + "/orphans") == [])
            }
        }
    }
}
