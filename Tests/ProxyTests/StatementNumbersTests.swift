import LabSupport
import MariaDBWire
import NIOCore
import Testing

@testable import Proxy

/// A client has the database's own numbers for its statements, until another database gives one of them again.
@Suite("Numbers of prepared statements", .serialized) struct StatementNumbersTests {
    @Test("A number that the next leader gives to another statement")
    func numbersMeetAfterAFailover() async throws {
        // Fresh ones: a server that serves a second client with the same thread goes on counting.
        try await withServers { server, other in
            try await ProxyFixture.with(leader: server) { fixture in
                let client = try NumberedClient(RawClient(port: fixture.port))
                try await client.connection.login()
                let first = try await client.prepare("SELECT 'first', @@server_id")
                let second = try await client.prepare("SELECT 'second', @@server_id")
                #expect((first, second) == (1, 2))
                #expect(try await client.execute(second).contains("second"))

                fixture.proxy.update(ProxyFixture.view(leader: other, epoch: 2))
                try await MariaDBServer.eventually("the session is at the next leader") {
                    try await client.connection.isAnswered("SELECT CONCAT('at ', @@server_id)", with: "at 14")
                }
                // There this one is the first, and so has the first one's number.
                let third = try await client.prepare("SELECT 'third', @@server_id")
                #expect(PreparedStatementsByID.ownIDs.contains(third), "\(third)")
                for _ in 0..<2 {
                    for (number, text) in [(first, "first"), (third, "third"), (second, "second")] {
                        #expect(try await client.execute(number).contains(text))
                    }
                }
                // The statement prepared last, by the number that stands for it, is not the one that the database prepared last.
                #expect(try await client.execute(0xFFFF_FFFF).contains("third"))
                client.close(first)
                #expect(try await client.execute(first).contains("Unknown prepared statement handler"))
                #expect(try await client.execute(third).contains("third"))
            }
        }
    }

    @Test("After a PREPARE that failed, no statement is the one prepared last")
    func failedPrepare() async throws {
        let server = try await SharedServer.server()
        try await ProxyFixture.makeAccounts(server)
        try await ProxyFixture.with(leader: server) { fixture in
            let client = try NumberedClient(RawClient(port: fixture.port))
            try await client.connection.login()
            _ = try await client.prepare("SELECT 'before', 1")
            await #expect(throws: LabError.self) { try await client.prepare("SELECT * FROM shop.nowhere") }
            #expect(try await client.execute(0xFFFF_FFFF).contains("Unknown prepared statement handler"))
        }
    }

    @Test("The next leader learns the types of parameters from a large execute, too")
    func typesOfALargeExecute() async throws {
        try await withServers { server, other in
            for each in [server, other] {
                try await each.sql(
                    "CREATE OR REPLACE TABLE shop.ty (a LONGBLOB, id INT); INSERT INTO shop.ty VALUES (NULL, 5)")
            }
            try await ProxyFixture.with(leader: server) { fixture in
                let client = try NumberedClient(RawClient(port: fixture.port))
                try await client.connection.login()
                let number = try await client.prepare("UPDATE shop.ty SET a = ? WHERE id = ?")
                // OK, and one row.
                #expect(try await client.executeUpdate(number, bytes: 10, id: 5, withTypes: true).prefix(2) == [0, 1])
                fixture.proxy.update(ProxyFixture.view(leader: other, epoch: 2))
                try await MariaDBServer.eventually("the session is at the next leader") {
                    try await client.connection.isAnswered("SELECT CONCAT('at ', @@server_id)", with: "at 14")
                }
                let large = try await client.executeUpdate(number, bytes: 2_000_000, id: 5, withTypes: false)
                #expect(large.prefix(2) == [0, 1])
                #expect(try await other.value("SELECT LENGTH(a) FROM shop.ty") == "2000000")
            }
        }
    }

    /// As MariaDB's Connector/C does it: an array's types are sent the first time only.
    @Test("The next leader learns the types of parameters from a bulk execute, too")
    func typesOfABulkExecute() async throws {
        try await withServers { server, other in
            for each in [server, other] { try await each.sql("CREATE OR REPLACE TABLE shop.bu (a TEXT, id BIGINT)") }
            try await ProxyFixture.with(leader: server) { fixture in
                let client = try NumberedClient(RawClient(port: fixture.port))
                try await client.connection.login(with: .bulkExecute)
                let number = try await client.prepare("INSERT INTO shop.bu VALUES (?, ?)")
                let first = try await client.executeBulk(number, [("a", 1), ("b", 2)], withTypes: true)
                #expect(first.prefix(2) == [0, 2])
                #expect(try await client.executeBulk(number, [("c", 3)], withTypes: false).prefix(2) == [0, 1])
                fixture.proxy.update(ProxyFixture.view(leader: other, epoch: 2))
                try await MariaDBServer.eventually("the session is at the next leader") {
                    try await client.connection.isAnswered("SELECT CONCAT('at ', @@server_id)", with: "at 14")
                }
                let rows: [(String, Int64)] = [("d", 1 << 40), ("e", 5)]
                #expect(try await client.executeBulk(number, rows, withTypes: false).prefix(2) == [0, 2])
                #expect(try await other.sql("SELECT a, id FROM shop.bu") == [["d", "\(1 << 40)"], ["e", "5"]])
            }
        }
    }

    @Test("A long parameter whose beginning was sent to the leader before is not executed without it")
    func longDataInAFailover() async throws {
        try await withServers { server, other in
            for each in [server, other] {
                try await each.sql("CREATE OR REPLACE TABLE shop.ld (a LONGBLOB, b LONGBLOB)")
            }
            try await ProxyFixture.with(leader: server) { fixture in
                let client = try NumberedClient(RawClient(port: fixture.port))
                try await client.connection.login()
                let number = try await client.prepare("INSERT INTO shop.ld VALUES (?, ?)")
                client.sendLong(number, parameter: 0, "old")
                client.sendLong(number, parameter: 1, "b")
                // What has no answer is done when the next command has one.
                #expect(try await client.connection.isAnswered("SELECT 'sent'", with: "sent"))
                fixture.proxy.update(ProxyFixture.view(leader: other, epoch: 2))
                try await MariaDBServer.eventually("the session is at the next leader") {
                    try await client.connection.isAnswered("SELECT CONCAT('at ', @@server_id)", with: "at 14")
                }
                client.sendLong(number, parameter: 0, "new")
                #expect(try await client.executeLong(number).first == 0xFF)
                #expect(try await other.value("SELECT COUNT(*) FROM shop.ld") == "0")

                client.sendLong(number, parameter: 0, "all")
                client.sendLong(number, parameter: 1, "b")
                #expect(try await client.executeLong(number).first == 0)
                #expect(try await other.sql("SELECT * FROM shop.ld") == [["all", "b"]])
            }
        }
    }

    private func withServers(_ body: @Sendable @escaping (MariaDBServer, MariaDBServer) async throws -> Void)
        async throws
    {
        try await MariaDBServer.withServer(id: 13, options: SharedServer.options) { one in
            try await MariaDBServer.withServer(id: 14, options: SharedServer.options) { other in
                for server in [one, other] { try await ProxyFixture.makeAccounts(server) }
                try await body(one, other)
            }
        }
    }
}

private struct NumberedClient {
    let connection: RawClient

    init(_ connection: RawClient) { self.connection = connection }

    /// - Returns: the number that the client is given.
    func prepare(_ text: String) async throws -> UInt32 {
        connection.packet([MySQLCommandCode.prepare] + Array(text.utf8), sequence: 0)
        let head = try await packet()
        guard head.first == 0, head.count >= 9 else { throw LabError("not prepared: \(head)") }
        // Two columns, without parameters, and the packet that ends them.
        for _ in 0..<3 { _ = try await packet() }
        return ByteBuffer(bytes: head[1..<5]).getInteger(at: 0, endianness: .little) ?? 0
    }

    /// - Returns: all of the answer as text, up to the packet that ends its rows or says what went wrong.
    func execute(_ number: UInt32) async throws -> String {
        var payload = ByteBuffer(bytes: [MySQLCommandCode.execute])
        payload.writeInteger(number, endianness: .little)
        payload.writeBytes([0, 1, 0, 0, 0])
        connection.packet(Array(buffer: payload), sequence: 0)
        var text = ""
        var ends = 0
        while ends < 2 {
            let packet = try await packet()
            text += String(decoding: packet, as: UTF8.self)
            if packet.first == 0xFF { break }
            if packet.first == 0xFE, packet.count < 9 { ends += 1 }
        }
        return text
    }

    /// Executes a statement whose parameters are a BLOB and a number; returns the first packet of the answer.
    func executeUpdate(_ number: UInt32, bytes: Int, id: Int64, withTypes: Bool) async throws -> [UInt8] {
        var payload = ByteBuffer(bytes: [MySQLCommandCode.execute])
        payload.writeInteger(number, endianness: .little)
        payload.writeBytes([0, 1, 0, 0, 0, 0])
        payload.writeBytes(withTypes ? [1, 0xFC, 0, 8, 0] : [0])
        payload.writeInteger(UInt8(0xFD))
        payload.writeBytes([UInt8(bytes & 0xFF), UInt8(bytes >> 8 & 0xFF), UInt8(bytes >> 16)])
        payload.writeRepeatingByte(65, count: bytes)
        payload.writeInteger(id, endianness: .little)
        connection.packet(Array(buffer: payload), sequence: 0)
        return try await packet()
    }

    /// Executes a statement whose parameters are a text and a number, once for each row; returns the first packet of the answer.
    func executeBulk(_ number: UInt32, _ rows: [(String, Int64)], withTypes: Bool) async throws -> [UInt8] {
        var payload = ByteBuffer(bytes: [MySQLCommandCode.bulkExecute])
        payload.writeInteger(number, endianness: .little)
        payload.writeInteger(UInt16(withTypes ? 0x80 : 0), endianness: .little)
        if withTypes { payload.writeBytes([0xFD, 0, 8, 0]) }
        for (text, id) in rows {
            // Each value follows an indicator: 0 for a value.
            payload.writeInteger(UInt8(0))
            payload.writeLengthEncodedString(text)
            payload.writeInteger(UInt8(0))
            payload.writeInteger(id, endianness: .little)
        }
        connection.packet(Array(buffer: payload), sequence: 0)
        return try await packet()
    }

    func sendLong(_ number: UInt32, parameter: UInt16, _ piece: String) {
        var payload = ByteBuffer(bytes: [MySQLCommandCode.sendLongData])
        payload.writeInteger(number, endianness: .little)
        payload.writeInteger(parameter, endianness: .little)
        payload.writeString(piece)
        connection.packet(Array(buffer: payload), sequence: 0)
    }

    /// Executes a statement of two parameters, both sent before as BLOBs; returns the first packet of the answer.
    func executeLong(_ number: UInt32) async throws -> [UInt8] {
        var payload = ByteBuffer(bytes: [MySQLCommandCode.execute])
        payload.writeInteger(number, endianness: .little)
        payload.writeBytes([0, 1, 0, 0, 0, 0, 1, 0xFC, 0, 0xFC, 0])
        connection.packet(Array(buffer: payload), sequence: 0)
        return try await packet()
    }

    func close(_ number: UInt32) {
        var payload = ByteBuffer(bytes: [MySQLCommandCode.closeStatement])
        payload.writeInteger(number, endianness: .little)
        connection.packet(Array(buffer: payload), sequence: 0)
    }

    private func packet() async throws -> [UInt8] {
        let header = try await connection.exactly(4)
        guard header.count == 4 else { throw LabError("nothing more comes") }
        return try await connection.exactly(Int(header[0]) | Int(header[1]) << 8 | Int(header[2]) << 16)
    }
}
