import ClusterCore
import Foundation
import LabSupport
import Logging
import MariaDBClient
import MariaDBWire
import NIOCore
import NIOPosix
import Probes
import ReplicatedLog
import Testing

@testable import MariaDBServer

/// A follower that was told to skip transactions has a gap in its binary log.
@Suite struct SkippedTransactionsTests {
    private static func gtid(_ sequence: UInt64) -> GTID { GTID(domain: 0, server: 1, sequence: sequence) }

    private static func withFolder(_ body: (String) throws -> Void) throws {
        let folder = NSTemporaryDirectory() + "wolfscale-skipped-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { do { try FileManager.default.removeItem(atPath: folder) } catch { Issue.record(error) } }
        try body(folder)
    }

    @Test func theFirstTransactionInTheGapIsNamed() throws {
        try Self.withFolder { folder in
            let (log, _) = try Log.open(
                directory: folder, options: Log.Options(), committed: .zero, logger: Logger(label: "skipped")
            ) { _ in }
            defer { log.close() }
            let entries = (1...9).map { RaftLogEntry.transaction(Self.gtid($0), events: ByteBuffer(string: "x")) }
            try log.append(try LogBatch.encode(entries, first: LSN(1), term: Term(1), codec: .none), wakes: false)
            _ = log.writeInline(bytesMax: .max)

            let (start, end) = (GTIDPosition([Self.gtid(3)]), GTIDPosition([Self.gtid(8)]))
            func missing(_ held: [UInt64]) throws -> GTID? {
                try log.firstTransaction(after: start, through: end, missingIn: Set(held.map(Self.gtid)))
            }
            #expect(try missing([4, 5, 6, 7, 8]) == nil)
            #expect(try missing([4, 7, 8]) == Self.gtid(5))
            #expect(try missing([5, 6, 7, 8]) == Self.gtid(4))
            #expect(try missing([]) == Self.gtid(4))
        }
    }

    /// An event without a checksum, which nobody looks at here.
    private static func event(_ type: BinlogEventType, at time: UInt32, _ body: ByteBuffer) -> ByteBuffer {
        var event = ByteBuffer()
        event.writeInteger(time, endianness: .little)
        event.writeInteger(type.rawValue)
        event.writeInteger(UInt32(1), endianness: .little)
        event.writeInteger(UInt32(BinlogEventHeader.bytes + body.readableBytes), endianness: .little)
        event.writeInteger(UInt32(0), endianness: .little)
        event.writeInteger(UInt16(0), endianness: .little)
        event.writeImmutableBuffer(body)
        return event
    }

    private static func write(_ sequences: [UInt64], begun: UInt32, encrypted: Bool = false, to path: String) throws {
        var file = ByteBuffer(bytes: [0xfe, 0x62, 0x69, 0x6e])
        file.writeImmutableBuffer(event(.formatDescription, at: begun, ByteBuffer(repeating: 0, count: 57)))
        if encrypted {
            file.writeImmutableBuffer(event(.startEncryption, at: begun, ByteBuffer(repeating: 0, count: 17)))
        }
        for sequence in sequences {
            var body = ByteBuffer()
            body.writeInteger(sequence, endianness: .little)
            body.writeInteger(UInt32(0), endianness: .little)
            body.writeInteger(UInt8(0))
            file.writeImmutableBuffer(event(.gtid, at: begun, body))
        }
        try Data(file.readableBytesView).write(to: URL(fileURLWithPath: path))
    }

    @Test func theBinaryLogSaysWhatItHolds() async throws {
        let folder = NSTemporaryDirectory() + "/binlog-\(UUID())"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let binlog = BinlogDirectory(directory: folder, threads: NIOThreadPool.singleton, logger: Logger(label: "test"))
        let (first, second) = (folder + "/binlog.000001", folder + "/binlog.000002")
        try Self.write([1, 2], begun: 100, to: first)
        let place = try #require(await binlog.end())
        #expect(await binlog.transactions(since: place) == [])
        try Self.write([1, 2, 3], begun: 100, to: first)
        try Self.write([5], begun: 200, to: second)
        #expect(await binlog.transactions(since: place) == [Self.gtid(3), Self.gtid(5)])
        // After RESET MASTER, nobody knows what it held.
        try Self.write([1, 2, 3], begun: 300, to: first)
        #expect(await binlog.transactions(since: place) == nil)
        try Self.write([1, 2, 3], begun: 100, encrypted: true, to: first)
        #expect(await binlog.transactions(since: place) == nil)
    }

    @Test func aPositionThatIsSetWhileTheChannelStartsIsPutBack() async throws {
        try await MariaDBServer.withServer(id: 2) { server in
            let root = SQLConfiguration(address: .unix(server.socket), user: "root", connectTimeout: .seconds(30))
            let agent = SQLRunner(root, deadline: .seconds(120), name: "agent")
            let administrator = SQLRunner(root, deadline: .seconds(120), name: "administrator")
            defer { for runner in [agent, administrator] { runner.close() } }
            let held = try #require(GTIDPosition("0-1-5"))
            // It need not get any further than a refused login.
            try await server.sql(
                "CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT=\(server.port), MASTER_USE_GTID=slave_pos")
            for _ in 1...100 {
                try await agent.run { session throws(SQLError) in
                    for statement in ["STOP SLAVE", "SET GLOBAL gtid_slave_pos = ''"] { try session.query(statement) }
                }
                async let refusal = administrator.run { session -> UInt32 in
                    do throws(SQLError) {
                        while true {
                            for text in ["0-1-5", "0-1-8"] {
                                try session.query("SET GLOBAL gtid_slave_pos = '\(text)'")
                            }
                        }
                    } catch { return error.errno }
                }
                try await agent.run { session throws(SQLError) in
                    while try session.query("SELECT @@gtid_slave_pos").scalar == "" {}
                    _ = try MariaDBAdminSession.start(at: held, session)
                }
                #expect(try await refusal == 1198, "the channel runs")
                let channel = try await agent.run { session throws(SQLError) in
                    try DatabaseProbe.replicaChannels(session).first
                }
                #expect(channel?.appliedPosition == held)
                #expect(channel?.receivedPosition == held, "where it asks the relay to begin")
            }
        }
    }
}
