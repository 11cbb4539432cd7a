import ClusterCore
import Cryptography
import NIOCore

/// Reads a log's files without opening the log: nothing is repaired, locked or written, so it works beside a running agent and on
/// damaged files.
public struct LogInspector {
    private let store: SegmentStore
    private static let windowBytes = 1 << 20

    public struct SegmentReport: Sendable {
        public var path: String
        public var first: LSN
        public var fileBytes: UInt64
        public var batches = 0
        public var entries = 0
        /// The LSN of the segment's last readable entry; nil if it has none.
        public var last: LSN?
        /// The file offset at which the segment's last valid batch ends.
        public var usedBytes: UInt64 = 0
        /// Describes the segment's corruption or missing entries; nil if the segment is intact.
        public var damage: String?
    }

    /// - Parameter cipher: The keys to read an encrypted log with.
    public init(directory: String, cipher: LogCipher? = nil) {
        var options = WALOptions()
        options.cipher = cipher
        store = SegmentStore(disk: PosixFileSystem(), directory: directory, options: options)
    }

    /// Reads every segment, verifying headers and payload checksums, and that no entry is missing.
    /// - Parameter visit: called for each batch in order.
    public func inspect(_ visit: (SegmentReport, LogBatch) -> Void = { _, _ in }) throws(WALError) -> [SegmentReport] {
        // Read this before the segments, because a running agent advances it.
        let committed = try CommitIndexFile(disk: store.disk, directory: store.directory).load()
        let firsts = try store.list()
        let requiredEnds = firsts.dropFirst().map(\.previous) + [committed]
        return try zip(firsts, requiredEnds).map { first, requiredEnd throws(WALError) in
            var segment = try inspect(first, visit)
            let next = segment.last?.next ?? first
            if segment.damage == nil, next <= requiredEnd {
                segment.damage = "entries \(next) to \(requiredEnd) are missing"
            }
            return segment
        }
    }

    /// Which segments a key usage scan reads completely. A segment written by an earlier release may use several keys.
    public enum ScanDepth { case firstTransactions, newestSegment, allSegments }

    /// How many segments need each master key. Nil stands for transactions that are not encrypted.
    public func keyUsage(_ depth: ScanDepth) throws(WALError) -> [MasterKeyID?: Int] {
        var usage: [MasterKeyID?: Int] = [:]
        let firsts = try store.list()
        for first in firsts {
            let readsAll = depth == .allSegments || (depth == .newestSegment && first == firsts.last)
            do throws(WALError) {
                for key in try keys(of: first, readsAll: readsAll) { usage[key, default: 0] += 1 }
            } catch {
                // A running agent may have purged the segment.
                if try store.list().contains(first) { throw error }
            }
        }
        return usage
    }

    private func keys(of first: LSN, readsAll: Bool) throws(WALError) -> Set<MasterKeyID?> {
        let file = try store.open(first)
        let size = try file.size()
        let start = SegmentHeader.headerBytes(firstBlock: try file.read(at: 0, length: SegmentHeader.blockBytes))
        var scanner = SegmentBatchReader(file, from: UInt64(start), to: size, windowBytes: 64 << 10, cipher: nil)
        var keys: Set<MasterKeyID?> = []
        while let batch = try scanner.nextWithRows() {
            if batch.header.encryption == .segmentKey { return keys.union([batch.keyID]) }
            guard readsAll else { break }
            keys.insert(batch.keyID)
        }
        return keys
    }

    private func inspect(_ first: LSN, _ visit: (SegmentReport, LogBatch) -> Void) throws(WALError) -> SegmentReport {
        let file = try store.open(first)
        let size = try file.size()
        var segment = SegmentReport(path: store.path(first), first: first, fileBytes: size)
        let bytes = try SegmentHeader.bytes(in: file)
        do throws(SegmentHeader.DecodingFailure) {
            let header = try SegmentHeader(reading: bytes)
            scan(file, from: UInt64(header.headerBytes), size: size, &segment, visit)
        } catch { segment.damage = "\(error)" }
        return segment
    }

    private func scan(
        _ file: any WALFileHandle, from start: UInt64, size: UInt64, _ segment: inout SegmentReport,
        _ visit: (SegmentReport, LogBatch) -> Void
    ) {
        var scanner = SegmentBatchReader(
            file, from: start, to: size, windowBytes: Self.windowBytes, cipher: store.options.cipher)
        do throws(WALError) {
            while let batch = try scanner.next() {
                segment.batches += 1
                segment.entries += batch.count
                segment.last = batch.last
                segment.usedBytes = scanner.offset
                visit(segment, batch)
            }
        } catch .io(let operation, _, let errno) {
            segment.damage = "\(operation): errno \(errno)"
        } catch .invalidBatch(let fault) {
            if !fault.isEndOfSegment { segment.damage = "at offset \(scanner.offset): \(fault)" }
        } catch {
            segment.damage = "\(error)"
        }
    }
}

extension LogBatchDecodingError {
    /// Whether the reader met reserved space or a trailer, either of which follows a segment's last batch.
    fileprivate var isEndOfSegment: Bool {
        switch self {
        case .unwritten: true
        case .incomplete(_, let available): available < LogBatchHeader.prefixBytes
        case .badMagic(let magic): magic == UInt32(truncatingIfNeeded: SegmentTrailer.magic)
        default: false
        }
    }
}
