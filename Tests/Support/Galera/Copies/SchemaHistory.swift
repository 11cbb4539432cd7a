import ClusterCore
import Foundation

/// The statements of an application in one schema, before and after a copy is taken. Some of them fail.
public struct SchemaHistory: Sendable {
    public let schema: String
    public var before: [String]
    public var after: [String]

    /// One of each situation in which a copy has differed from its source, or a restore has failed.
    public static let knownHazards: SchemaHistory = SchemaHistory(
        schema: "hazards",
        before: [
            "CREATE TABLE visits (n INT, page CHAR(200), KEY (page, n))",
            "INSERT INTO visits SELECT seq, SHA2(seq, 512) FROM seq_1_to_30000",
            "CREATE TABLE offers (id INT PRIMARY KEY, ends TIMESTAMP NOT NULL DEFAULT '2030-01-01 00:00:00')",
            "CREATE TABLE sales (id INT PRIMARY KEY, at TIMESTAMP NULL, day DATE AS (DATE(at)) STORED)",
            "INSERT INTO sales (id, at) SELECT seq, '2026-03-01' + INTERVAL seq HOUR FROM seq_1_to_24",
            "SET STATEMENT time_zone = \(foreignZone) FOR INSERT INTO sales (id, at) VALUES (30, '2026-03-05 01:00')",
            "CREATE TABLE orders (id INT PRIMARY KEY, paid TIMESTAMP NULL)",
            "INSERT INTO orders VALUES (1, '2026-01-10 12:00'), (2, '2026-07-10 12:00'), (3, NULL)",
            "CREATE TABLE items (id INT PRIMARY KEY, order_id INT, place INT, FOREIGN KEY (order_id) REFERENCES orders (id) ON DELETE CASCADE)",
            "INSERT INTO items VALUES (1, 1, 1), (2, 3, 1)",
            "SET STATEMENT innodb_strict_mode = 0 FOR CREATE TABLE contacts (id INT PRIMARY KEY"
                + (1...50).map { ", c\($0) VARCHAR(50)" }.joined() + ") CHARSET utf8mb4",
            "CREATE TABLE people (id INT PRIMARY KEY, fax INT)", "CREATE VIEW report AS SELECT * FROM people",
            "ALTER TABLE people DROP fax",
            "SET STATEMENT timestamp = 1000000 FOR CREATE EVENT end_sale ON SCHEDULE AT '2020-01-01' DISABLE DO DO 1",
        ],
        after: [
            "ALTER TABLE visits ADD id INT AUTO_INCREMENT PRIMARY KEY",
            "DELETE FROM visits WHERE n BETWEEN 10001 AND 10100",
            "ALTER TABLE items ADD INDEX order_id (order_id, place)", "DELETE FROM orders WHERE id = 3",
            "ALTER TABLE orders MODIFY paid DATETIME", "ALTER VIEW report AS SELECT id FROM people",
            "ALTER EVENT end_sale COMMENT 'over'", "RENAME TABLE items TO lines_",
            "INSERT INTO lines_ VALUES (3, 2, 2)",
        ])

    /// Splits a history at a random point.
    public init(schema: String, _ statements: [String], using random: inout SplitMix64) {
        let cut: Int = Int.random(in: statements.count / 3...statements.count, using: &random)
        self.init(schema: schema, before: Array(statements[..<cut]), after: Array(statements[cut...]))
    }

    init(schema: String, before: [String], after: [String]) {
        (self.schema, self.before, self.after) = (schema, before, after)
    }

    /// The beginning of a file of MariaDB's test suite, as far as it defines and changes tables; nil if too little remains.
    public init?(mariaDBTest path: String, using random: inout SplitMix64) {
        guard let data = FileManager.default.contents(atPath: path), let text = String(data: data, encoding: .utf8)
        else { return nil }
        let lines: [Substring] = text.split(separator: "\n").filter { !$0.hasPrefix("--") && !$0.hasPrefix("#") }
        let all: [String] = lines.joined(separator: "\n").components(separatedBy: ";\n").prefix(1_500)
            .map { $0.trimmingCharacters(in: .whitespacesAndNewlines) }.filter { statement in
                let lower: String = statement.lowercased()
                return Self.verbs.contains(where: lower.hasPrefix) && !Self.unfit.contains(where: lower.contains)
            }
        guard all.count >= 10 else { return nil }
        let start: Int = Int.random(in: 0...max(0, all.count - Self.statementsMax), using: &random)
        let name: String =
            "t_" + URL(fileURLWithPath: path).deletingPathExtension().lastPathComponent.replacing("-", with: "_")
        // A test ends by dropping its tables, and Galera replicates only InnoDB.
        let window: [String] = all[start...].drop { !$0.lowercased().hasPrefix("create") }.prefix(Self.statementsMax)
            .map {
                $0.replacing(/(?i)engine\s*=?\s*(myisam|aria|maria|memory|heap)/, with: "ENGINE=InnoDB")
            }
        self.init(schema: name, window, using: &random)
        after.removeAll { $0.lowercased().hasPrefix("drop") }
    }

    /// Histories from random files of MariaDB's main test suite.
    static func fromMariaDBTests(count: Int, seed: UInt64) throws -> [SchemaHistory] {
        var random: SplitMix64 = SplitMix64(seed: seed)
        guard let root = Self.mariaDBTests.first(where: { FileManager.default.fileExists(atPath: $0 + "/main") }) else {
            throw LabError("MariaDB's test files are missing; install mariadb-test-data")
        }
        let files: [String] = try FileManager.default.contentsOfDirectory(atPath: root + "/main").filter {
            $0.hasSuffix(".test")
        }
        var found: [SchemaHistory] = []
        for file in files.sorted().shuffled(using: &random) where found.count < count {
            if let history = SchemaHistory(mariaDBTest: "\(root)/main/\(file)", using: &random) {
                found.append(history)
            }
        }
        return found
    }

    private static let mariaDBTests: [String] = ["/usr/share/mysql/mysql-test", "/usr/share/mariadb/mariadb-test"]

    /// From 11.2 on, even the nodes of one cluster get different generated values from a session in another zone. So does a
    /// standby site of such a release.
    fileprivate static let foreignZone: String =
        Lab.programs(of: "b1") == nil ? "IF(0 /*M!110200 + 1 */, 'SYSTEM', '+11:00')" : "'SYSTEM'"

    private static let statementsMax: Int = 60
    private static let verbs: [String] = [
        "create", "alter", "insert", "update", "delete", "replace", "rename", "truncate", "drop",
    ]
    /// Variables of the test program, things outside the schema, and what no replica would reproduce either.
    private static let unfit: [String] = [
        "$", "@", ";", "test.", "mysql", "database", "schema", " user", " role", "server", "temporary", "delayed",
        "directory",
        "merge", "mrg_", "csv", "blackhole", "archive", "federated", "rand(", "uuid", "sysdate", "sleep(", "soname",
        "event",
        "seq_", "versioning", "alter function", "alter procedure",
    ]
}

/// Makes random schemas and migrations. It does not track what exists, so many statements fail, as in real life.
public struct SchemaHistoryGenerator {
    private var random: SplitMix64
    private var rows: Int = 0

    private static let tables: [String] = ["t1", "t2", "t3", "t4", "`odd ``name`"]
    private static let columns: [String] = ["a", "b", "s", "ts"]

    public init(seed: UInt64) { random = SplitMix64(seed: seed) }

    public mutating func history(of schema: String) -> SchemaHistory {
        var statements: [String] = ["CREATE SEQUENCE numbers NOCACHE MAXVALUE 1000000"]
        for table in Self.tables { statements += attemptsToCreate(table) }
        // Foreign keys and generated columns of such a table are among a copy's documented limits.
        statements += [creation(of: "versioned", isVersioned: true), insertion(into: "versioned")]
        for _ in 0..<60 {
            statements += chance(10) ? attemptsToCreate(pick(Self.tables)) : [chance(3) ? change() : migration()]
        }
        return SchemaHistory(schema: schema, statements, using: &random)
    }

    private mutating func pick(_ options: [String]) -> String {
        options[Int.random(in: options.indices, using: &random)]
    }
    private mutating func chance(_ oneIn: Int) -> Bool { Int.random(in: 0..<oneIn, using: &random) == 0 }

    /// About half of the definitions are invalid.
    private mutating func attemptsToCreate(_ table: String) -> [String] {
        (0..<3).map { _ in creation(of: table) } + [insertion(into: table)]
    }

    private mutating func creation(of table: String, isVersioned: Bool = false) -> String {
        var clauses: [String] = [
            pick([
                "id INT PRIMARY KEY", "id INT PRIMARY KEY", "id INT", "id INT NOT NULL UNIQUE",
                "id INT AUTO_INCREMENT KEY",
            ]),
            "a INT", pick(["b INT", "b FLOAT", "b DECIMAL(12,3)", "b BIGINT DEFAULT NEXTVAL(numbers)"]),
            "s "
                + pick([
                    "VARCHAR(150)", "CHAR(150) CHARSET latin1", "VARBINARY(150)",
                    "VARCHAR(150) DEFAULT 'a,(b' COMMENT ')'",
                ]),
            "ts " + pick(["TIMESTAMP NULL", "TIMESTAMP(3) NULL DEFAULT '2031-06-01 03:00:00'", "DATETIME"]),
        ]
        if chance(2), !isVersioned {
            clauses.append(
                pick(["g DATE AS (DATE(ts)) STORED", "g INT AS (a + 1) VIRTUAL", "g INT AS (HOUR(ts)) STORED"]))
        }
        while !chance(3) { clauses.append(!isVersioned && chance(3) ? foreignKey() : index()) }
        let options: String = pick([
            "", "", "", "ROW_FORMAT=COMPACT", "PARTITION BY HASH (id) PARTITIONS 3",
        ])
        return
            "CREATE TABLE \(table) (\(clauses.joined(separator: ", "))) \(isVersioned ? "WITH SYSTEM VERSIONING" : options)"
    }

    private mutating func index() -> String {
        let column: String = pick(Self.columns)
        return pick([
            "KEY (\(column))", "KEY \(column) (\(column), id)", "KEY (a DESC)", "UNIQUE (s)", "UNIQUE (s(40), id)",
            "KEY (g)",
            "KEY by_\(column) (\(column)) COMMENT 'x'", "FULLTEXT (s)",
        ])
    }

    private mutating func foreignKey() -> String {
        let name: String = pick(["", "", "CONSTRAINT fk_\(Int.random(in: 1...9, using: &random))"])
        return "\(name) FOREIGN KEY \(pick(["", "", "own"])) (a) REFERENCES \(pick(["t1", "t1", "t2"])) (id) "
            + pick(["", "ON DELETE CASCADE", "ON DELETE SET NULL"])
    }

    /// A large insertion exceeds one statement of a copy.
    private mutating func insertion(into table: String) -> String {
        let count: Int = chance(4) ? 9_000 : 20
        defer { rows += count }
        let range: String = chance(2) ? "1_to_\(count)" : "\(rows + count)_to_\(rows + 1)"
        return
            "SET STATEMENT time_zone = \(pick(["SYSTEM", "SYSTEM", SchemaHistory.foreignZone])) FOR INSERT IGNORE INTO \(table) (id, a, s, ts) "
            + "SELECT seq, IF(seq % 4, NULL, seq % 20 + 1), SHA2(seq, 512), '2026-10-24' + INTERVAL seq * 37 MINUTE FROM seq_\(range)"
    }

    private mutating func change() -> String {
        let table: String = pick(Self.tables + ["versioned"])
        let rest: Int = Int.random(in: 0..<20, using: &random)
        return chance(2)
            ? insertion(into: table)
            : pick([
                "DELETE FROM \(table) WHERE id % 20 = \(rest) AND id < 500",
                "UPDATE \(table) SET b = id / 7 WHERE id < \(rest)",
                "UPDATE \(table) SET ts = ts + INTERVAL 5 HOUR WHERE id < \(rest)",
            ])
    }

    private mutating func migration() -> String {
        let (table, other, column): (String, String, String) = (
            pick(Self.tables), pick(Self.tables), pick(Self.columns)
        )
        let alterations: [String] = [
            "ADD n INT AUTO_INCREMENT UNIQUE", "ADD \(index())", "ADD \(index())", "ADD \(foreignKey())",
            "DROP INDEX \(column)",
            "DROP FOREIGN KEY \(other == "t1" ? "fk_1" : "t3_ibfk_1")", "DROP PRIMARY KEY", "ADD extra INT DEFAULT 7",
            "DROP extra",
            "MODIFY ts DATETIME", "FORCE", "RENAME INDEX a TO renamed",
            // Without COLLATE, the nodes of one 11.8 cluster get different collations.
            "CONVERT TO CHARSET utf8mb4 COLLATE utf8mb4_general_ci",
        ]
        if chance(2) { return "ALTER TABLE \(table) \(pick(alterations))" }
        return pick([
            "RENAME TABLE \(table) TO spare, \(other) TO \(table), spare TO \(other)", "DROP TABLE \(table)",
            creation(of: table),
            creation(of: other), "CREATE TABLE \(table) LIKE \(other)", "TRUNCATE \(table)",
            "CREATE OR REPLACE VIEW v_\(column) AS SELECT \(column) FROM \(table)", "DROP VIEW v_\(column)",
            "CREATE TRIGGER on_\(column) BEFORE UPDATE ON \(table) FOR EACH ROW SET NEW.b = OLD.id",
            "DROP TRIGGER on_\(column)",
            "CREATE FUNCTION f_\(column)() RETURNS INT RETURN 1", "DROP FUNCTION f_\(column)",
            "CREATE EVENT e_\(column) ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DO 1", "DROP EVENT e_\(column)",
            "CREATE USER u_\(column)", "GRANT SELECT ON \(table) TO u_\(column)",
            "REVOKE SELECT ON \(table) FROM u_\(column)",
        ])
    }
}
