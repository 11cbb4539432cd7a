import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Synchronization
import Testing

extension LabTests {
    /// The data of a running server moves into a cluster.
    @Suite struct ImportTests {
        /// With every kind of object, clients that write until the last moment, and leaders that die on the way.
        @Test func aRunningServerMovesInWhileItsClientsWrite() async throws {
            // Its number is also a member's, and it logs statements: both are MariaDB's defaults.
            try await MariaDBServer.withServer(id: 1, options: ["--log-bin=binlog", "--event-scheduler=ON"]) { source in
                for statement in Self.objects { try await source.sql(statement) }
                let port = source.port
                try LabTests.withCluster("import", settings: LabCluster.quickElections) { cluster in
                    let first = try cluster.leader()
                    let asked = try #require(try cluster.followers().first)
                    let writer = ImportWriter(port: port)
                    writer.start()
                    defer { writer.stop() }
                    let passwordFile = cluster.folder + "/password"
                    try "secret\n".write(toFile: passwordFile, atomically: true, encoding: .utf8)
                    let start = [
                        "import", "start", "--from", "127.0.0.1:\(port)", "--user", "mover", "--password-file",
                        passwordFile,
                    ]
                    let outcome = Mutex<Result<String, any Error>?>(nil)
                    Thread.detachNewThread {
                        let result = Result { try cluster.command(asked, start) }
                        outcome.withLock { $0 = result }
                    }
                    try Lab.eventually("the copy is under way", every: .milliseconds(50)) {
                        let status = try cluster.command(asked, ["import", "status"])
                        // Over already, if this test stood still.
                        return status.contains("copying: ") || status.contains(": following")
                    }
                    try Self.kill(first)
                    let output = try Lab.eventually("the next leader copies", within: .seconds(300)) {
                        outcome.withLock { $0 }
                    }
                    print(try output.get())

                    // Definitions, and statements that a row format does not have.
                    let session = try writer.open()
                    for statement in Self.changes { try session.query(statement) }
                    let second = try cluster.leader()
                    try Self.kill(second)
                    let before = writer.confirmed
                    try Lab.eventually("clients write") { writer.confirmed > before + 50 }

                    // The restarted agent may not be listening yet.
                    let asking = try #require(try cluster.followers().first { $0 !== second })
                    print(try cluster.command(asking, ["import", "finish", "--yes"]))
                    try Lab.eventually("the source is closed") { writer.isRefused }
                    print("the source was closed for \(try #require(writer.refusedFor)) when the command returned")
                    try cluster.waitUntilComplete()
                    for schema in ["shop", "old"] {
                        try cluster.requireEqual(schema: schema)
                        let moved = try cluster.checksums(cluster.nodes[0], schema: schema)
                        // The cluster's event has written there since.
                        for (table, checksum) in moved where table != "ticks" {
                            let original = try session.query("CHECKSUM TABLE `\(schema)`.\(SQL(identifier: table))")
                                .rows[0][1]
                            #expect(original == checksum, "\(schema).\(table)")
                        }
                    }
                    let leader = try cluster.leader().administrator()
                    let ticks = "SELECT id, at FROM old.ticks ORDER BY id"
                    let (here, there) = (try leader.query(ticks).rows, try session.query(ticks).rows)
                    #expect(here.starts(with: there), "what the source's event wrote last: \(there.suffix(3))")
                    #expect(!there.isEmpty)
                    #expect(try leader.query("SELECT COUNT(*) FROM old.written").scalar == "\(writer.confirmed)")
                    #expect(try leader.query("SELECT old.twice(21)").scalar == "42")
                    #expect(try leader.query("SELECT COUNT(*) FROM old.first_of_all").scalar == "1")
                    #expect(try leader.query("SELECT f FROM old.`measured#1` WHERE f = 16777216").rows.count == 1)
                    #expect(try leader.query("SELECT STATUS FROM information_schema.EVENTS").scalar == "ENABLED")
                    #expect(try leader.query("SELECT COUNT(*) FROM old.many").scalar == "300000")
                    let grants = try leader.query("SHOW GRANTS FOR app@'%'").rows.compactMap { $0[0] }
                    #expect(grants.contains { $0.contains("`old`") }, "\(grants)")
                }
            }
        }

        private static func kill(_ leader: LabNode) throws {
            leader.endAgent(SIGKILL)
            leader.signalDatabase(SIGKILL)
            try leader.start(.again)
        }

        private static let objects = [
            "CREATE USER mover@'%' IDENTIFIED BY 'secret'", "GRANT ALL ON *.* TO mover@'%' WITH GRANT OPTION",
            "CREATE DATABASE old CHARACTER SET latin1", "CREATE USER app@'%' IDENTIFIED BY 'x'",
            "GRANT ALL ON old.* TO app@'%'",
            "CREATE TABLE old.many (id INT PRIMARY KEY, t VARCHAR(200))",
            "INSERT INTO old.many SELECT seq, REPEAT(MD5(seq), 5) FROM old.seq_1_to_300000",
            "CREATE TABLE old.written (id BIGINT AUTO_INCREMENT PRIMARY KEY, v DOUBLE, at TIMESTAMP DEFAULT NOW())",
            "CREATE TABLE old.noted (v INT, t TEXT)",
            "CREATE TRIGGER old.noting AFTER INSERT ON old.written FOR EACH ROW INSERT INTO old.noted VALUES (NEW.id, 'ä')",
            "CREATE VIEW old.large AS SELECT * FROM old.written WHERE v > 0.5",
            "CREATE FUNCTION old.twice(a INT) RETURNS INT DETERMINISTIC RETURN 2 * a",
            "CREATE TABLE old.ticks (id INT AUTO_INCREMENT PRIMARY KEY, at TIMESTAMP)",
            // Its account may write to a read-only server.
            "CREATE EVENT old.ticking ON SCHEDULE EVERY 1 SECOND DO INSERT INTO old.ticks (at) VALUES (NOW())",
            "CREATE EVENT old.nightly ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM old.noted",
            "CREATE SEQUENCE old.numbers",
            // `mariadb-dump` writes FLOAT with six digits.
            """
            CREATE TABLE old.`measured#1` (id INT PRIMARY KEY, f FLOAT, d DECIMAL(9,3), t TEXT CHARACTER SET latin1, b BLOB, \
            e ENUM('ä', 'b'), n BIT(3), at TIMESTAMP NULL, g POINT, twice INT AS (id * 2) STORED)
            """,
            """
            INSERT INTO old.`measured#1` (id, f, d, t, b, e, n, at, g) VALUES (0, 16777216, 1.5, 'ä-ö', x'00ff', 'ä', b'101', \
            '2026-03-29 01:30:00', POINT(1, 2)), (1, 0.1, NULL, '', '', NULL, NULL, NULL, NULL)
            """,
            // Each needs another one, or an account that nobody has.
            "CREATE VIEW old.first_of_all AS SELECT * FROM old.large LIMIT 1",
            "CREATE DEFINER=gone@'%' VIEW old.broken AS SELECT * FROM old.noted",
            "CREATE TABLE old.history (id INT PRIMARY KEY, v INT) WITH SYSTEM VERSIONING",
            "INSERT INTO old.history VALUES (1, 1)", "UPDATE old.history SET v = 2",
        ]
        private static let changes = [
            "CREATE TABLE old.`odd ``name` (id INT PRIMARY KEY, j JSON, b BLOB, g POINT)",
            "INSERT INTO old.`odd ``name` VALUES (1, '{\"a\": 1}', x'00ff27', POINT(1, 2))",
            "CREATE TABLE old.chosen SELECT * FROM old.many WHERE id < 100",
            "ALTER TABLE old.chosen ADD COLUMN n INT DEFAULT 7",
            "UPDATE old.history SET v = 3", "SET @x = 'ö'", "INSERT INTO old.noted VALUES (-1, @x)",
            "SELECT NEXTVAL(old.numbers)",
            "CREATE DATABASE later", "CREATE TABLE later.t (id INT)", "DROP DATABASE later",
            "UPDATE old.many SET t = 'short' WHERE id > 100000",
        ]

        @Test func whatCannotBeImportedIsRefusedWithAReason() async throws {
            try await MariaDBServer.withServer(id: 9, options: ["--log-bin=binlog"]) { source in
                for statement in Self.objects.prefix(3) { try await source.sql(statement) }
                try await source.sql("CREATE TABLE old.t (id INT PRIMARY KEY); INSERT INTO old.t VALUES (1)")
                let port = source.port
                try LabTests.withCluster("import-refusals", nodes: 1) { cluster in
                    let node = cluster.nodes[0]
                    let passwordFile = cluster.folder + "/password"
                    try "secret".write(toFile: passwordFile, atomically: true, encoding: .utf8)
                    func refusal(_ more: [String]) throws -> String {
                        try cluster.command(
                            node,
                            ["import", "start", "--user", "mover", "--password-file", passwordFile]
                                + (more.contains("--from") ? [] : ["--from", "127.0.0.1:\(port)"]) + more, expecting: 1)
                    }
                    #expect(try refusal(["--databases", "nothing"]).contains("has no database nothing"))
                    let source = try SQLSession(
                        SQLConfiguration(
                            address: .tcp(host: "127.0.0.1", port: port), user: "mover", password: "secret"))
                    try source.query("CREATE TABLE old.counted (n INT) ENGINE = MyISAM")
                    #expect(try refusal([]).contains("ALTER TABLE `old`.`counted` ENGINE = InnoDB"))
                    try source.query("DROP TABLE old.counted")
                    #expect(try refusal(["--from", "127.0.0.1:1"]).contains("connect"))
                    try node.administrator().query("CREATE DATABASE old")
                    try node.administrator().query("CREATE TABLE old.mine (id INT)")
                    #expect(try refusal([]).contains("has tables in old already"))
                    try node.administrator().query("DROP DATABASE old")

                    let arguments = [
                        "import", "start", "--from", "127.0.0.1:\(port)", "--user", "mover", "--password-file",
                        passwordFile,
                        "--databases", "old",
                    ]
                    try cluster.command(node, arguments)
                    let writes = Mutex(true)
                    let privileged = try SQLSession(
                        SQLConfiguration(
                            address: .tcp(host: "127.0.0.1", port: port), user: "mover", password: "secret"))
                    Thread.detachNewThread {
                        while writes.withLock({ $0 }), (try? privileged.query("UPDATE old.t SET id = id + 1")) != nil {
                            // `import finish` waits until the cluster has caught up, so the writer must not outrun it.
                            usleep(10_000)
                        }
                    }
                    let written = try cluster.command(
                        node, ["import", "finish", "--yes", "--skip-comparison"], expecting: 1)
                    writes.withLock { $0 = false }
                    #expect(written.contains("read-only: mover ("), "\(written)")
                    // Somebody writes to the cluster too early: the comparison finds it, and the source stays open.
                    try node.administrator().query("INSERT INTO old.t VALUES (2)")
                    let differs = try cluster.command(node, ["import", "finish", "--yes"], expecting: 1)
                    #expect(differs.contains("old.t (1 rows at the source, 2 in the cluster)"), "\(differs)")
                    let login = SQLConfiguration(
                        address: .tcp(host: "127.0.0.1", port: port), user: "mover", password: "secret")
                    #expect(try SQLSession(login).query("SELECT @@global.read_only").scalar == "0")
                    try cluster.command(node, ["import", "abort", "--yes"])
                    let left = try node.administrator().query("SHOW DATABASES LIKE 'old'").rows
                    #expect(left.isEmpty, "what was copied is removed")
                    #expect(try SQLSession(login).query("SELECT COUNT(*) FROM old.t").scalar == "1")

                    try cluster.command(node, arguments)
                    try Lab.eventually("it follows the source") {
                        try cluster.command(node, ["import", "status", "--json"]).contains("following")
                    }
                    try node.administrator().query(
                        "UPDATE mysql.wolfscale_import SET record = JSON_REPLACE(record, '$.source.sealedPassword', 'AAAA')"
                    )
                    let damaged = try cluster.command(node, ["import", "abort", "--yes"], expecting: 1)
                    #expect(damaged.contains("stored password") && damaged.contains("--keep-data"), "\(damaged)")
                    try cluster.command(node, ["import", "abort", "--yes", "--keep-data"])
                    #expect(try node.administrator().query("SELECT COUNT(*) FROM old.t").scalar == "1")
                }
            }
        }
    }
}

/// Writes to the source until that takes no more.
private final class ImportWriter: Sendable {
    private struct State {
        var confirmed = 0
        var refusedSince: ContinuousClock.Instant?
        var isStopping = false
    }

    private let port: Int
    private let state = Mutex(State())

    init(port: Int) { self.port = port }

    var confirmed: Int { state.withLock { $0.confirmed } }
    var isRefused: Bool { state.withLock { $0.refusedSince != nil } }
    var refusedFor: Duration? { state.withLock { $0.refusedSince.map { .now - $0 } } }
    func stop() { state.withLock { $0.isStopping = true } }

    func open() throws -> SQLSession {
        try SQLSession(
            SQLConfiguration(address: .tcp(host: "127.0.0.1", port: port), user: "mover", password: "secret"))
    }

    func start() {
        Thread.detachNewThread { [self] in
            do {
                // Unlike an administrator's, an application's session is refused by a read-only server.
                let administrator = try open()
                try administrator.query("CREATE USER IF NOT EXISTS writer@'%' IDENTIFIED BY 'w'")
                try administrator.query("GRANT ALL ON old.* TO writer@'%'")
                let session = try SQLSession(
                    SQLConfiguration(address: .tcp(host: "127.0.0.1", port: port), user: "writer", password: "w"))
                while !state.withLock({ $0.isStopping }) {
                    try session.query("INSERT INTO old.written (v) VALUES (RAND())")
                    state.withLock { $0.confirmed += 1 }
                    // Any faster, and a busy machine needs minutes to catch up.
                    usleep(10_000)
                }
            } catch { state.withLock { $0.refusedSince = .now } }
        }
    }
}
