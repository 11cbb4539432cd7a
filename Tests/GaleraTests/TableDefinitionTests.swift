import ClusterCore
import Foundation
import LabSupport
import MariaDBClient
import MariaDBWire
import Testing

@testable import DataTransfer
@testable import Galera

/// Copies, comparisons, repairs and resynchronisations agree on a table's columns and keys.
@Suite struct TableDefinitionTests {
    /// Runs `body` after `statements`, with the name of the table `t` in a new schema.
    private func with(
        _ schema: String, _ statements: [SQL], _ body: (TableName, SQLSession) throws -> Void
    ) async throws {
        let login: SQLConfiguration = try await SharedServer.schema(schema)
        let session: SQLSession = try SQLSession(login)
        defer { session.close() }
        for statement in statements { try session.query(statement) }
        try body(TableName(schema: schema, name: "t"), session)
    }

    private static func queries(_ table: TableName, _ session: SQLSession) throws -> TableChecksumQueries {
        try #require(TableChecksumQueries.find(only: table.description, session).tables.first)
    }

    @Test func columnsAndIndexesAreReadAsDeclared() async throws {
        let table: SQL = """
            CREATE TABLE t (z INT NOT NULL, a INT NOT NULL, n VARCHAR(9), s INT AS (z + 1) STORED, \
            v INT AS (z + 2) INVISIBLE, i INT INVISIBLE, KEY plain (i), UNIQUE maybe (n(3)), UNIQUE za (z, a)) \
            WITH SYSTEM VERSIONING
            """
        try await with("model_declared", [table]) { name, session in
            let table: TableDefinition = try #require(try TableDefinition.read(name, session))
            #expect(
                table.columnsWithPeriod.map(\.origin) == [
                    .base, .base, .base, .stored, .virtual, .base, .period, .period,
                ])
            #expect(table.indexes.map(\.columns) == [[0, 1], [2], [5]] && table.primaryKey == nil)
            #expect(table.indexes.map(\.hasPrefix) == [false, true, false])
            #expect(table.keys(of: [.unsigned(1), .unsigned(1), .null, .null, .null, .null]) == [[0, 1]])
            #expect(try TableDefinition.read(TableName(schema: name.schema, name: "missing"), session) == nil)
        }
    }

    /// With bounds of six digits, each range ended where the one before had, so the comparison never finished.
    @Test(arguments: ["0.1", "0.7"]) func theRangesOfAFloatKeyCoverEachRowOnce(value: String) async throws {
        let statements: [SQL] = [
            "CREATE TABLE t (k FLOAT, id INT, PRIMARY KEY (k, id))",
            "INSERT INTO t SELECT \(setting: value), seq FROM seq_1_to_10",
        ]
        try await with("model_float_\(value.suffix(1))", statements) { name, session in
            let table: TableChecksumQueries = try Self.queries(name, session)
            var rest: TableChecksumQueries.Range = TableChecksumQueries.Range()
            for expected in ["4", "4", "2"] {
                let range: TableChecksumQueries.Range = try table.prefix(4, of: rest, session)
                #expect(try session.query(table.sum(of: range)).rows[0][1] == expected)
                rest.after = range.through
            }
            #expect(rest.after == nil)
        }
    }

    @Test func aTableWithAGeometryKeyIsComparedAsAWhole() async throws {
        try await with("model_point", ["CREATE TABLE t (k POINT PRIMARY KEY)"]) { name, session in
            let table: TableChecksumQueries = try Self.queries(name, session)
            #expect(!table.hasKey)
        }
    }

    /// Each server has its own transaction ids.
    @Test func aCopyOfATableWithHistoryByTransactionHasTheSameChecksum() async throws {
        let statements: [SQL] = [
            """
            CREATE TABLE t (id INT PRIMARY KEY, v INT, s BIGINT UNSIGNED GENERATED ALWAYS AS ROW START, \
            e BIGINT UNSIGNED GENERATED ALWAYS AS ROW END, PERIOD FOR SYSTEM_TIME (s, e)) WITH SYSTEM VERSIONING
            """, "CREATE TABLE copy LIKE t", "INSERT INTO t (id, v) VALUES (1, 1)",
        ]
        try await with("model_history", statements) { name, session in
            let copy: TableName = TableName(schema: name.schema, name: "copy")
            let entry: TableCatalogEntry = try #require(
                TableCatalogEntry.all(in: name.schema, session).first { $0.tableName == name })
            var inserts: [[UInt8]] = []
            try TableRowDumper.read(entry, session, into: copy) { inserts.append($0) }
            for insert in inserts { try session.query(unchecked: insert) }
            func checksum(_ table: TableName) throws -> [[String?]] {
                try session.query(Self.queries(table, session).sum(of: TableChecksumQueries.Range())).rows
            }
            #expect(try checksum(copy) == checksum(name))
            try session.query("UPDATE copy SET v = 2")
            #expect(try checksum(copy) != checksum(name))
        }
    }

    /// InnoDB makes a B-tree of an index that is not unique, whatever its definition says.
    @Test func onlyAUniqueHashIndexKeepsGeneratedValuesFromBeingCopied() async throws {
        let columns: SQL = "id INT PRIMARY KEY, at TIMESTAMP NULL, day DATE AS (DATE(at)) STORED, a INT"
        let statements: [SQL] = [
            "CREATE TABLE t (\(columns), KEY (a) USING HASH)", "CREATE TABLE u (\(columns), UNIQUE (a) USING HASH)",
        ]
        try await with("model_hash", statements) { name, session in
            let limits: [String] = try ["t", "u"].flatMap {
                try SiteCopyLimits.of(TableName(schema: name.schema, name: $0), session)
            }
            #expect(
                limits.filter { $0.contains("in UTC") } == [
                    "the time zone of the stored generated columns of model_hash.u; they are computed again, in UTC"
                ])
        }
    }

    /// The agent of an earlier release compares these with its own, and a drill's snapshot stores them.
    @Test func theSignatureOfATableDoesNotChange() async throws {
        let statements: [SQL] = [
            """
            CREATE TABLE t (id INT PRIMARY KEY, f FLOAT, e ENUM('a') CHARSET latin1, c CHAR(2) CHARSET latin1, b BLOB, \
            s INT AS (id + 1) STORED) WITH SYSTEM VERSIONING
            """, "SET time_zone = '+00:00', timestamp = 1700000000",
            "INSERT INTO t (id, f, e, c, b) VALUES (1, 0.5, 'a', 'x', NULL)",
        ]
        try await with("model_signature", statements) { name, session in
            let table: ResyncTable = try ResyncTable(name, session)
            #expect(
                table.layout == [
                    "`id` int(11)  true", "`f` float  true", "`e` enum('a') latin1 true", "`c` char(2) latin1 true",
                    "`b` blob  true", "`s` int(11)  false", "`row_start` timestamp(6)  true",
                    "`row_end` timestamp(6)  true",
                ])
            let text: SQL = "CONCAT(',1,0.5,1,1,x,-,2023-11-14 22:13:20.000000,', row_end)"
            let digest: String? = try session.query("SELECT CONV(LEFT(SHA1(\(text)), 15), 16, 10) FROM t").scalar
            #expect(try table.checksums(of: ResyncKeyRange(), count: 1, session).map { "\($0)" } == [digest])
        }
    }
}
