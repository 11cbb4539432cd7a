import APIModel
import ClusterCore
import Config
import Foundation
import LabSupport
import MariaDBClient
import Platform
import Testing

@testable import DataTransfer
@testable import Galera
@testable import Orphans

/// What lets several sessions read a site at once, and lets a later attempt keep the finished tables.
@Suite struct ParallelComparisonTests {
    private static func table(_ name: String) -> TableName { TableName(schema: "shop", name: name) }

    @Test(arguments: [
        ("k BIGINT UNSIGNED", "~seq", true), ("k DECIMAL(9,2)", "CAST(seq AS SIGNED) - 900", true),
        ("k DATETIME(3)", "'2020-01-01' + INTERVAL seq HOUR", true), ("k BINARY(16)", "UNHEX(MD5(seq))", true),
        ("k CHAR(32) CHARSET utf16", "MD5(seq)", true), ("k INT", "seq MOD 50", true),
        ("k VARCHAR(40) COLLATE utf8mb4_unicode_ci", "CONCAT(ELT(seq % 4 + 1, 'ä''', 'B', 'af', 'Z🐺'), seq)", false),
        ("k UUID", "MD5(seq)", false), ("k INT", "7", false), ("k YEAR", "IF(seq < 9, 0, 1950 + seq MOD 100)", false),
    ])
    func slicesHaveEachRowOnce(column: String, value: String, isEven: Bool) async throws {
        let schema: String = "slices_\(UInt(bitPattern: (column + value).hashValue))"
        let login: SQLConfiguration = try await SharedServer.schema(schema)
        let counts: [[Int]] = try await BlockingThread.run("test") {
            let session: SQLSession = try SQLSession(login)
            try session.query(SQL(unchecked: "CREATE TABLE t (\(column), n INT, PRIMARY KEY (k, n))"))
            try session.query(SQL(unchecked: "INSERT IGNORE INTO t SELECT \(value), seq FROM seq_1_to_9000"))
            let queries: TableChecksumQueries = try TableChecksumQueries.find(only: schema + ".t", session).tables[0]
            let verified: [Int] = try queries.slices(ofBytes: 128 << 20, session).map {
                Int(try session.query(queries.sum(of: $0)).rows[0][1] ?? "") ?? 0
            }
            for setting in TableRowDumper.settings { try session.query(setting) }
            let table: ResyncTable = try ResyncTable(queries.tableName, session)
            let resynchronised: [Int] = try ResyncTableSlice.all(of: table, bytes: 128 << 20, session).map { slice in
                var rows: Int = 0
                try table.forEachRange(in: slice.keys, session) { range, _ in
                    try table.forEachRow(in: ResyncBuckets(range: range), withValues: false, session) { _ in rows += 1 }
                }
                return rows
            }
            return [verified, resynchronised]
        }
        for slices in counts {
            #expect(slices.reduce(0, +) == 9_000, "\(slices)")
            #expect(!isEven || slices.max() ?? 0 < 9_000 / 4, "\(slices)")
        }
    }

    @Test(arguments: [
        ("BEGIN", "a b child grandchild maß"), ("GRANT SELECT ON *.* TO anna", "a b child grandchild"),
        ("TRUNCATE `shop`.`A`", "b child grandchild"), ("RENAME TABLE a TO x, b TO a, x TO b", "child grandchild"),
        ("DROP TABLE parent", "a b"), ("CREATE TABLE x SELECT f()", ""), ("INSERT INTO x VALUES (1)", ""),
        ("XA COMMIT 'x'", ""), ("/*!50000 DELETE FROM x */", ""),
    ])
    func onlyTablesThatAStatementCannotHaveChangedAreKept(statement: String, kept: String) {
        let cascades: [CascadingForeignKey] = [("child", "grandchild"), ("parent", "child")].map {
            CascadingForeignKey(
                parent: Self.table($0), child: Self.table($1), parentColumns: [], childColumns: [], onUpdate: false,
                onDelete: true)
        }
        var changes: LoggedTableChanges = LoggedTableChanges()
        changes.add(statement: statement)
        let tables: [TableName] = ["a", "b", "child", "grandchild", "maß"].map(Self.table)
        #expect(
            changes.unchanged(among: tables, cascades: cascades).map(\.name).sorted().joined(separator: " ") == kept)
    }

    @Test(arguments: [(-1, 1), (7, 1), (21, 1), (24, 3), (140, 4)])
    func furtherSessionsLeaveConnectionsForApplications(free: Int, sessions: Int) {
        #expect(ReadingSessions.count(wanted: 4, freeConnections: free) == sessions)
    }

    @Test func equalTablesAreKeptOnlyWhileTheFencedSiteIsUnchanged() async throws {
        let schema: String = """
            CREATE DATABASE shop; USE shop;
            CREATE TABLE big (id INT PRIMARY KEY, v BLOB) SELECT seq AS id, REPEAT(MD5(seq), 30) AS v FROM seq_1_to_20000;
            CREATE TABLE a (id INT PRIMARY KEY); CREATE TABLE b LIKE a; CREATE TABLE c LIKE a; ANALYZE TABLE big
            """
        try await ResyncPair.with(schema) { pair in
            let all: Set<TableName> = Set(["a", "b", "c", "big"].map(Self.table))
            func record(job: String = "1") async throws -> EqualTablesRecord {
                try await BlockingThread.run("test") {
                    let version: FencedSiteVersion = try FencedSiteVersion([pair.site.login()])
                    return EqualTablesRecord(in: pair.site.directory, job: job, before: version, site: version)
                }
            }
            try await pair.primary.sql(
                "UPDATE shop.big SET v = '' WHERE id MOD 2000 = 0; INSERT INTO shop.c VALUES (1)")
            let first: EqualTablesRecord = try await record()
            #expect(try await pair.resync(writes: false, record: first).progress.counts.writtenRows == 11)
            try first.save()

            // The definition of a kept table is compared again, because DDL on one node is not in the log.
            try await pair.primary.sql("ALTER TABLE shop.b ADD n INT")
            let second: SiteResync.Progress = try await pair.resync(writes: false, record: record(), unchanged: all)
                .progress
            #expect(second.keptTables == 2 && second.counts.copiedTables == 1 && second.counts.writtenRows == 11)
            #expect(second.comparedBytes > second.totalBytes * 9 / 10 && second.totalBytes > 16 << 20)

            #expect(try await record().origin != nil)
            #expect(try await record(job: "2").origin == nil)
            try await pair.site.sql("SET sql_log_bin = 0; INSERT INTO shop.a VALUES (1)")
            let last: SiteResync.Progress = try await pair.resync(record: record(), unchanged: all).progress
            #expect(last.keptTables == 0 && last.counts.removedRows == 11)
            let checksums: String = "CHECKSUM TABLE shop.a, shop.b, shop.c, shop.big"
            #expect(try await pair.site.sql(checksums) == pair.primary.sql(checksums))
        }
    }

    @Test func aTableThatIsDamagedInItsMiddleFailsOneAttemptAndIsThenCopiedWhole() async throws {
        let schema: String = """
            CREATE DATABASE shop; USE shop;
            CREATE TABLE big (id INT PRIMARY KEY, v BLOB) SELECT seq AS id, REPEAT(MD5(seq), 30) AS v FROM seq_1_to_6000;
            ANALYZE TABLE big
            """
        try await ResyncPair.with(schema) { pair in
            await pair.site.stop()
            let file: FileHandle = try FileHandle(
                forUpdating: URL(fileURLWithPath: pair.site.dataDirectory + "/shop/big.ibd"))
            try file.seek(toOffset: 200 * 16_384 + 1_000)
            try file.write(contentsOf: Data(repeating: 7, count: 100))
            try file.close()
            try await pair.site.launch(options: ResyncPair.binlogOptions + ["--innodb-buffer-pool-load-at-startup=0"])

            let failure = await #expect(throws: DataTransferError.self) { try await pair.resync() }
            #expect("\(failure as Any)".contains("cannot read shop.big at this site, so it will be copied whole"))
            let second: ResyncPair.Outcome = try await pair.resync()
            #expect(second.progress.counts.copiedTables == 1)
            #expect(second.leftOut.contains { $0.contains("the old rows of shop.big are unreadable") })
            let checksum: String = "CHECKSUM TABLE shop.big"
            #expect(try await pair.site.sql(checksum) == pair.primary.sql(checksum))
        }
    }

    @Test func aDrillsSnapshotKeepsItsFinishedTablesUnlessTheNodeHasChanged() async throws {
        try await MariaDBServer.withServer(id: 1, options: ResyncPair.binlogOptions) { server in
            try await server.sql(
                """
                CREATE DATABASE shop; USE shop; CREATE TABLE keyless SELECT 1 AS n;
                CREATE TABLE big (id INT PRIMARY KEY, v BLOB) SELECT seq AS id, REPEAT('x', 999) AS v FROM seq_1_to_20000;
                ANALYZE TABLE big
                """)
            try await BlockingThread.run("test") {
                let (path, keys): (String, KeyRing) = (server.directory + "/drill.snapshot", KeyRing(Configuration()))
                func save() throws -> UInt64 {
                    let version: FencedSiteVersion = try FencedSiteVersion([server.login()])
                    let writer: DrillSnapshotWriter = try DrillSnapshotWriter(
                        SiteCopyReader(server.login(), sessions: 3), at: version, to: path, keys: keys)
                    try writer.run()
                    return writer.totalBytes
                }
                func firstValues(at path: String) throws -> [String: [Int]] {
                    let snapshot: DrillSnapshot = try DrillSnapshot(at: path, keys: keys)
                    var values: [String: [Int]] = [:]
                    for table in snapshot.tables {
                        try snapshot.read(table, select: { Array($1.indices) }) { rows in
                            values[table.name.name, default: []] += rows.compactMap {
                                Int(String(decoding: $0.values[0] ?? [], as: UTF8.self))
                            }
                        }
                    }
                    return values
                }
                #expect(try save() > 16 << 20)
                try FileManager.default.removeItem(atPath: path + "/index")
                #expect(throws: DataTransferError.self) { try DrillSnapshot(at: path, keys: keys) }
                #expect(try save() < 1 << 20)
                #expect(try firstValues(at: path) == ["keyless": [1], "big": Array(1...20_000)])
                try SQLSession(server.login()).query("DELETE FROM shop.big WHERE id > 2")
                _ = try save()
                #expect(try firstValues(at: path) == ["keyless": [1], "big": [1, 2]])

                // An earlier release has written one file, with the index as its last record.
                let file: RowFile = try RowFile(creating: path + ".old", key: nil)
                let frames: [ResyncFrame] = [
                    .checksums(ResyncKeyRange(), [1]), .rows([ResyncRow(digest: 1, values: [[55], [48]])]), .end,
                ]
                for frame in frames { try file.append(frame.encoded()[...]) }
                let catalog: Data = try JSONEncoder().encode(DrillSnapshot(at: path, keys: keys).catalog)
                let tables: String =
                    #"[{"name":{"schema":"shop","name":"t"},"records":[\#(RowFile.start),\#(file.end)]}]"#
                try file.finish(with: Array(#"{"tables":\#(tables),"catalog":"#.utf8) + catalog + [125])
                #expect(try firstValues(at: path + ".old") == ["t": [7]])
            }
        }
    }
}
