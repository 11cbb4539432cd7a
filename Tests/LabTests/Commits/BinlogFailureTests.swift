import Foundation
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// A server that cannot create its next binary log switches logging off, and commits without the quorum. (I18)
    @Suite struct BinlogFailureTests {
        /// MariaDB needs a file of that name for each new binary log.
        static func closeBinlog(_ session: SQLSession, in dataDirectory: String) throws {
            let obstacle = dataDirectory + "/binlog.~rec~"
            try FileManager.default.createDirectory(atPath: obstacle, withIntermediateDirectories: false)
            defer { rmdir(obstacle) }
            #expect(throws: SQLError.self) { try session.query("FLUSH LOCAL BINARY LOGS") }
        }

        @Test func theProxyConfirmsNothingAndTheOldDatabaseIsKept() throws {
            try LabTests.withCluster("binlog-off", settings: LabCluster.patientProxied) { cluster in
                let (leader, follower) = (try cluster.leader(), try cluster.followers()[0])
                let direct = try leader.client()
                try direct.query("CREATE TABLE t (id INT PRIMARY KEY)")
                let writes = [
                    ["INSERT INTO t VALUES (1)"], ["INSERT INTO t VALUES (2), (3)"],
                    ["BEGIN", "INSERT INTO t VALUES (4)", "COMMIT"],
                    ["INSERT INTO t VALUES (5) RETURNING id"], ["CREATE TABLE u (id INT)"],
                ]
                let sessions = try writes.map { _ in try follower.proxyClient() }

                // The agent would fence the server within a second.
                leader.signalAgent(SIGSTOP)
                try Self.closeBinlog(leader.administrator(), in: leader.dataDirectory + "/mariadb")
                for (session, statements) in zip(sessions, writes) {
                    for statement in statements.dropLast() { try session.query(statement) }
                    let error = #expect(throws: SQLError.self, "\(statements)") {
                        try session.query(statements.last ?? "")
                    }
                    #expect(error?.isOutcomeUnknown == true)
                }
                try direct.query("INSERT INTO t VALUES (6)")
                let server = leader.databasePID
                leader.signalAgent(SIGCONT)

                try Lab.eventually("the server is fenced") { leader.databasePID != server }
                try Lab.eventually("status names the old database") {
                    try leader.warnings().contains("mariadb.unlogged-")
                }
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
                let kept = try FileManager.default.contentsOfDirectory(atPath: leader.dataDirectory).filter {
                    $0.hasPrefix("mariadb.unlogged-")
                }
                #expect(
                    kept.map { FileManager.default.fileExists(atPath: "\(leader.dataDirectory)/\($0)/shop/u.frm") } == [
                        true
                    ])
            }
        }

        @Test func aServerThatDiesBeforeItsAgentNoticesIsStillReplaced() throws {
            try LabTests.withCluster("binlog-off-killed") { cluster in
                let leader = try cluster.leader()
                let direct = try leader.client()
                try direct.query("CREATE TABLE t (id INT PRIMARY KEY)")
                leader.signalAgent(SIGSTOP)
                try Self.closeBinlog(leader.administrator(), in: leader.dataDirectory + "/mariadb")
                try direct.query("INSERT INTO t VALUES (1)")
                leader.signalDatabase(SIGKILL)
                leader.endAgent(SIGKILL)
                try cluster.waitUntilWritable()
                try leader.start(.again)
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
            }
        }

        /// The agent may fence the server first. Then the write is refused, or goes to the next leader.
        @Test func theAPIConfirmsNoWriteThatIsLost() throws {
            try LabTests.withCluster("binlog-off-api") { cluster in
                let leader = try cluster.leader()
                try leader.client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                let server = leader.databasePID
                try Self.closeBinlog(leader.administrator(), in: leader.dataDirectory + "/mariadb")
                let answer = try leader.http("POST", "/write/insert", body: #"{"table": "t", "values": {"id": 1}}"#)
                #expect([200, 503, 504].contains(answer.status))
                try Lab.eventually("the server is fenced") { leader.databasePID != server }
                let rows = try cluster.waitUntilWritable().client().query("SELECT COUNT(*) FROM t").scalar
                #expect(answer.status != 200 || rows == "1")
            }
        }

        /// These writes have no GTID either, so the proxy asks the server after each.
        @Test func aWriteThatNeedsNoLogEntryGetsTheServersOwnAnswers() throws {
            try LabTests.withCluster("no-gtid", nodes: 1, settings: LabCluster.patientProxied) { cluster in
                let statements = [
                    "CREATE TEMPORARY TABLE scratch (id INT PRIMARY KEY, note CHAR(1))",
                    "INSERT INTO scratch VALUES (1, 'a')",
                    "INSERT INTO scratch VALUES (2, 'b'), (3, 'c')",
                    "INSERT IGNORE INTO scratch VALUES (4, 'too long')",
                ]
                let answers = try [cluster.nodes[0].client(), cluster.nodes[0].proxyClient()].map { session in
                    try statements.map { statement in
                        let result = try session.query(statement)
                        return "\(result.affectedRows) \(try session.query("SELECT ROW_COUNT(), @@warning_count").rows)"
                    }
                }
                #expect(answers[0] == answers[1])
            }
        }
    }
}
