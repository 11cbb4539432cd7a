import ClusterCore
import Foundation
import LabSupport
import MariaDBClient
import Platform
import Testing

@testable import DataTransfer
@testable import Galera

@Suite struct SiteCopyTests {
    /// Gives what it has, in whatever portions are asked for, and then ends.
    final class Bytes: BlockingByteReader {
        private var bytes: ArraySlice<UInt8>
        init(_ bytes: some Sequence<UInt8>) { self.bytes = ArraySlice(Array(bytes)) }
        func read(exactly count: Int) throws -> [UInt8] {
            defer { bytes = bytes.dropFirst(count) }
            return Array(bytes.prefix(count))
        }
    }

    private static let frames: [SiteCopyFrame] = [
        .beginning(SiteCopyHeader(position: GTIDState("1-101-7") ?? GTIDState(), bytes: 12)),
        .objects([NonTableSchemaObject(name: "table a.b", statement: "CREATE TABLE b (i INT)", settings: ["USE a"])]),
        .rows(Array("INSERT INTO a.b VALUES (1)".utf8)), .localRows([0, 255, 39, 92]), .end(notes: ["a view"]),
        .failed("no node"),
    ]

    @Test func framesArriveAsTheyWereSent() throws {
        let source = Bytes(try Self.frames.flatMap { try $0.encoded() })
        for frame in Self.frames { #expect(try SiteCopyFrame.read(from: source)?.frame == frame) }
        #expect(try SiteCopyFrame.read(from: source) == nil)
    }

    /// Sites with different releases must understand each other.
    @Test func theBytesOfFramesDoNotChange() throws {
        let pinned: [(SiteCopyFrame, String)] = [
            (.objects([]), "420000000b28b52ffd20021100005b5d"), (.rows([1, 2]), "430000000b28b52ffd20021100000102"),
            (.localRows([1, 2]), "440000000b28b52ffd20021100000102"),
            (.end(notes: []), "450000000b28b52ffd20021100005b5d"), (.failed("no"), "460000000b28b52ffd20021100006e6f"),
        ]
        for (frame, bytes) in pinned { #expect(try frame.encoded().hex == bytes) }
        #expect(try Self.frames[0].encoded().first == 0x41)
    }

    @Test func aFrameThatWasCutIsNoFrame() throws {
        let bytes = try Self.frames[1].encoded()
        for count in 0..<bytes.count { #expect(try SiteCopyFrame.read(from: Bytes(bytes.prefix(count))) == nil) }
    }

    @Test func bytesOfSomethingElseAreRefused() {
        #expect(throws: DataTransferError.self) { try SiteCopyFrame.read(from: Bytes(Array("HTTP/1.1 400".utf8))) }
        #expect(throws: DataTransferError.self) { try SiteCopyFrame.read(from: Bytes([67, 255, 255, 255, 255])) }
        #expect(throws: DataTransferError.self) { try SiteCopyFrame.read(from: Bytes([67, 0, 0, 0, 2, 1, 2])) }
        #expect(throws: DataTransferError.self) {
            try SiteCopyRequest.read(from: Bytes([UInt8](repeating: 32, count: 5_000)))
        }
    }

    @Test func aCopyBetweenTwoServersResumesAfterAnOutage() async throws {
        try await MariaDBServer.withServer(id: 1, options: ["--log-bin=binlog"]) { source in
            try await MariaDBServer.withServer(id: 2, options: []) { target in
                _ = try await source.sql(
                    """
                    CREATE DATABASE shop; CREATE TABLE shop.a SELECT seq FROM shop.seq_1_to_5000; \
                    CREATE TABLE shop.b ENGINE=Aria SELECT 7 AS n; \
                    CREATE USER anna; GRANT SELECT ON shop.* TO anna; \
                    CREATE DEFINER = anna VIEW shop.w AS SELECT n FROM shop.a, shop.b; \
                    CREATE DEFINER = anna VIEW shop.v AS SELECT SUM(n) AS total FROM shop.w
                    """)
                try await BlockingThread.run("test") { [from = source.login(), to = target.login()] in
                    var stream: [UInt8] = []
                    try SiteCopyReader(from).run { stream += try $0.encoded() }
                    let writer = try SiteCopyWriter(to: to, of: [to], serviceAccounts: [])
                    defer { writer.close() }
                    try writer.receive(from: Bytes(stream.prefix(stream.count / 2)))
                    #expect(!writer.progress.isComplete)
                    try writer.receive(from: Bytes(stream.dropFirst(Int(writer.progress.receivedBytes))))
                    #expect(writer.progress.isComplete && writer.progress.leftOut.isEmpty)
                }
                #expect(try await target.value("SELECT total FROM shop.v") == "35000")
            }
        }
    }

    /// Else it would run at both sites.
    @Test func eventsOfTheOtherSiteDoNotRunHere() {
        func disabled(_ statement: String) -> String {
            SiteDefinitions.disabled(NonTableSchemaObject(name: "event", statement: statement)).statement
        }
        let event = "CREATE EVENT `e` ON SCHEDULE EVERY 1 DAY ON COMPLETION NOT PRESERVE"
        #expect(disabled("\(event) ENABLE DO SELECT 1") == "\(event) DISABLE ON SLAVE DO SELECT 1")
        #expect(disabled("\(event) DISABLE DO SELECT 1") == "\(event) DISABLE DO SELECT 1")
    }
}
