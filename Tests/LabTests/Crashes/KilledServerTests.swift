import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// A killed server keeps the GTIDs of some statements in its binary log, and not their changes.
    @Suite struct KilledServerTests {
        private struct Case {
            var before: [String] = []
            /// Waits for its quorum when the server is killed. Several statements run in one session.
            var statements: [String]
            var question: String
            /// If the statement was carried out.
            var answer: String
        }

        private static let cases = [
            Case(
                statements: ["CREATE USER lost IDENTIFIED BY 'x'"],
                question: "SELECT COUNT(*) FROM mysql.global_priv WHERE User = 'lost'", answer: "1"),
            Case(
                before: ["CREATE USER app2 IDENTIFIED BY 'x'"], statements: ["GRANT SELECT ON shop.* TO app2"],
                question: "SELECT COUNT(*) FROM mysql.db WHERE User = 'app2'", answer: "1"),
            Case(
                statements: ["CREATE PROCEDURE shop.p() SELECT 1"],
                question: "SELECT COUNT(*) FROM mysql.proc WHERE name = 'p'", answer: "1"),
            Case(
                statements: ["CREATE TABLE shop.filled AS SELECT seq FROM shop.seq_1_to_2000"],
                question: "SELECT SUM(seq) FROM shop.filled", answer: "2001000"),
            Case(
                statements: ["CREATE SEQUENCE shop.numbers START 100 CACHE 10"],
                question: "SELECT next_not_cached_value FROM shop.numbers", answer: "100"),
            Case(
                statements: ["SELECT NEXTVAL(shop.numbers)"],
                question: "SELECT next_not_cached_value FROM shop.numbers", answer: "110"),
            Case(
                before: ["CREATE TABLE shop.x (id INT PRIMARY KEY)"],
                statements: ["XA START 'a'", "INSERT INTO shop.x VALUES (1)", "XA END 'a'", "XA PREPARE 'a'"],
                question: "SELECT COUNT(*) FROM shop.x", answer: "0"),
            Case(
                before: ["XA START 'b'", "INSERT INTO shop.x VALUES (2)", "XA END 'b'", "XA PREPARE 'b'"],
                statements: ["XA COMMIT 'b'"], question: "SELECT COUNT(*) FROM shop.x", answer: "1"),
            Case(
                before: ["XA START 'c'", "INSERT INTO shop.x VALUES (3)", "XA END 'c'", "XA PREPARE 'c'"],
                statements: ["XA ROLLBACK 'c'"], question: "SELECT COUNT(*) FROM shop.x", answer: "1"),
        ]

        /// (I13)
        @Test func aKilledServerHasEverythingThatItsBinaryLogNames() throws {
            try LabTests.withCluster("killed", settings: TrapTests.patient) { cluster in
                var carriedOut = 0
                for item in Self.cases {
                    try cluster.waitUntilComplete()
                    let leader = try cluster.waitUntilWritable()
                    for statement in [item.before] where !statement.isEmpty { try Self.run(statement, leader) }
                    try cluster.waitUntilApplied()
                    let frozen = cluster.nodes.filter { $0 !== leader }
                    for node in frozen { node.signalAgent(SIGSTOP) }
                    let last = try leader.status().log.lastLsn
                    let name = item.statements.last ?? ""
                    let client = Thread {
                        do { try Self.run(item.statements, leader) } catch {
                            print("the client of \"\(name)\" ended: \(error)")
                        }
                    }
                    client.start()
                    try Lab.eventually("the agent has '\(name)' in its log", every: .milliseconds(5)) {
                        try leader.status().log.lastLsn > last
                    }
                    let server = leader.databasePID
                    leader.signalDatabase(SIGKILL)
                    for node in frozen { node.signalAgent(SIGCONT) }
                    try Lab.eventually("another server runs") {
                        guard let now = leader.databasePID, now != server else { return false }
                        return try leader.administrator().query("SELECT 1").scalar == "1"
                    }
                    try cluster.waitUntilComplete()
                    // Whoever leads next may not have heard of it. But all members are equal.
                    let answers = try cluster.nodes.map { try Self.answer(item.question, $0) }
                    #expect(Set(answers).count == 1, "after '\(name)': \(answers); the killed server is \(leader.id)")
                    if answers[0].hasPrefix(item.answer + " ") { carriedOut += 1 }
                }
                try cluster.requireEqual()
                #expect(carriedOut > Self.cases.count / 2)
            }
        }

        /// With the branches that are prepared.
        private static func answer(_ question: String, _ node: LabNode) throws -> String {
            let session = try node.administrator()
            defer { session.close() }
            let branches = try session.query("XA RECOVER").rows.map { $0[3] ?? "" }.sorted().joined(separator: ",")
            do { return (try session.query(question).scalar ?? "NULL") + " (\(branches))" } catch {
                guard error.errno == 1146 else { throw error }
                return "no table (\(branches))"
            }
        }

        private static func run(_ statements: [String], _ node: LabNode) throws {
            let session = try node.administrator()
            defer { session.close() }
            for statement in statements { try session.query(statement) }
        }
    }
}
