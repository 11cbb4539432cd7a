import LabSupport
import MariaDBClient
import Testing

@testable import Keeper

@Suite struct DirtyPagesTests {
    private static let setting = "SELECT ROUND(@@global.innodb_max_dirty_pages_pct)"

    private static func changes(rows: Int) -> String {
        """
        CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v CHAR(250));
        SET GLOBAL innodb_max_dirty_pages_pct = 77; INSERT INTO shop.t SELECT seq, seq FROM seq_1_to_\(rows)
        """
    }

    @Test func theyAreWrittenAndTheSettingIsPutBack() async throws {
        try await MariaDBServer.withServer(id: 1) { server in
            try await server.sql(Self.changes(rows: 20_000) + "; SET GLOBAL sql_mode = 'ORACLE'")
            let dirty = try await server.status("Innodb_buffer_pool_pages_dirty")
            try await DirtyPages.write(
                SQLConfiguration(address: .unix(server.socket), user: "root", connectTimeout: .seconds(30)),
                within: .seconds(120))
            #expect(try await server.status("Innodb_buffer_pool_pages_flushed") > dirty / 2)
            #expect(try await server.value(Self.setting) == "77")
        }
    }

    @Test func theSettingIsPutBackAlthoughTheClientIsGone() async throws {
        try await MariaDBServer.withServer(id: 1) { server in
            // So slowly that it takes many seconds.
            try await server.sql(
                "SET GLOBAL innodb_io_capacity = 100, innodb_io_capacity_max = 100;" + Self.changes(rows: 120_000))
            let client = Task { try await server.sql("DELIMITER //\n\(DirtyPages.statement(within: .seconds(120)))//") }
            try await MariaDBServer.eventually("it has begun") { try await server.value(Self.setting) == "0" }
            client.cancel()
            await #expect(throws: (any Error).self) { try await client.value }
            try await server.sql("SET GLOBAL innodb_io_capacity_max = 10000, innodb_io_capacity = 10000")
            try await MariaDBServer.eventually("it is put back") { try await server.value(Self.setting) == "77" }
        }
    }
}
