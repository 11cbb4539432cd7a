import ClusterCore
import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Synchronization
import Testing

extension LabTests {
    /// Members whose rows differ are found while clients write.
    @Suite struct VerificationTests {
        @Test func rowsThatSomebodyChangedAreFoundAndRepaired() throws {
            try LabTests.withCluster("verify") { cluster in
                let client = try cluster.leader().client()
                try client.query("CREATE TABLE pairs (a INT, b VARCHAR(20), v DOUBLE, n INT, PRIMARY KEY (a, b))")
                try client.query(
                    "INSERT INTO pairs SELECT seq DIV 10, CONCAT('k''', seq), RAND(), NULL FROM seq_1_to_20000")
                try client.query("CREATE TABLE codes (id BINARY(8) PRIMARY KEY, t TEXT CHARACTER SET latin1, u TEXT)")
                try client.query("INSERT INTO codes SELECT RANDOM_BYTES(8), 'ä', 'ö' FROM seq_1_to_5000")
                try client.query("CREATE TABLE states (id INT PRIMARY KEY, state VARCHAR(10))")
                try client.query("INSERT INTO states SELECT seq, 'new' FROM seq_1_to_4")
                try Workload.prepare(cluster)
                let workload = Workload(cluster: cluster, clients: 3, restMicroseconds: 50_000)
                workload.start()
                defer { workload.stop() }
                // The agent's own statements commit all the same.
                try cluster.leader().administrator().query("SET GLOBAL autocommit = 0")
                let clean = try cluster.command(cluster.nodes[0], ["verify"])
                #expect(clean.contains("all members hold the same rows"), "\(clean)")
                // A second request takes the place of the first, which must not end it.
                let leader = try cluster.leader()
                for _ in 0..<2 { #expect(try leader.http("POST", "/cluster/verify", body: "{}").status == 200) }
                let second = try cluster.command(cluster.nodes[0], ["verify"])
                #expect(second.contains("all members hold the same rows"), "\(second)")

                let seed = UInt64.random(in: 0 ... .max)
                Lab.tell("seed \(seed)")
                var generator = SplitMix64(seed: seed)
                let follower = try #require(cluster.followers().randomElement(using: &generator))
                let session = try follower.administrator()
                try session.query("SET SESSION sql_log_bin = 0")
                let changed = Set((0..<50).map { _ in Int.random(in: 1...20_000, using: &generator) })
                for key in changed {
                    try session.query("UPDATE shop.pairs SET n = 1 WHERE a = \(key / 10) AND b = 'k''\(key)'")
                }
                try session.query("DELETE FROM shop.codes LIMIT 1")
                let found = try cluster.command(cluster.nodes[0], ["verify", "--table", "shop.pairs"], expecting: 1)
                #expect(found.contains("\(follower.id) differs in shop.pairs"), "\(found)")
                for key in changed { #expect(found.contains("\(key / 10),k'\(key)"), "\(key)") }

                // The same change in two rows.
                try session.query("UPDATE shop.states SET state = 'paid' WHERE id IN (2, 3)")
                let two = try cluster.command(cluster.nodes[0], ["verify", "--table", "shop.states"], expecting: 1)
                #expect(two.contains("\(follower.id) differs in shop.states, at the keys: 2 3"), "\(two)")

                let all = try cluster.command(cluster.nodes[0], ["verify", "--repair"], expecting: 1)
                #expect(all.contains("shop.codes"), "\(all)")
                workload.stop()
                try Lab.eventually("it has a new database", within: .seconds(240), every: .milliseconds(200)) {
                    try follower.administrator().query("SELECT COUNT(*) FROM shop.codes").scalar == "5000"
                }
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
            }
        }

        /// Snapshot isolation is the default from MariaDB 11.6 on.
        @Test func aRowMayChangeDuringItsChecksumUnderSnapshotIsolation() throws {
            try LabTests.withCluster("verify-snapshot", nodes: 2) { cluster in
                let leader = try cluster.leader()
                let (administrator, client) = (try leader.administrator(), try leader.client())
                try administrator.query("SET GLOBAL innodb_snapshot_isolation = ON")
                try client.query("CREATE TABLE counters (id INT PRIMARY KEY, n INT)")
                try client.query("INSERT INTO counters VALUES (1, 0)")
                try client.query("BEGIN")
                try client.query("UPDATE counters SET n = 1")

                let log = cluster.folder + "/verify.out"
                let verify = try Child([Lab.agent, "verify", "--config", leader.configuration], output: .file(log))
                defer { verify.end() }
                try Lab.eventually("the checksum waits for the row") {
                    try administrator.query("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'").rows[0][1] == "1"
                }
                try client.query("COMMIT")

                let status = try Lab.eventually("verify has finished") { verify.status }
                let output = try String(contentsOfFile: log, encoding: .utf8)
                #expect(status == 0 && output.contains("all members hold the same rows"), "\(output)")
            }
        }

        /// From MariaDB 12.1 on, generated names differ from those of earlier releases, and repeat between tables.
        @Test func foreignKeysAreComparedByTableAndNotByName() throws {
            try LabTests.withCluster("foreign-keys", nodes: 2) { cluster in
                let (leader, follower) = (try cluster.leader(), try cluster.followers()[0])
                for schema in ["a", "b"] {
                    try leader.administrator().query("CREATE DATABASE \(schema)")
                    try leader.administrator().query(
                        "CREATE TABLE \(schema).t (id INT PRIMARY KEY, p INT, KEY (p), CONSTRAINT `1` FOREIGN KEY (p) REFERENCES t (id))"
                    )
                }
                try cluster.waitUntilApplied()
                let session = try follower.administrator()
                try session.query("SET SESSION sql_log_bin = 0")
                for (schema, rule) in [("a", ""), ("b", "ON DELETE CASCADE")] {
                    try session.query(
                        "ALTER TABLE \(schema).t DROP FOREIGN KEY `1`, ADD FOREIGN KEY (p) REFERENCES t (id) \(rule)")
                }
                let found = try cluster.command(leader, ["verify"], expecting: 1)
                #expect(
                    found.contains("table b.t: foreign key on p") && found.contains("CASCADE")
                        && !found.contains("table a.t"), "\(found)")
            }
        }

        @Test func accountsAndDefinitionsThatSomebodyChangedAreFoundAndRepaired() throws {
            try LabTests.withCluster("definitions") { cluster in
                try Workload.prepare(cluster)
                let session = try cluster.leader().administrator()
                for statement in [
                    "CREATE ROLE reader", "CREATE USER old IDENTIFIED BY 'x', new IDENTIFIED BY 'x', gone",
                    "GRANT SELECT, INSERT ON shop.* TO old", "GRANT reader TO old", "SET DEFAULT ROLE reader FOR old",
                    "CREATE TABLE shop.orders (id INT PRIMARY KEY, v INT)", "CREATE SEQUENCE shop.numbers",
                    "CREATE PROCEDURE shop.p() SELECT 1", "CREATE VIEW shop.v AS SELECT id FROM shop.orders",
                    "CREATE EVENT shop.e ON SCHEDULE EVERY 1 DAY DO DELETE FROM shop.orders WHERE id < 0",
                    "CREATE SERVER fed FOREIGN DATA WRAPPER mysql OPTIONS (HOST 'x', DATABASE 'y')",
                    "GRANT EXECUTE ON PROCEDURE shop.p TO old", "GRANT UPDATE (v) ON shop.orders TO old",
                ] { try session.query(statement) }
                // The server logs no CREATE SERVER.
                try Lab.eventually("all members have the server") {
                    try cluster.nodes.allSatisfy {
                        try $0.administrator().query("SELECT COUNT(*) FROM mysql.servers").scalar == "1"
                    }
                }
                let workload = Workload(cluster: cluster, clients: 2, restMicroseconds: 50_000)
                workload.start()
                defer { workload.stop() }
                // Clients also define something all the time, which no comparison may take for a difference.
                let definer = Definer(try cluster.leader().administrator())
                definer.start()
                do {
                    defer { definer.stop() }
                    for _ in 0..<3 {
                        let clean = try cluster.command(cluster.nodes[0], ["verify"])
                        // A table that is being defined anew may be left out.
                        let words = ["all members hold the same rows", "no differences in what was compared"]
                        #expect(words.contains(where: clean.contains), "\(clean)")
                    }
                }

                let follower = try #require(cluster.followers().first)
                let other = try follower.administrator()
                for statement in [
                    "SET SESSION sql_log_bin = 0", "GRANT DELETE ON shop.* TO new", "REVOKE INSERT ON shop.* FROM old",
                    "DROP USER gone", "CREATE USER stray", "ALTER USER new IDENTIFIED BY 'y'",
                    "CREATE OR REPLACE PROCEDURE shop.p() SELECT 2", "DROP EVENT shop.e",
                ] { try other.query(statement) }
                let found = try cluster.command(cluster.nodes[0], ["verify"], expecting: 1)
                for text in [
                    "account new@%: rights on shop.*: DELETE, at \(follower.id) only",
                    "account old@%: rights on shop.*: SELECT at \(follower.id), and INSERT, SELECT at the leader",
                    "account gone@% is missing at \(follower.id)", "account stray@% is at \(follower.id) only",
                    "account new@%: authentication", "procedure shop.p differs at \(follower.id)",
                    "event shop.e is missing at \(follower.id)",
                ] { #expect(found.contains(text), "\(text)\n\(found)") }
                #expect(!found.contains("account old@%: role"), "\(found)")
                #expect(try cluster.nodes.contains { try $0.warnings().contains("the last comparison found that") })

                let server = follower.databasePID
                _ = try cluster.command(cluster.nodes[0], ["verify", "--repair"], expecting: 1)
                let repaired = try cluster.command(cluster.nodes[0], ["verify"])
                #expect(repaired.contains("all members hold the same rows"), "\(repaired)")
                #expect(follower.databasePID == server, "accounts and routines need no copy")
                // The servers also use what their tables say.
                let grants = try other.query("SHOW GRANTS FOR old").rows.compactMap { $0[0] }
                #expect(grants.contains("GRANT SELECT, INSERT ON `shop`.* TO `old`@`%`"), "\(grants)")

                // Such a table cannot be compared row by row: the follower would stop at it.
                try other.query("ALTER TABLE shop.orders ADD extra INT, DROP v")
                let table = try cluster.command(cluster.nodes[0], ["verify", "--table", "shop.orders"], expecting: 1)
                #expect(table.contains("table shop.orders: column extra"), "\(table)")
                #expect(table.contains("table shop.orders: column v: 2 int(11) NULL"), "\(table)")
                try other.query("ALTER TABLE shop.orders ADD v INT, DROP extra")

                for statement in [
                    "ALTER SEQUENCE shop.numbers INCREMENT 5", "ALTER VIEW shop.v AS SELECT v AS id FROM shop.orders",
                    "CREATE TRIGGER shop.stray BEFORE INSERT ON shop.orders FOR EACH ROW SET NEW.v = 0",
                ] { try other.query(statement) }
                let objects = try cluster.command(cluster.nodes[0], ["verify"], expecting: 1)
                for text in ["table shop.numbers: sequence: START 1 INCREMENT 5", "view shop.v", "trigger shop.stray"] {
                    #expect(objects.contains(text), "\(text)\n\(objects)")
                }
                workload.stop()
                try cluster.waitUntilComplete()
            }
        }

        /// The server carries out what it can of such a statement, reports an error and logs nothing.
        @Test func rightsThatTheLeaderDidNotLogReachTheOthers() throws {
            try LabTests.withCluster("typos", settings: LabCluster.patientElections) { cluster in
                let leader = try cluster.leader()
                let session = try leader.administrator()
                try session.query("CREATE USER old, new")
                try session.query("GRANT SELECT ON shop.* TO old")
                func rights(_ node: LabNode) throws -> [[String?]] {
                    try node.administrator().query(
                        "SELECT User, Select_priv FROM mysql.db WHERE Db = 'shop' AND User IN ('old', 'new') ORDER BY 1"
                    ).rows
                }
                try Lab.eventually("the followers have the accounts") {
                    try cluster.nodes.allSatisfy { try rights($0) == [["old", "Y"]] }
                }
                // Only what changes after the agent's first look is passed on.
                try session.query("CREATE USER probe")
                var limit = 0
                try Lab.eventually("the agent looks at the accounts", every: .seconds(1)) {
                    let count = "SELECT max_user_connections FROM mysql.user WHERE User = 'probe'"
                    let limits = try cluster.followers().map { try $0.administrator().query(count).scalar ?? "0" }
                    if !limits.contains("0") { return true }
                    limit += 1
                    #expect(throws: SQLError.self) {
                        try session.query("GRANT USAGE ON *.* TO probe, prbe WITH MAX_USER_CONNECTIONS \(limit)")
                    }
                    return false
                }
                #expect(throws: SQLError.self) { try session.query("REVOKE SELECT ON shop.* FROM old, odl") }
                #expect(throws: SQLError.self) { try session.query("GRANT SELECT ON shop.* TO new, nwe") }
                try Lab.eventually("the followers have the same rights") {
                    try cluster.nodes.allSatisfy { try rights($0) == [["new", "Y"]] }
                }
                // One that a switchover follows at once.
                #expect(throws: SQLError.self) { try session.query("GRANT SELECT ON shop.* TO old, odl") }
                try cluster.command(leader, ["switchover"])
                try cluster.waitUntilComplete()
                #expect(try cluster.leader().id != leader.id)
                #expect(try rights(cluster.leader()) == [["new", "Y"], ["old", "Y"]])
                let log = cluster.tail(leader, lines: 1_000)
                #expect(log.contains("account new@%, account old@%"), "\(log)")
            }
        }

        /// The server logs these statements, and each member would number and fill the rows by itself.
        @Test func rowsThatEachMemberFilledByItselfBecomeTheLeaders() throws {
            try LabTests.withCluster("filled", settings: LabCluster.patientElections) { cluster in
                let client = try cluster.leader().client()
                try client.query("CREATE TABLE codes (id INT PRIMARY KEY)")
                try client.query("INSERT INTO codes SELECT seq FROM seq_1_to_1000")
                try client.query("ALTER TABLE codes ADD code CHAR(36) DEFAULT uuid()")
                let wanted = try client.query("CHECKSUM TABLE codes").rows.first?[1]
                try Lab.eventually("every member has the leader's codes", within: .seconds(240)) {
                    try cluster.nodes.allSatisfy {
                        try $0.administrator().query("CHECKSUM TABLE shop.codes").rows.first?[1] == wanted
                    }
                }
                try cluster.waitUntilComplete()
                let log = cluster.tail(try cluster.leader(), lines: 1_000)
                #expect(log.contains("comparing shop.codes on all members"))
                // Nothing is replaced where the members agree.
                let servers = cluster.nodes.map(\.databasePID)
                try client.query("CREATE TABLE plain (v INT)")
                try client.query("INSERT INTO plain SELECT seq FROM seq_1_to_1000")
                try client.query("ALTER TABLE plain ADD id INT AUTO_INCREMENT PRIMARY KEY FIRST")
                try Lab.eventually("the members are compared") {
                    cluster.tail(try cluster.leader(), lines: 1_000).contains("no differences among the members")
                }
                try cluster.requireEqual()
                #expect(cluster.nodes.map(\.databasePID) == servers)
            }
        }
    }
}

/// Defines and drops tables and accounts without a pause.
private final class Definer: @unchecked Sendable {
    private let session: SQLSession
    private let isStopping = Mutex(false)
    private let hasStopped = DispatchSemaphore(value: 0)

    init(_ session: SQLSession) { self.session = session }

    func start() {
        Thread.detachNewThread { [self] in
            var round = 0
            while !isStopping.withLock({ $0 }) {
                round += 1
                for statement in [
                    "CREATE OR REPLACE TABLE shop.brief (id INT PRIMARY KEY, c\(round % 7) INT)",
                    "CREATE OR REPLACE USER brief IDENTIFIED BY '\(round)'", "GRANT SELECT ON shop.brief TO brief",
                    "CREATE OR REPLACE VIEW shop.brief_view AS SELECT \(round) AS v",
                    "CREATE OR REPLACE PROCEDURE shop.brief() SELECT \(round)", "DROP TABLE shop.brief",
                ] {
                    do { try session.query(statement) } catch { Issue.record("\(statement): \(error)") }
                }
            }
            hasStopped.signal()
        }
    }

    func stop() {
        isStopping.withLock { $0 = true }
        hasStopped.wait()
    }
}
