import ClusterCore
import LabSupport
import MariaDBClient
import MariaDBWire
import ReplicatedLog
import Testing

@testable import RowCheck

/// The rows of a real server are compared with real binlog events.
@Suite struct ServerRowCheckerTests {
    private static let table = TableName(schema: "s", name: "t")
    private static let plain = "CREATE TABLE t (id INT PRIMARY KEY, v INT, w VARCHAR(20) DEFAULT 'x')"
    private static let fill = "INSERT INTO t (id, v) SELECT seq, seq FROM seq_1_to_100"
    private static let family = [
        "CREATE TABLE p (id INT PRIMARY KEY, name VARCHAR(9) UNIQUE, n INT)",
        "INSERT INTO p SELECT seq, CONCAT('n', seq), 0 FROM seq_1_to_9",
    ]

    private func withServer(_ body: (LoggedServer) async throws -> Void) async throws {
        try await MariaDBServer.withServer(id: 1, options: SharedServer.options) { try await body(LoggedServer($0)) }
    }

    /// Each type with two values that differ as little as possible, and further extreme ones.
    private static let types: [(type: String, values: [String])] = [
        ("TINYINT", ["-128", "-127", "127"]), ("MEDIUMINT UNSIGNED ZEROFILL", ["16777215", "16777214"]),
        ("BIGINT", ["-9223372036854775808", "-9223372036854775807"]),
        ("BIGINT UNSIGNED", ["18446744073709551615", "18446744073709551614"]),
        ("DECIMAL(65,30)", ["-1.000000000000000000000000000001", "-1", "0", "99999999999999999999999999999999999"]),
        ("FLOAT", ["1.0000001", "1", "3.4e38", "1e-40"]), ("FLOAT(7,2)", ["12.34", "12.35", "99999.99"]),
        ("DOUBLE", ["0.1", "0.10000000000000002", "1.7976931348623157e308", "5e-324"]),
        ("DOUBLE(20,4)", ["0.1", "0.1001"]), ("BIT(1)", ["0", "1"]), ("BIT(64)", ["~0", "~1"]),
        ("YEAR", ["0", "1901", "2155"]), ("DATE", ["'2024-02-30'", "'0000-00-00'", "'2024-00-00'", "'0001-01-01'"]),
        ("TIME(6)", ["'-00:00:00.000001'", "0", "'-838:59:59.999999'"]), ("TIME(1)", ["'-1:00:00.1'", "'-1:00:00.2'"]),
        ("DATETIME(3)", ["'2024-02-30 01:02:03.004'", "'2024-02-30 01:02:03.005'", "0", "'9999-12-31 23:59:59.999'"]),
        ("TIMESTAMP(6) NULL", ["'2024-10-27 02:30:00.000001'", "'2024-10-27 02:30:00'", "0"]),
        ("ENUM('2','1','')", ["'1'", "'2'", "''", "'invalid'"]), ("SET('a','b')", ["'a,b'", "''"]),
        ("CHAR(5)", ["'a'", "'A'", "''", "'😀 '"]), ("CHAR(255) CHARACTER SET utf32", ["'ä '", "'a'"]),
        ("CHAR(5) CHARACTER SET ucs2", ["'a'", "'A'", "''"]), ("CHAR(5) COLLATE utf8mb4_nopad_bin", ["'a '", "'A'"]),
        ("VARCHAR(300) CHARACTER SET latin1", ["'é'", "'é '", "''"]),
        ("VARCHAR(9) CHARACTER SET utf16", ["'😀'", "'😁'"]),
        ("VARCHAR(9) CHARACTER SET sjis", ["'表'", "'ソ'"]), ("BINARY(4)", ["0x00", "0x20", "0xFF00FF"]),
        ("VARBINARY(9)", ["0x00", "''", "0x0000"]), ("TINYTEXT", ["'\\\\'", "''''"]),
        ("LONGBLOB", ["REPEAT('a', 300000)", "CONCAT(REPEAT('a', 299999), 'b')", "''"]),
        ("JSON", ["'{\"a\": 1}'", "'{\"a\":1}'"]), ("GEOMETRY", ["POINT(1, 2)", "POINT(1, 3)"]),
        ("INET4", ["'10.0.0.0'", "'0.0.0.0'"]), ("INET6", ["'fe80::'", "'::1'", "'::'"]),
        (
            "UUID",
            [
                "'123e4567-e89b-12d3-a456-426655440000'", "'123e4567-e89b-72d3-a456-426655440000'",
                "'00000000-0000-0000-0000-000000000000'",
            ]
        ),
    ]

    @Test func everyDataTypeIsComparedExactlyAsAValueAndAsAKey() async throws {
        try await withServer { server in
            for (type, values) in Self.types {
                let isKey = !["TEXT", "BLOB", "JSON", "GEOMETRY"].contains { type.hasSuffix($0) }
                let keyType = type.replacing(" NULL", with: "")
                try server.reset([
                    "SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+05:30'",
                    "CREATE TABLE t (id INT PRIMARY KEY, v \(type))", "CREATE TABLE keyless (v \(type))",
                    "CREATE TABLE keyed (v \(isKey ? keyType + " PRIMARY KEY" : type))",
                ])
                try server.apply(
                    (values + ["NULL"]).enumerated().map { "INSERT INTO t VALUES (\($0), \($1))" } + [
                        "INSERT INTO keyless SELECT v FROM t", "INSERT INTO keyed VALUES (\(values[0]))",
                        "UPDATE keyed SET v = \(values[1])",
                    ])
                let clean = try await server.check().findings
                #expect(clean.mismatches.isEmpty && clean.surpluses.isEmpty, "\(type): \(clean)")
                #expect(clean.uncheckedChanges == 0 && clean.changes == 2 * values.count + 4, "\(type): \(clean)")

                try server.tamper("UPDATE t SET v = \(values[1]) WHERE id = 0")
                try server.tamper("UPDATE keyed SET v = \(values[0])")
                try server.tamper("DELETE FROM keyless WHERE v IS NOT NULL LIMIT 1")
                let found = try await server.check().findings.mismatches
                #expect(found.count == 3 && found[Self.table]?.rows == 1, "\(type): \(found)")
            }
        }
    }

    /// The log's changes leave no mismatch, and the tampering leaves one in `t`.
    private static let cases: [(name: String, setup: [String], changes: [String], tampering: String)] = [
        ("a lost row", [plain], [fill], "DELETE FROM t WHERE id = 7"),
        ("a lost update", [plain, fill], ["UPDATE t SET v = 0 WHERE id = 7"], "UPDATE t SET v = 7 WHERE id = 7"),
        ("a lost deletion", [plain, fill], ["DELETE FROM t WHERE id < 9"], "INSERT INTO t VALUES (7, 0, 'other')"),
        ("a moved key", [plain, fill], ["UPDATE t SET id = -id"], "INSERT INTO t VALUES (7, 7, 'x')"),
        (
            "minimal images", [plain, "SET binlog_row_image = MINIMAL"],
            [fill, "UPDATE t SET w = 'y'", "UPDATE t SET id = id + 100 WHERE id < 9", "DELETE FROM t WHERE id = 50"],
            "UPDATE t SET v = 0 WHERE id = 107"
        ),
        (
            "a unique key in the place of a primary one",
            ["CREATE TABLE t (a VARCHAR(9) NOT NULL, b INT NOT NULL, v INT, UNIQUE (b, a))"],
            ["INSERT INTO t VALUES ('a', 1, 1)", "DELETE FROM t", "INSERT INTO t VALUES ('A', 1, 1)"],
            "UPDATE t SET v = 2"
        ),
        (
            "generated, invisible and hidden columns",
            [
                "CREATE TABLE t (id INT PRIMARY KEY, g INT AS (id + 1), s INT AS (id * 2) STORED, i INT INVISIBLE, "
                    + "b TEXT, UNIQUE (b))"
            ], ["INSERT INTO t (id, i, b) VALUES (1, 1, 'a'), (2, 2, 'b')", "UPDATE t SET i = 5"], "UPDATE t SET i = 6"
        ),
        (
            "a trigger",
            [plain, "CREATE TABLE u (id INT PRIMARY KEY)", "CREATE TRIGGER g AFTER INSERT ON u FOR EACH ROW \(fill)"],
            ["INSERT INTO u VALUES (1)"], "DELETE FROM t LIMIT 1"
        ),
        (
            "a cascade to other rows",
            family + [
                "CREATE TABLE t (id INT PRIMARY KEY, p INT REFERENCES p (id) ON DELETE CASCADE ON UPDATE CASCADE)"
            ],
            [
                "INSERT INTO t SELECT id, id FROM p", "DELETE FROM p WHERE id = 1", "UPDATE p SET id = 20 WHERE id = 2",
                "UPDATE p SET n = 1",
            ], "DELETE FROM t WHERE id = 3"
        ),
        (
            "a large transaction whose rows are changed again",
            [plain], ["INSERT INTO t (id, v) SELECT seq, 0 FROM seq_1_to_9000", "UPDATE t SET v = 1 WHERE id % 3 = 0"],
            "DELETE FROM t WHERE id = 8999"
        ),
        (
            "rows after DDL", [plain],
            [fill, "ALTER TABLE t ADD x DATE FIRST, DROP w", "UPDATE t SET v = 0 WHERE id = 7"],
            "UPDATE t SET x = '2024-01-01'"
        ),
        (
            "DDL on a table of that name elsewhere", [plain, "CREATE OR REPLACE DATABASE other"],
            [fill, "CREATE TABLE other.t (id INT)"], "DELETE FROM t LIMIT 1"
        ),
        ("CREATE TABLE … SELECT", [], ["CREATE TABLE t (PRIMARY KEY (seq)) SELECT * FROM seq_1_to_9"], "TRUNCATE t"),
        ("a dropped table", [plain], [fill], "DROP TABLE t"),
        ("another definition", [plain], [fill], "ALTER TABLE t MODIFY v DOUBLE"),
    ]

    @Test func aRowThatDiffersFromTheLogIsFound() async throws {
        try await withServer { server in
            for one in Self.cases {
                try server.reset(one.setup)
                try server.apply(one.changes)
                #expect(try await server.check().findings.mismatches == [:], "\(one.name)")
                try server.tamper(one.tampering)
                #expect(try await Array(server.check().findings.mismatches.keys) == [Self.table], "\(one.name)")
            }
        }
    }

    /// Each changes the rows of `t` without row images, or in a way that they do not show.
    private static let unlogged: [(setup: [String], changes: [String])] = [
        ([plain], [fill, "TRUNCATE t"]), ([plain], [fill, "DROP TABLE t"]),
        ([plain], [fill, "CREATE OR REPLACE DATABASE s"]),
        ([plain], [fill, "CREATE OR REPLACE TABLE t (id INT PRIMARY KEY, v INT, w VARCHAR(20)) SELECT 1 id"]),
        ([plain, "CREATE TABLE u LIKE t"], [fill, "RENAME TABLE t TO x, u TO t, x TO u"]),
        ([plain], [fill, "SET sql_mode = 'ANSI_QUOTES'", "ALTER TABLE \"t\" DROP v, ADD v INT AFTER id"]),
        (
            [
                plain + " PARTITION BY HASH (id) PARTITIONS 2", "CREATE TABLE u LIKE t",
                "ALTER TABLE u REMOVE PARTITIONING",
            ],
            [fill, "ALTER TABLE t EXCHANGE PARTITION p0 WITH TABLE u"]
        ),
        ([plain], [fill, "SET binlog_format = STATEMENT", "UPDATE t SET v = 0", "SET binlog_format = ROW"]),
        ([plain], ["XA START 'x'", fill, "XA END 'x'", "XA PREPARE 'x'", "XA ROLLBACK 'x'"]),
        (
            [plain, "CREATE TABLE m (id INT) ENGINE=MyISAM"],
            ["BEGIN", "INSERT INTO m VALUES (1)", "SAVEPOINT a", fill, "ROLLBACK TO a", "COMMIT"]
        ),
        (
            family + [
                "CREATE TABLE c (id INT PRIMARY KEY, p VARCHAR(9) REFERENCES p (name) ON DELETE CASCADE)",
                "CREATE TABLE t (id INT PRIMARY KEY, c INT REFERENCES c (id) ON DELETE SET NULL)",
            ],
            [
                "INSERT INTO c SELECT id, UPPER(name) FROM p", "INSERT INTO t SELECT id, id FROM c",
                "SET binlog_row_image = MINIMAL", "DELETE FROM p WHERE id = 1",
            ]
        ),
        (
            family + [
                "CREATE TABLE t (p INT PRIMARY KEY REFERENCES p (id) ON UPDATE CASCADE)",
                "INSERT INTO t VALUES (1), (2)",
            ],
            ["DELETE FROM t WHERE p = 1", "DELETE FROM p WHERE id = 1", "UPDATE p SET id = 1 WHERE id = 2"]
        ),
        (
            ["CREATE TABLE t (id INT PRIMARY KEY, up INT REFERENCES t (id) ON DELETE CASCADE)"],
            ["INSERT INTO t VALUES (1, NULL), (2, 1), (3, 2)", "DELETE FROM t WHERE id = 1"]
        ),
        ([plain + " WITH SYSTEM VERSIONING"], [fill, "UPDATE t SET v = 0", "DELETE FROM t WHERE id < 9"]),
        (["CREATE TABLE t (id INT PRIMARY KEY, v TEXT COMPRESSED)"], ["INSERT INTO t VALUES (1, REPEAT('a', 999))"]),
        (
            ["CREATE TABLE t (id INT PRIMARY KEY, v LONGBLOB)"],
            ["INSERT INTO t VALUES (1, 'a')", "UPDATE t SET v = REPEAT('b', 5000000)"]
        ),
        (
            ["CREATE TABLE t (v INT)", "INSERT INTO t SELECT seq FROM seq_1_to_10001"],
            ["DELETE FROM t LIMIT 1", "INSERT INTO t VALUES (0)"]
        ),
    ]

    @Test func whatRowImagesCannotProveIsLeftToAComparisonAndRaisesNoAlarm() async throws {
        try await withServer { server in
            for (setup, changes) in Self.unlogged {
                try server.reset(setup)
                try server.apply(changes)
                let findings = try await server.check().findings
                #expect(findings.mismatches == [:] && findings.unproven.contains(Self.table), "\(changes): \(findings)")
            }
        }
    }

    @Test func changesThatTheServerHasAppliedPastItsPositionRaiseNoAlarm() async throws {
        try await withServer { server in
            for later in ["UPDATE t SET v = 0", "DELETE FROM t", "TRUNCATE t", "RENAME TABLE t TO u"] {
                try server.reset([Self.plain])
                let held = try server.apply([Self.fill])
                try server.apply([later])
                #expect(try await server.check(at: held).findings.mismatches == [:], "\(later)")
            }
        }
    }

    @Test func aSecondCopyOfARowWithoutAKeyIsOnlyAHint() async throws {
        try await withServer { server in
            try server.reset(["CREATE TABLE t (v INT)"])
            try server.apply(["INSERT INTO t VALUES (1), (1), (2), (3)", "DELETE FROM t WHERE v = 3"])
            #expect(try await server.check().findings.surpluses == [:])
            try server.tamper("INSERT INTO t VALUES (2)")
            let findings = try await server.check().findings
            #expect(findings.mismatches == [:] && findings.surpluses[Self.table]?.rows == 1)
        }
    }

    @Test func aRoundWithASmallBudgetReadsTheNewestEntries() async throws {
        try await withServer { server in
            try server.reset([Self.plain])
            try server.apply((1...200).map { "INSERT INTO t (id) VALUES (\($0))" })
            try server.tamper("DELETE FROM t WHERE id IN (1, 200)")
            let outcome = try await server.check(.routine(first: LSN(1), bytesMax: 5_000, timeMax: .seconds(60)))
            let entries = try #require(outcome.coverage.entries)
            #expect(entries.lowerBound > LSN(150) && entries.upperBound == LSN(200))
            let mismatch = try #require(outcome.findings.mismatches[Self.table])
            #expect(mismatch.entries == LSN(200)...LSN(200) && mismatch.rows == 1)
            #expect(mismatch.keys.contains([.integer(signed: 200, unsigned: 200)]))
            #expect(!mismatch.keys.contains([.integer(signed: 199, unsigned: 199)]))
        }
    }

    @Test func aPrimaryServerConfirmsTheLogOnlyIfItHasTheRows() async throws {
        try await withServer { server in
            try server.reset([Self.plain])
            try server.apply([Self.fill, "UPDATE t SET v = 0 WHERE id < 50"])
            let checker = server.makeChecker()
            defer { checker.close() }
            #expect(try await checker.mismatch(in: "s.t", changedBy: LSN(1)...LSN(1)) == nil)
            try server.tamper("DELETE FROM t WHERE id = 70")
            #expect(try await checker.mismatch(in: "s.t", changedBy: LSN(1)...LSN(1))?.rows == 1)
        }
    }

    @Test func anInspectionShowsAnotherIndexAndAMissingTablespace() async throws {
        try await withServer { server in
            try server.reset([Self.plain])
            let checker = server.makeChecker()
            defer { checker.close() }
            let first = try await checker.inspect([Self.table, TableName(schema: "s", name: "none")])
            #expect(first[1] == .missing)
            try server.tamper("CREATE INDEX k ON t (v)")
            #expect(try await checker.inspect([Self.table])[0] != first[0])
            try server.tamper("DROP INDEX k ON t")
            #expect(try await checker.inspect([Self.table])[0] == first[0])
            try server.tamper("ALTER TABLE t DISCARD TABLESPACE")
            #expect(try await checker.inspect([Self.table])[0] != first[0])
        }
    }
}
