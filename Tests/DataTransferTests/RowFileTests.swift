import Cryptography
import Foundation
import Testing

@testable import DataTransfer

@Suite final class RowFileTests: Sendable {
    private let path: String = NSTemporaryDirectory() + "rows-\(UUID())"
    private let key: MasterKey = MasterKey(secret: "the log's key")

    deinit { unlink(path) }

    /// Earlier releases write `drill.snapshot` in this format, without a key and with one.
    @Test(arguments: [
        "Uw1Cole2Gfk0hVmY78cKz///////////AAAAAAAAAARyb3dzAAAAAAAAAANbMV0AAAAAAAAAJA==",
        "V3ktJDOKVEwPIhHE2xCRQwAAAAAHQN+nAAAAAAAAACDxHyZfeL8RsaQRyJEBQTaNrgZXgHZhfSy+VGjl"
            + "OIj4YQAAAAAAAAAfDAIp4P1fOnq44wvBS9pbP3bvHgrNbqodJFVklpUxqgAAAAAAAABA",
    ])
    func theFileOfAnEarlierDrillOpens(base64: String) throws {
        let bytes: Data = try #require(Data(base64Encoded: base64))
        try bytes.write(to: URL(filePath: path))
        let file: RowFile = try RowFile(opening: path, keys: [MasterKey(secret: "a newer key"), key])
        var position: UInt64 = RowFile.start
        #expect(try file.read(at: &position) == Array("rows".utf8))
        #expect(try file.readLast() == Array("[1]".utf8))
        for count in bytes.indices {
            try bytes.prefix(count).write(to: URL(filePath: path))
            #expect(throws: DataTransferError.self, "cut to \(count) bytes") {
                try RowFile(opening: self.path, keys: [self.key]).readLast()
            }
        }
    }

    @Test func aFileThatOutlivesTheAgentNeedsItsKey() throws {
        try RowFile(creating: path, key: key).finish(with: Array("CARDNUMBER".utf8))
        #expect(try RowFile(opening: path, keys: [key]).readLast() == Array("CARDNUMBER".utf8))
        #expect(try Data(contentsOf: URL(filePath: path)).range(of: Data("CARDNUMBER".utf8)) == nil)
        #expect(throws: DataTransferError("the key of \(path) is missing; put it back into node.encryption_key_file")) {
            try RowFile(opening: self.path, keys: [])
        }
    }

    @Test func aSpoolResumesInsideARecordAfterSpaceWasFreed() throws {
        let spool: TransferSpoolFile = try TransferSpoolFile(in: NSTemporaryDirectory(), retainedBytes: 1 << 20)
        let piece: [UInt8] = (0..<300_001).map { UInt8(truncatingIfNeeded: $0 % 251) }
        for _ in 0..<230 { try spool.append(piece) }
        spool.complete()
        var sentBytes: Int = 0
        #expect(try spool.stream(from: 0, chunkBytes: 1 << 20) { sentBytes += $0.count })
        #expect(sentBytes == 230 * piece.count && !spool.has(offset: 0))
        var rest: [UInt8] = []
        #expect(try spool.stream(from: UInt64(227 * piece.count + 7), chunkBytes: 100_000) { rest += $0 })
        #expect(Data(rest) == Data(piece[7...] + piece + piece))
    }
}
