import APIModel
import ClusterCore
import Foundation
import LabSupport
import MariaDBClient
import MariaDBWire
import NIOCore
import Testing

@testable import MariaDBServer
@testable import Orphans

/// One server plays both parts: it writes the orphans, undoes them, and is then the primary that lacks them.
@Suite struct OrphanApplierTests {
    private struct Scene {
        let server: MariaDBServer
        let session: SQLSession
        let login: SQLConfiguration

        func run(_ statements: String...) throws { for statement in statements { try session.query(statement) } }
        func rows(_ query: String) throws -> String {
            try session.query(query).rows.map { $0.map { $0 ?? "NULL" }.joined(separator: ":") }.joined(separator: " ")
        }

        /// Runs the statements, and exports them.
        func export(_ statements: String...) throws -> (folder: OrphanExportFolder, orphans: [ByteBuffer]) {
            try run("FLUSH BINARY LOGS")
            let file = try #require(try session.query("SHOW MASTER STATUS").scalar)
            for statement in statements { try session.query(statement) }
            let folder = OrphanExportFolder(
                directory: OrphanExportFolder.newDirectory(in: server.directory + "/orphans", at: Date()))
            try FileManager.default.createDirectory(atPath: folder.directory, withIntermediateDirectories: true)
            try FileManager.default.copyItem(
                atPath: "\(server.dataDirectory)/\(file)", toPath: "\(folder.directory)/\(file)")
            let reader = try folder.reader()
            var orphans: [ByteBuffer] = []
            while let events = try reader.next() { orphans.append(events) }
            return (folder, orphans)
        }

        func undo(_ orphans: [ByteBuffer], isDryRun: Bool = false) throws -> String? {
            try OrphanTransactionUndo.undo(orphans, isDryRun: isDryRun, try SQLSession(login))
        }

        func apply(_ orphans: [ByteBuffer], isDryRun: Bool = false) throws -> [OrphanApplyOutcome] {
            var applier = OrphanApplier(isDryRun: isDryRun)
            return try applier.apply(orphans, try SQLSession(login))
        }

        /// Checks that a dry run predicts the results.
        func results(_ orphans: [ByteBuffer]) throws -> [OrphanApplyOutcome.Result] {
            let (predicted, outcomes) = (try apply(orphans, isDryRun: true), try apply(orphans))
            #expect(predicted.map(\.result) == outcomes.map(\.result), "\(predicted) and \(outcomes)")
            return outcomes.map(\.result)
        }
    }

    @Test func orphansAreUndoneAndApplied() async throws {
        let options = ["--log-bin=binlog", "--binlog-format=ROW", "--default-time-zone=+05:30"]
        try await MariaDBServer.withServer(id: 1, options: options) { server in
            var login = SQLConfiguration(address: .unix(server.socket), user: "root")
            try SQLSession(login).query("CREATE DATABASE d")
            login.database = "d"
            let scene = Scene(server: server, session: try SQLSession(login), login: login)
            try everyTypeKeepsItsValue(scene)
            try repeatingChangesNothing(scene)
            try conflictsAreNeverOverwritten(scene)
            try cascadesAreRefused(scene)
            try aComparisonFindsOnlyRealConflicts(scene)
            try theRestIsListed(scene)
            try anExportKnowsWhetherItHasAllOfAnother(scene)
            try await theReplayScriptUsesTheLedger(scene)
        }
    }

    private func anExportKnowsWhetherItHasAllOfAnother(_ scene: Scene) throws {
        try scene.run("CREATE TABLE twice (id INT PRIMARY KEY)")
        let shorter = try scene.export("INSERT INTO twice VALUES (1)").folder
        try scene.run("INSERT INTO twice VALUES (2)")
        let file = URL(fileURLWithPath: try #require(try shorter.binlogs().first)).lastPathComponent
        let longer = OrphanExportFolder(directory: shorter.directory + "-longer")
        try FileManager.default.createDirectory(atPath: longer.directory, withIntermediateDirectories: true)
        try FileManager.default.copyItem(
            atPath: "\(scene.server.dataDirectory)/\(file)", toPath: "\(longer.directory)/\(file)")
        #expect(try longer.hasAllTransactions(of: shorter))
        #expect(try !shorter.hasAllTransactions(of: longer))
        try longer.update { $0.obstacle = "it is damaged" }
        #expect(try !longer.hasAllTransactions(of: shorter))
    }

    /// The type, a value, and how it is displayed if that differs.
    private static let columns: [(String, String, String?)] = [
        ("TINYINT", "-128", nil), ("SMALLINT UNSIGNED", "65535", nil), ("MEDIUMINT", "-8388608", nil),
        ("INT UNSIGNED", "4294967295", nil), ("BIGINT", "-9223372036854775808", nil),
        ("BIGINT UNSIGNED", "18446744073709551615", nil), ("DECIMAL(30,11)", "-1234567890123456789.00000000012", nil),
        ("DECIMAL(4,4)", "0.0012", nil), ("DECIMAL(9,0)", "0", nil), ("FLOAT", "0.1", nil),
        ("FLOAT(7,2)", "12.34", nil),
        ("DOUBLE", "-1.2345678901234568e-300", nil), ("BIT(64)", "18446744073709551615", nil), ("BIT(3)", "5", nil),
        ("YEAR", "2155", nil), ("YEAR", "0", nil), ("DATE", "'2024-02-29'", nil), ("DATE", "'0000-00-00'", nil),
        ("TIME", "'-838:59:59'", nil), ("TIME(1)", "'-00:00:00.5'", nil), ("TIME(4)", "'-01:02:03.0040'", nil),
        ("TIME(6)", "'-100:00:00.000001'", nil), ("DATETIME", "'9999-12-31 23:59:59'", nil),
        ("DATETIME(3)", "'2020-00-00 01:02:03.045'", nil), ("TIMESTAMP NULL", "'0000-00-00 00:00:00'", nil),
        ("TIMESTAMP(6) NULL", "'2021-03-01 05:00:00.000123'", "'2021-02-28 23:30:00.000123'"),
        ("ENUM('a','it''s','c')", "'it''s'", nil), ("SET('x','y','z')", "'x,z'", nil),
        ("CHAR(100) CHARSET utf8mb4", "'ü😀 '", "'ü😀'"), ("VARCHAR(300) CHARSET latin1", "'é€ '", nil),
        ("CHAR(5) CHARSET utf16", "'ü'", nil), ("VARCHAR(5) CHARSET sjis", "'あ'", "_sjis X'82a0'"),
        ("TEXT CHARSET utf8mb3", "'a\\nb'", nil), ("BINARY(4)", "X'ff00'", "X'ff000000'"),
        ("VARBINARY(4)", "X'ff00'", nil), ("TINYBLOB", "''", nil), ("JSON", "'{\"a\": 1}'", nil),
        ("LONGTEXT", "REPEAT('x', 70000)", "'" + String(repeating: "x", count: 200) + "…'"),
        ("UUID", "'11223344-5566-1788-99aa-bbccddeeff00'", nil), ("INET4", "'10.1.0.0'", nil),
        ("INET6", "'1::'", "'0001:0000:0000:0000:0000:0000:0000:0000'"),
        ("POINT", "POINT(1, 2)", "X'000000000101000000000000000000f03f0000000000000040'"),
    ]

    private func everyTypeKeepsItsValue(_ scene: Scene) throws {
        let definitions = Self.columns.enumerated().map { "c\($0) \($1.0)" }.joined(separator: ", ")
        let values = Self.columns.map(\.1).joined(separator: ", ")
        let generated = "v INT AS (id + 1) VIRTUAL, s INT AS (id + 2) STORED"
        for (table, key) in [("keyed", "PRIMARY KEY"), ("keyless", "")] {
            try scene.run(
                "CREATE TABLE \(table) (\(definitions), id INT \(key), \(generated))",
                "SET GLOBAL log_bin_compress = \(key.isEmpty ? "ON" : "OFF")")
            let (folder, orphans) = try scene.export(
                "INSERT INTO \(table) VALUES (\(values), 1, DEFAULT, DEFAULT), (\(values), 2, DEFAULT, DEFAULT)",
                "INSERT INTO \(table) (id) VALUES (3)", "UPDATE \(table) SET id = id + 10",
                "DELETE FROM \(table) WHERE id = 12")
            try scene.run("SET GLOBAL log_bin_compress = OFF")
            let shown = try OrphanTransactionPager.page(of: folder, from: 0, login: scene.login).transactions
            let row = try #require(shown.first?.changes.first?.after)
            for (column, value) in zip(Self.columns, row) { #expect(value == column.2 ?? column.1, "\(column.0)") }
            let written = try scene.rows("SELECT * FROM \(table) ORDER BY id")
            #expect(try scene.undo(orphans, isDryRun: true) == nil)
            #expect(try scene.undo(orphans) == nil)
            #expect(try scene.rows("SELECT COUNT(*) FROM \(table)") == "0")
            #expect(try scene.results(orphans) == [.applied, .applied, .applied, .applied])
            let isEqual = try scene.rows("SELECT * FROM \(table) ORDER BY id") == written
            #expect(isEqual)
            // Undoing a delete restores the generated values, also from an image that lacks them.
            #expect(try scene.undo(try scene.export("DELETE FROM \(table) WHERE id = 13").orphans) == nil)
            #expect(try scene.rows("SELECT v, s FROM \(table) WHERE id = 13") == "14:15")
        }
    }

    private func repeatingChangesNothing(_ scene: Scene) throws {
        try scene.run(
            "CREATE TABLE switch (id INT PRIMARY KEY, v CHAR(1))", "INSERT INTO switch VALUES (1, 'A')",
            "CREATE TABLE audit (v CHAR(1))",
            "CREATE TRIGGER note AFTER UPDATE ON switch FOR EACH ROW INSERT INTO audit VALUES (NEW.v)")
        let orphans = try scene.export(
            "UPDATE switch SET v = 'B'", "UPDATE switch SET v = 'A'", "UPDATE switch SET v = 'B'"
        ).orphans
        for _ in 1...2 { #expect(try scene.undo(orphans) == nil) }
        #expect(try scene.rows("SELECT v FROM switch UNION ALL SELECT v FROM audit") == "A")
        // As if the agent had crashed after two of them.
        #expect(try scene.results(Array(orphans.prefix(2))) == [.applied, .applied])
        #expect(try scene.results(orphans) == [.alreadyApplied, .alreadyApplied, .applied])
        #expect(try scene.results(orphans) == [.alreadyApplied, .alreadyApplied, .alreadyApplied])
        #expect(try scene.rows("SELECT v FROM audit ORDER BY v") == "A B B")
    }

    private func conflictsAreNeverOverwritten(_ scene: Scene) throws {
        try scene.run(
            "CREATE TABLE users (id INT PRIMARY KEY, name VARCHAR(9) UNIQUE)",
            "INSERT INTO users VALUES (1, 'ann'), (2, 'bob'), (3, 'cy'), (4, 'di')")
        let orphans = try scene.export(
            "UPDATE users SET name = 'x' WHERE id = 1", "UPDATE users SET name = 'ann' WHERE id = 1",
            "UPDATE users SET name = 'b' WHERE id = 2", "DELETE FROM users WHERE id = 3",
            "INSERT INTO users VALUES (5, 'eve'), (6, 'fay')", "INSERT INTO users VALUES (7, 'gus')",
            "UPDATE users SET name = 'DI' WHERE id = 4"
        ).orphans
        #expect(try scene.undo(orphans) == nil)
        try scene.run(
            "UPDATE users SET name = 'x' WHERE id = 1", "UPDATE users SET name = 'Bob' WHERE id = 2",
            "UPDATE users SET name = 'cy ' WHERE id = 3", "INSERT INTO users VALUES (6, 'new'), (8, 'GUS')")
        #expect(try scene.apply(orphans, isDryRun: true)[2].change?.current == ["2", "'Bob'"])
        #expect(try scene.results(orphans) == Array(repeating: .conflict, count: 6) + [.applied])
        #expect(try scene.rows("SELECT * FROM users ORDER BY id") == "1:x 2:Bob 3:cy  4:DI 6:new 8:GUS")

        let later = try scene.export("INSERT INTO users VALUES (20, 'p')", "INSERT INTO users VALUES (21, 'q')").orphans
        try scene.run("UPDATE users SET name = 'r' WHERE id = 20")
        #expect(try scene.undo(later)?.contains("changed or deleted") == true)
        #expect(try scene.rows("SELECT id FROM users WHERE id >= 20 ORDER BY id") == "20 21")

        let unapplied = try scene.export("INSERT INTO users VALUES (30, 's')").orphans
        try scene.run("DELETE FROM users WHERE id = 30", "SET GLOBAL read_only = ON")
        #expect(throws: SQLError.self) { try scene.apply(unapplied) }
        try scene.run("SET GLOBAL read_only = OFF")
    }

    private func aComparisonFindsOnlyRealConflicts(_ scene: Scene) throws {
        func fits(_ transactions: [ByteBuffer], inReverse: Bool) throws -> Bool? {
            try CheckedRowChangeApplier.couldApply(transactions, inReverse: inReverse, try SQLSession(scene.login))
        }
        try scene.run(
            "CREATE TABLE author (id INT PRIMARY KEY)", "CREATE TABLE tag (name VARCHAR(9) PRIMARY KEY)",
            "CREATE TABLE book (id INT PRIMARY KEY, author INT REFERENCES author (id) ON DELETE CASCADE)",
            "CREATE TABLE page (id INT PRIMARY KEY, book INT REFERENCES book (id) ON DELETE SET NULL)",
            "INSERT INTO author VALUES (1)", "INSERT INTO tag VALUES ('a')")
        let writes = try scene.export(
            "INSERT INTO book VALUES (1, 1)", "INSERT INTO page VALUES (1, 1)", "DELETE FROM author"
        ).orphans
        #expect(try fits(writes, inReverse: true) == nil, "the cascade has changed the rows of two earlier writes")
        #expect(try fits([writes[2]], inReverse: true) == true)
        #expect(try fits([writes[2]], inReverse: false) == false)

        try scene.run("INSERT INTO author VALUES (1)", "INSERT INTO book VALUES (1, 1)")
        #expect(try fits([writes[2]], inReverse: false) == nil, "the deletion is lost, and would cascade again")
        #expect(try fits(writes, inReverse: true) == false)

        let respelling = try scene.export("DELETE FROM tag", "INSERT INTO tag VALUES ('A')").orphans
        #expect(try fits(respelling, inReverse: true) == true)
        #expect(try fits(respelling, inReverse: false) == false)
    }

    private func cascadesAreRefused(_ scene: Scene) throws {
        try scene.run(
            "CREATE TABLE orders (id INT PRIMARY KEY)", "INSERT INTO orders VALUES (1), (2)",
            "CREATE TABLE items (id INT PRIMARY KEY, o INT, FOREIGN KEY (o) REFERENCES orders (id) ON DELETE CASCADE)")
        let inserts = try scene.export("INSERT INTO orders VALUES (3)", "INSERT INTO items VALUES (3, 3)").orphans
        #expect(try scene.undo(inserts, isDryRun: true) == nil)
        #expect(try scene.undo(inserts) == nil)
        #expect(try scene.apply([inserts[1]]).map(\.result) == [.conflict])
        let deletes = try scene.export("DELETE FROM orders WHERE id = 1", "DELETE FROM orders WHERE id = 2").orphans
        #expect(try scene.undo(deletes)?.contains("cascaded") == true)
        try scene.run("INSERT INTO orders VALUES (1), (2)", "INSERT INTO items VALUES (1, 1)")
        #expect(try scene.results(deletes) == [.conflict, .applied])
        #expect(try scene.rows("SELECT * FROM items") == "1:1")
    }

    private func theRestIsListed(_ scene: Scene) throws {
        try scene.run(
            "CREATE TABLE aria (id INT) ENGINE=Aria", "CREATE TABLE packed (t TEXT COMPRESSED)",
            "CREATE TABLE versioned (id INT) WITH SYSTEM VERSIONING", "CREATE TABLE altered (id INT)")
        let orphans = try scene.export(
            "INSERT INTO aria VALUES (1)", "INSERT INTO packed VALUES ('a')", "INSERT INTO versioned VALUES (1)",
            "INSERT INTO altered VALUES (1)", "ALTER TABLE altered ADD more INT", "SET binlog_row_image = MINIMAL",
            "UPDATE users SET name = 'm' WHERE id = 1", "SET binlog_row_image = FULL"
        ).orphans
        let outcomes = try scene.apply(orphans)
        let words = ["Aria", "COMPRESSED", "VERSIONED", "other columns", "ALTER TABLE", "binlog_row_image"]
        #expect(outcomes.count == words.count)
        for (outcome, word) in zip(outcomes, words) {
            #expect(outcome.result == .unsupported && outcome.reason?.contains(word) == true, "\(outcome)")
        }
        #expect(try scene.undo([orphans[4]])?.contains("ALTER TABLE") == true)
    }

    private func theReplayScriptUsesTheLedger(_ scene: Scene) async throws {
        let (folder, orphans) = try scene.export("INSERT INTO audit VALUES ('R')")
        #expect(folder.summary.state == .unknown && folder.summary.obstacle == nil)
        try OrphanExport.describe(folder.binlogs(), in: folder.directory)
        try folder.seal(shared: GTIDState(), at: Date())
        #expect(folder.summary.state == .open && folder.summary.transactions == 1)
        #expect(try scene.undo(orphans) == nil)
        try await scene.server.sql("source \(folder.directory)/orphans.replay.sql")
        #expect(try scene.results(orphans) == [.alreadyApplied])
        #expect(try scene.rows("SELECT COUNT(*) FROM audit WHERE v = 'R'") == "1")

        // What the cluster has is no orphan.
        try folder.seal(shared: GTIDState([try #require(DecodedBinlogTransaction(orphans[0]).gtid)]), at: Date())
        #expect(folder.summary.transactions == 0)
        // Earlier releases exported a bridge's orphans as text only.
        for path in try folder.binlogs() + [folder.directory + "/export.json"] {
            try FileManager.default.removeItem(atPath: path)
        }
        let listed = try OrphanExportFolder.all(in: scene.server.directory + "/orphans").first {
            $0.name == folder.name
        }
        #expect(listed?.summary.obstacle?.contains("text only") == true)
    }
}
