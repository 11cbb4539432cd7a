import ClusterCore
import Foundation
import LabSupport
import Logging
import MariaDBClient
import MariaDBWire
import NIOCore
import ReplicatedLog
import Testing

@testable import Prefetch

/// Real binlog events become statements, which run on a real server.
@Suite struct PrefetchPlannerTests {
    private static let options =
        SharedServer.options
        + [
            "--innodb-fill-factor=10", "--innodb-buffer-pool-size=256M", "--innodb-buffer-pool-load-at-startup=0",
            "--innodb-read-ahead-threshold=0", "--innodb-stats-auto-recalc=0", "--innodb-change-buffering=none",
        ].map { $0.replacing("--", with: "--loose-") }

    private struct Scene {
        let server: MariaDBServer
        let session: SQLSession
        let reader: SQLSession

        init(_ server: MariaDBServer) throws {
            self.server = server
            session = try SQLSession(server.login())
            var login = server.login()
            login.initStatements = ServerPrefetcher.sessionSettings
            reader = try SQLSession(login)
        }

        func run(_ statements: [String]) throws { for statement in statements { try session.query(statement) } }

        /// Runs the statements, and returns their transactions.
        func capture(_ statements: [String]) throws -> [ByteBuffer] {
            try run(["FLUSH BINARY LOGS"])
            let file = try #require(try session.query("SHOW MASTER STATUS").scalar)
            try run(statements)
            var splitter = BinlogTransactionSplitter()
            return try splitter.append(ByteBuffer(bytes: server.binlog(file).dropFirst(4)))
        }

        /// A planner for a log with these transactions. Those over 100 KB are fragmented.
        func withPlanner<Value>(
            _ transactions: [ByteBuffer], _ body: (inout PrefetchPlanner, inout PrefetchWindow) throws -> Value
        ) throws -> Value {
            let folder = server.directory + "/wal-\(UUID())"
            try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
            let (log, _) = try Log.open(
                directory: folder, options: Log.Options(), committed: .zero, logger: Logger(label: "log")
            ) { _ in }
            defer { log.close() }
            for var events in transactions {
                let gtid = try #require(GTIDEvent(events)).gtid
                var entries: [RaftLogEntry] = []
                while events.readableBytes > 100_000, let piece = events.readSlice(length: 100_000) {
                    entries.append(.fragment(entries.isEmpty ? .first : .middle, of: gtid, events: piece))
                }
                entries.append(
                    entries.isEmpty ? .transaction(gtid, events: events) : .fragment(.last, of: gtid, events: events))
                for entry in entries {
                    try log.append(LogBatch.encode([entry], first: log.last.next, term: Term(1), codec: .none))
                }
            }
            var planner = PrefetchPlanner(try PrefetchLogCursor(log, at: ApplierSample()))
            var window = PrefetchWindow(ApplierSample(), rowsInFlight: 0)
            return try body(&planner, &window)
        }

        func plan(_ transactions: [ByteBuffer]) throws -> [PrefetchStatement] {
            try withPlanner(transactions) { try $0.fill(&$1, upTo: .max, reader) }
        }

        func diskReads(during body: () throws -> Void) throws -> Int {
            let before = try ApplierSample(session).diskReads
            try body()
            return try ApplierSample(session).diskReads - before
        }
    }

    private static let scattered = (1...40).map { String($0 * 97) }.joined(separator: ", ")
    private static let rows = "FROM seq_1_to_4000"
    private static let pad = "REPEAT(MD5(seq), 6)"

    /// Each has a table `t`, and a change of 40 scattered rows.
    private static let cases: [(name: String, tables: [String], change: String)] = [
        (
            "a row", ["CREATE TABLE t (id INT UNSIGNED PRIMARY KEY, v TEXT) SELECT seq + 4e9 id, \(pad) v \(rows)"],
            "UPDATE t SET v = REVERSE(v) WHERE id IN (\((1...40).map { "\(4_000_000_000 + $0 * 97)" }.joined(separator: ", ")))"
        ),
        (
            "old and new secondary keys with few values",
            [
                """
                CREATE TABLE t (id INT PRIMARY KEY, state VARCHAR(200) CHARSET latin1, KEY (state)) \
                SELECT seq id, REPEAT(IF(seq % 2, 'ä', 'z'), 190) state \(rows)
                """
            ], "UPDATE t SET state = REPEAT(IF(id % 2, 'z', 'ä'), 190) WHERE id IN (\(scattered))"
        ),
        (
            "keys of many types, without a primary key",
            [
                """
                CREATE TABLE t (id INT NOT NULL, u UUID NOT NULL, d DECIMAL(12,2), at TIMESTAMP(3) NULL, e ENUM('a', 'b'), \
                v VARCHAR(200), UNIQUE (id, u), KEY (e, d, at, v), KEY (v(100))) SELECT seq id, \
                CONCAT(LEFT(MD5(seq), 12), '4', '000', '8', RIGHT(MD5(seq), 15)) u, -seq / 4 d, \
                IF(seq % 3, FROM_UNIXTIME(1e9 + seq + 0.5), NULL) at, 'b' e, \(pad) v \(rows)
                """
            ], "DELETE FROM t WHERE id IN (\(scattered))"
        ),
        (
            "new keys and their parents",
            [
                "CREATE TABLE `p-é` (id INT PRIMARY KEY, v TEXT) SELECT seq id, \(pad) v \(rows)",
                """
                CREATE TABLE t (id CHAR(192) CHARSET ascii PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES `p-é` (id)) \
                SELECT \(pad) id, seq p \(rows)
                """,
            ], "INSERT INTO t SELECT MD5(-seq), seq * 97 FROM seq_1_to_40"
        ),
        (
            "the children of a cascade",
            [
                "CREATE TABLE `p-é` (id INT PRIMARY KEY) SELECT seq id \(rows)",
                """
                CREATE TABLE t (id INT PRIMARY KEY, p INT, v TEXT, FOREIGN KEY (p) REFERENCES `p-é` (id) ON DELETE CASCADE) \
                SELECT seq id, 1 + seq * 7 % 4000 p, \(pad) v \(rows)
                """,
            ], "DELETE FROM `p-é` WHERE id IN (\(scattered))"
        ),
        (
            "columns outside the page",
            [
                "CREATE TABLE t (id INT PRIMARY KEY, n INT, v BLOB) SELECT seq * 97 id, 0 n, REPEAT('x', 40000) v FROM seq_1_to_60"
            ],
            "UPDATE t SET n = 1 WHERE id IN (\(scattered))"
        ),
    ]

    @Test func aChangeFindsItsPagesInMemory() async throws {
        try await MariaDBServer.withServer(id: 1, options: Self.options) { server in
            var scene = try Scene(server)
            var captured: [[ByteBuffer]] = []
            for (number, example) in Self.cases.enumerated() {
                func create(_ schema: String) throws {
                    try scene.run(
                        [
                            "SET STATEMENT foreign_key_checks = 0 FOR CREATE OR REPLACE DATABASE \(schema)",
                            "USE \(schema)",
                        ] + example.tables)
                    try scene.run(
                        ["ALTER TABLE t FORCE"] + example.tables.dropLast().map { _ in "ALTER TABLE `p-é` FORCE" })
                }
                try create("prefetched\(number)")
                captured.append(try scene.capture([example.change]))
                for schema in ["prefetched", "control"] { try create("\(schema)\(number)") }
            }
            try scene.run(["SET GLOBAL innodb_fast_shutdown = 0"])
            await server.stop()
            try await server.launch(options: Self.options)
            scene = try Scene(server)
            // An old snapshot keeps InnoDB from purging one example's changes while the next one's reads are counted.
            let snapshot = try SQLSession(server.login())
            defer { snapshot.close() }
            try snapshot.query("START TRANSACTION WITH CONSISTENT SNAPSHOT")
            for (number, example) in Self.cases.enumerated() {
                func reads(in schema: String) throws -> Int {
                    try scene.run(["USE \(schema)\(number)", "BEGIN"] + ["SELECT 1 FROM t LIMIT 0"])
                    return try scene.diskReads { try scene.run([example.change]) }
                }
                let outcomes = try scene.plan(captured[number]).map { try $0.run(scene.reader) }
                #expect(!outcomes.contains { $0.hasFailed } && outcomes.contains { $0.pagesRead > 0 && $0.seconds > 0 })
                let (prefetched, control) = (try reads(in: "prefetched"), try reads(in: "control"))
                #expect(
                    control >= 40 && prefetched <= control / 4, "\(example.name): \(prefetched) of \(control) reads")
            }
        }
    }

    private func withScene(_ schema: String, _ body: @escaping @Sendable (Scene) throws -> Void) async throws {
        try await MariaDBServer.withServer(id: 1, options: Self.options) { server in
            let scene = try Scene(server)
            try scene.run(["CREATE DATABASE \(schema)", "USE \(schema)"])
            try body(scene)
        }
    }

    @Test func lookupsWriteNothingLockNoRowAndWaitForNoLock() async throws {
        try await withScene("harmless") { scene in
            try scene.run([
                "CREATE TABLE t (id INT PRIMARY KEY, k VARBINARY(40), KEY (k)) SELECT seq id, '' k FROM seq_1_to_999"
            ])
            let hostile = #"CONCAT(id, '\\''); DROP TABLE t; -- ', X'00FF')"#
            let statements = try scene.plan(scene.capture(["UPDATE t SET k = \(hostile) WHERE id <= 8"]))
                .sorted { $0.lookup.name.index < $1.lookup.name.index }
            func outcomes() throws -> [PrefetchOutcome] { try statements.map { try $0.run(scene.reader) } }
            #expect(statements.map(\.terms.count) == [8, 16])

            try scene.run(["BEGIN", "SELECT * FROM t FOR UPDATE"])
            #expect(try outcomes().allSatisfy { !$0.hasFailed && !$0.wasBlocked })
            // The reader has kept no lock on the table.
            try scene.run(["LOCK TABLES t WRITE NOWAIT"])
            #expect(try outcomes().allSatisfy(\.wasBlocked))
            try scene.run(["UNLOCK TABLES", "ALTER TABLE t DROP KEY k"])
            #expect(try outcomes().map(\.hasFailed) == [false, true])
            let refusal = #expect(throws: SQLError.self) { try scene.reader.query("DELETE FROM harmless.t") }
            #expect(refusal?.errno == 1792)
        }
    }

    @Test func theWindowStopsAtDDLAndBoundsALargeTransaction() async throws {
        try await withScene("bounded") { scene in
            try scene.run([
                "CREATE TABLE t (id INT PRIMARY KEY, v LONGBLOB)", "CREATE TABLE plain (id INT KEY) ENGINE = Aria",
            ])
            let transactions = try scene.capture([
                "INSERT INTO plain VALUES (1)", "INSERT INTO t VALUES (-1, REPEAT('x', 3e6))",
                "INSERT INTO t VALUES (0, '')",
                "ALTER TABLE t ADD k INT FIRST, ADD KEY (k)", "INSERT INTO t SELECT seq, seq, '' FROM seq_1_to_30000",
            ])
            try scene.run(["ALTER TABLE t DROP k"])
            try scene.withPlanner(transactions) { planner, window in
                func fill() throws -> [PrefetchStatement] { try planner.fill(&window, upTo: 2_000, scene.reader) }
                // Neither the Aria table nor the 3 MB row gets a lookup.
                #expect(try fill().flatMap(\.terms) == ["0"])
                #expect(try fill().isEmpty)

                try scene.run(["ALTER TABLE t ADD k INT FIRST, ADD KEY (k)"])
                var sample = ApplierSample(position: GTIDPosition([try #require(GTIDEvent(transactions[3])).gtid]))
                _ = window.advance(to: sample)
                #expect(Set(try fill().map(\.lookup.name.index)) == ["PRIMARY", "k"])
                #expect((2_000..<4_000).contains(window.pagesAhead))

                sample.changedRows = 25_000
                _ = window.advance(to: sample)
                let later = try fill()
                let keys = later.flatMap(\.terms)
                #expect(keys.contains("25001") && !keys.contains("25000"))

                // An index whose lookups do not wait for the disk is only sampled.
                let warm = try #require(later.first { $0.lookup.name.index == "k" }).lookup
                planner.learn(from: [PrefetchOutcome(lookup: warm, lookups: 1_000, pages: 1_000, seconds: 0.005)])
                sample.changedRows = 27_000
                _ = window.advance(to: sample)
                let counts = try fill().reduce(into: [String: Int]()) {
                    $0[$1.lookup.name.index, default: 0] += $1.pages
                }
                #expect((1...counts["PRIMARY", default: 0] / 10).contains(counts["k", default: 0]), "\(counts)")
            }
        }
    }
}
