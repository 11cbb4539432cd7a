import ClusterCore
import DataTransfer
import LabSupport
import MariaDBClient
import Testing

@Suite struct TableLookupTests {
    @Test(arguments: [0, 1]) func aTableIsFoundAsTheServerFindsIt(lowerCaseTableNames: Int) async throws {
        try await MariaDBServer.withServer(id: 1, options: ["--lower-case-table-names=\(lowerCaseTableNames)"]) {
            server in
            let found: [[TableName]] = try await withSession(server.login()) { session throws(SQLError) in
                try session.query("CREATE DATABASE `a.b`")
                try session.query("CREATE TABLE `a.b`.`\u{E9}` (id INT PRIMARY KEY)")
                return try ["a.b.\u{E9}", "`a.b`.\u{E9}", "a.b.e\u{301}", "A.B.\u{C9}"].map { text throws(SQLError) in
                    try TableChecksumQueries.find(only: text, session).tables.map(\.tableName)
                }
            }
            let table: [TableName] = [TableName(schema: "a.b", name: "\u{E9}")]
            #expect(found == [table, table, [], lowerCaseTableNames == 1 ? table : []])
        }
    }

    @Test func theCatalogOpensNoSystemViewAndKeepsSchemasOfSimilarNames() async throws {
        try await MariaDBServer.withServer(id: 1) { server in
            let (names, openedViews) = try await withSession(server.login()) { session throws(SQLError) in
                for schema in ["SYS", "MySQL"] {
                    try session.query("CREATE DATABASE \(identifier: schema)")
                    try session.query("CREATE TABLE \(identifier: schema).t (id INT PRIMARY KEY)")
                }
                let names = try TableCatalogEntry.all(session).map(\.description)
                return (names, try session.query("SHOW SESSION STATUS LIKE 'Opened_views'").rows.first?[1])
            }
            #expect(names == ["MySQL.t", "SYS.t"] && openedViews == "0")
        }
    }
}
