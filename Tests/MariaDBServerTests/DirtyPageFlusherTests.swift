import LabSupport
import MariaDBClient
import Testing

@testable import MariaDBServer

@Suite struct DirtyPageFlusherTests {
    private static let setting = "SELECT ROUND(@@global.innodb_max_dirty_pages_pct)"
    /// Writing the pages takes many seconds then.
    private static let slowDisk = "SET GLOBAL innodb_io_capacity = 100, innodb_io_capacity_max = 100;"

    /// By a client program, which ends when the task is cancelled.
    private static func send(within limit: Duration, to server: MariaDBServer) async throws -> [[String]] {
        try await server.sql("DELIMITER //\n\(DirtyPageFlusher.statement(within: limit))//")
    }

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
            try await DirtyPageFlusher.write(
                SQLConfiguration(address: .unix(server.socket), user: "root", connectTimeout: .seconds(30)),
                within: .seconds(120))
            #expect(try await server.status("Innodb_buffer_pool_pages_flushed") > dirty / 2)
            #expect(try await server.value(Self.setting) == "77")
        }
    }

    @Test func theSettingIsPutBackAlthoughTheClientIsGone() async throws {
        try await MariaDBServer.withServer(id: 1) { server in
            try await server.sql(Self.slowDisk + Self.changes(rows: 120_000))
            let client = Task { try await Self.send(within: .seconds(120), to: server) }
            try await MariaDBServer.eventually("it has begun") { try await server.value(Self.setting) == "0" }
            client.cancel()
            await #expect(throws: (any Error).self) { try await client.value }
            try await server.sql("SET GLOBAL innodb_io_capacity_max = 10000, innodb_io_capacity = 10000")
            try await MariaDBServer.eventually("it is put back") { try await server.value(Self.setting) == "77" }
        }
    }

    /// The statement of an agent that has died may still run when the next agent prepares a copy.
    @Test func theSettingOfAnEarlierStatementIsNotTakenForTheUsualOne() async throws {
        try await MariaDBServer.withServer(id: 1) { server in
            try await server.sql(Self.slowDisk + Self.changes(rows: 120_000))
            try await server.sql("SET GLOBAL innodb_max_dirty_pages_pct = 0")
            let before = try await server.status("Com_compound_sql")
            async let written = Self.send(within: .seconds(3), to: server)
            try await MariaDBServer.eventually("it has begun") { try await server.status("Com_compound_sql") > before }
            try await server.sql("SET GLOBAL innodb_max_dirty_pages_pct = 77")
            _ = try await written
            #expect(try await server.value(Self.setting) == "77")
        }
    }
}
