import Foundation
import Synchronization
import Testing

@testable import DataTransfer

@Suite struct SpoolTests {
    @Test func theSpoolGoesOnFromAnyOffsetAfterACut() throws {
        let spool = try TransferSpoolFile(in: NSTemporaryDirectory(), retainedBytes: 1 << 20)
        let bytes = (0..<100_000).map { UInt8(truncatingIfNeeded: $0 &* 31) }
        try spool.append(bytes)
        spool.complete()
        for offset in [0, 1, 50_000, 99_999] {
            #expect(try spool.read(from: UInt64(offset), upTo: 1 << 20) == Array(bytes[offset...]))
        }
        try spool.sent(through: 100_000)
        #expect(try spool.read(from: 10, upTo: 5) == Array(bytes[10..<15]), "it may be lost on the way")
        #expect(try spool.read(from: 100_000, upTo: 5) == [], "the end")
        #expect(try spool.read(from: 100_001, upTo: 5) == nil)
    }

    @Test func theServerIsNotReadOnWhileTooMuchWaitsForTheLine() throws {
        let spool = try TransferSpoolFile(in: NSTemporaryDirectory(), unsentBytesMax: 10)
        let written = Mutex(0)
        let writer = Thread {
            do {
                for count in 1...3 {
                    try spool.append([UInt8](repeating: 1, count: 11))
                    written.withLock { $0 = count }
                }
            } catch { Issue.record(error) }
            spool.complete()
        }
        writer.start()
        #expect(try spool.read(from: 0, upTo: 100)?.count == 11)
        #expect(written.withLock { $0 } <= 1)
        try spool.sent(through: 11)
        #expect(try spool.read(from: 11, upTo: 100)?.count == 11)
        try spool.sent(through: 22)
        #expect(try spool.read(from: 22, upTo: 100)?.count == 11)
        #expect(try spool.read(from: 33, upTo: 100) == [])
    }
}
