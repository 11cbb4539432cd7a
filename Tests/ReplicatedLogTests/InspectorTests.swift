import ClusterCore
import Foundation
import Testing

@testable import ReplicatedLog

@Suite struct InspectorTests {
    /// The running agent is just making a segment; the inspector used to take it away.
    @Test func anInspectorChangesNothing() throws {
        let folder = try TemporaryDirectory()
        let (log, _) = try Log.open(directory: folder.path, options: .small, committed: .zero, logger: quiet) { _ in }
        log.close()
        let unfinished = folder.path + "/00000000000000000009.wal.tmp"
        try Data("half a segment".utf8).write(to: URL(fileURLWithPath: unfinished))
        #expect(try LogInspector(directory: folder.path).inspect().count == 1)
        #expect(FileManager.default.fileExists(atPath: unfinished))
        // The log's owner does, when it opens it.
        try Log.open(directory: folder.path, options: .small, committed: .zero, logger: quiet) { _ in }.log.close()
        #expect(!FileManager.default.fileExists(atPath: unfinished))
    }

    @Test(arguments: [true, false]) func anIntactLogHasNoDamage(allCommitted: Bool) throws {
        let folder = try TemporaryDirectory()
        let segments = try fill(folder, committed: allCommitted ? Self.last : .zero)
        #expect(segments.compactMap(\.damage) == [])
        #expect(segments.last?.last == Self.last)
    }

    @Test func everyFlippedByteOfABatchIsDamage() throws {
        let folder = try TemporaryDirectory()
        let segments = try fill(folder, committed: .zero)
        for segment in [segments[0], segments[segments.count - 1]] {
            let batchBytes = (Int(segment.usedBytes) - SegmentHeader.blockBytes) / segment.batches
            for offset in SegmentHeader.blockBytes..<SegmentHeader.blockBytes + batchBytes {
                let damaged = try damage(in: folder, changing: segment) { $0[offset] ^= 0x10 }
                try #require(Array(damaged.keys) == [segment.first], "offset \(offset)")
            }
        }
    }

    /// Both look like the regular end of a segment.
    @Test(arguments: [true, false]) func zeroedOrTruncatedBatchesAreMissing(isZeroed: Bool) throws {
        let folder = try TemporaryDirectory()
        for segment in try fill(folder, committed: Self.last) {
            let damaged = try damage(in: folder, changing: segment) { bytes in
                let batches = SegmentHeader.blockBytes..<bytes.count
                if isZeroed { bytes.resetBytes(in: batches) } else { bytes.removeSubrange(batches) }
            }
            let last = try #require(segment.last)
            #expect(damaged == [segment.first: "entries \(segment.first) to \(last) are missing"])
        }
    }

    @Test func aDeletedSegmentIsMissingUnlessItIsTheOldest() throws {
        let folder = try TemporaryDirectory()
        let segments = try fill(folder, committed: Self.last)
        let inspector = LogInspector(directory: folder.path)
        try FileManager.default.removeItem(atPath: segments[1].path)
        #expect(
            try inspector.inspect().compactMap(\.damage) == [
                "entries \(segments[1].first) to \(segments[2].first.previous) are missing"
            ])
        try FileManager.default.removeItem(atPath: segments[0].path)
        #expect(try inspector.inspect().compactMap(\.damage) == [])
    }

    private static let last = LSN(40)

    /// Writes a log of at least three segments.
    private func fill(_ folder: TemporaryDirectory, committed: LSN) throws -> [LogInspector.SegmentReport] {
        let notices = Notices()
        let (log, _) = try Log.open(
            directory: folder.path, options: .small, committed: .zero, logger: quiet, onDurable: notices.receive)
        defer { log.close() }
        for number in 1...Self.last.rawValue {
            try log.append(Sample.transactions(number...number, size: 200))
            try notices.wait(for: LSN(number))
        }
        try CommitIndexFile(disk: PosixFileSystem(), directory: folder.path).save(committed)
        let segments = try LogInspector(directory: folder.path).inspect()
        try #require(segments.count >= 3)
        return segments
    }

    /// The damage of each segment while the file of `segment` is changed.
    private func damage(
        in folder: TemporaryDirectory, changing segment: LogInspector.SegmentReport, _ change: (inout Data) -> Void
    ) throws -> [LSN: String] {
        let file = URL(fileURLWithPath: segment.path)
        let intact = try Data(contentsOf: file)
        var changed = intact
        change(&changed)
        try changed.write(to: file)
        let segments = try LogInspector(directory: folder.path).inspect()
        try intact.write(to: file)
        return segments.reduce(into: [:]) { $0[$1.first] = $1.damage }
    }
}
