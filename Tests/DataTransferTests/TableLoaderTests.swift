import ClusterCore
import Dispatch
import LabSupport
import MariaDBClient
import Synchronization
import Testing

@testable import DataTransfer

@Suite struct TableLoaderTests {
    @Test func noRowsAreWrittenUntilTheOtherNodesHaveFinishedDDL() async throws {
        try await MariaDBServer.withServer(id: 1) { server in
            let login = server.login()
            let rowsAtEachWait = Mutex<[String?]>([])
            let countRows: @Sendable () throws -> Void = {
                let session = try SQLSession(login)
                defer { session.close() }
                let counts = try session.query(
                    "SELECT CONCAT((SELECT COUNT(*) FROM d.large), ' ', (SELECT COUNT(*) FROM d.next)) AS counts")
                rowsAtEachWait.withLock { $0.append(counts.dictionaries.first?["counts"]) }
            }
            try await withSession(login) { session throws(SQLError) in _ = try session.query("CREATE DATABASE d") }
            let loader = try TableLoader(login, waitForNodes: countRows)
            defer { loader.close() }
            try loader.create(["large", "next"].map(Self.table))

            // The index of a large table is dropped before its rows, and built after them.
            let text = String(repeating: "x", count: 1 << 20)
            try loader.write(Array("INSERT INTO `d`.`large` VALUES (1, 1, '\(text)')".utf8))
            try loader.write(Array("INSERT INTO `d`.`next` VALUES (1, 1, '')".utf8))
            try loader.finish()

            #expect(rowsAtEachWait.withLock { $0 } == ["0 0", "1 0"])
        }
    }

    @Test(arguments: [true, false])
    func ddlOnAParentAndItsChildNeverOverlaps(childFirst: Bool) async throws {
        try await MariaDBServer.withServer(id: 1) { server in
            let writer = try ParallelRowWriter(server.login())
            defer { writer.close() }
            let (parent, child) = (TableName(schema: "d", name: "parent"), TableName(schema: "d", name: "child"))
            let events = Mutex<[String]>([])
            let unrelatedHasRun = DispatchSemaphore(value: 0)
            func queue(_ table: TableName, _ body: @escaping @Sendable () -> Void) throws {
                try writer.runDDL(on: table, parents: table == child ? [parent] : [], excluding: .sameTable, body)
            }
            // The first statement lasts until the third has run, which leaves the second its chance.
            try queue(childFirst ? child : parent) {
                _ = unrelatedHasRun.wait(timeout: .now() + 60)
                events.withLock { $0.append("first") }
            }
            try queue(childFirst ? parent : child) { events.withLock { $0.append("second") } }
            try queue(TableName(schema: "d", name: "unrelated")) {
                events.withLock { $0.append("unrelated") }
                unrelatedHasRun.signal()
            }
            try writer.finish()
            #expect(events.withLock { $0 } == ["unrelated", "first", "second"])
        }
    }

    @Test func documentIDsMayArriveInAnyOrderAndAFailureNamesItsTable() async throws {
        try await MariaDBServer.withServer(id: 1) { server in
            try await server.sql("CREATE DATABASE d")
            let loader: TableLoader = try TableLoader(server.login())
            defer { loader.close() }
            let clauses: String = """
                (`id` int NOT NULL, `FTS_DOC_ID` bigint unsigned NOT NULL, `note` mediumtext, PRIMARY KEY (`id`), \
                KEY `k` (`note`(5)), FULLTEXT KEY `f` (`note`), FULLTEXT KEY `g` (`note`)) ENGINE=InnoDB
                """
            let tables: [String] = ["small", "large"]
            try loader.create(
                [Self.table("plain")]
                    + tables.map {
                        NonTableSchemaObject(
                            name: "table d.\($0)", statement: "CREATE TABLE `\($0)` \(clauses)", settings: ["USE d"])
                    })
            let shown: String = "SHOW CREATE TABLE small; SHOW CREATE TABLE large"
            let before: [[String]] = try await server.sql(shown, database: "d")
            for (table, text) in zip(tables, ["", String(repeating: "x ", count: 1 << 19)]) {
                try loader.write(Array("INSERT INTO `d`.`\(table)` VALUES (1, 900000, '\(text)'), (2, 5, 'wolf')".utf8))
            }
            try loader.finish()
            #expect(try await server.sql(shown, database: "d") == before)
            for table in tables {
                #expect(try await server.value("SELECT id FROM d.\(table) WHERE MATCH (note) AGAINST ('wolf')") == "2")
            }

            let failure: SQLError? = await error {
                try loader.write(Array("INSERT INTO `d`.`plain` VALUES (77, 1, ''), (77, 1, '')".utf8))
                try loader.finish()
            }
            #expect(failure?.errno == 1062 && failure?.description.contains("in the table d.plain") == true)
            #expect(failure?.description.contains("77") == false)
        }
    }

    private static func table(_ name: String) -> NonTableSchemaObject {
        NonTableSchemaObject(
            name: "table d.\(name)",
            statement: """
                CREATE TABLE `\(name)` (
                  `id` int NOT NULL, `k` int, `note` mediumtext, PRIMARY KEY (`id`), KEY `k` (`k`)
                ) ENGINE=InnoDB
                """, settings: ["USE d"])
    }
}
