import ClusterCore
import DataTransfer
import LabSupport
import MariaDBClient
import Synchronization
import Testing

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
