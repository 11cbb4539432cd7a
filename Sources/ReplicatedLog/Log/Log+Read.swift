import ClusterCore
import Synchronization

extension Log {
    /// Returns cached batches, starting with the one that contains `from`. Never blocks on the disk.
    ///
    /// Returns at least one batch, and more up to `bytesMax` in total. Empty at the end of the log; nil on a cache
    /// miss, when the caller must use ``read(from:bytesMax:)``.
    public func cached(from: LSN, bytesMax: Int) -> [LogBatch]? {
        monitor.withLock { state in
            from == state.last.next ? [] : state.recent.from(from, bytesMax: bytesMax)
        }
    }

    /// Reads verified batches from the cache or the disk, starting with the one that contains `from`. Blocking and
    /// thread-safe.
    ///
    /// Returns at least one batch, and more up to `bytesMax` in total or the end of the segment. Empty at the end of
    /// the log.
    public func read(from: LSN, bytesMax: Int) throws(WALError) -> [LogBatch] {
        try withConsistentLayout { () throws(WALError) in
            enum ReadSource {
                case memory([LogBatch])
                case disk(LogScanner.SegmentSnapshot)
            }
            let source: ReadSource = try monitor.withLock { state throws(WALError) in
                if from == state.last.next { return .memory([]) }
                try state.checkReadable(from)
                if let batches = state.recent.from(from, bytesMax: bytesMax) { return .memory(batches) }
                return .disk(
                    LogScanner.SegmentSnapshot(
                        segment: state.segments[state.segmentIndex(of: from)], layout: state.layout, tail: []))
            }
            switch source {
            case .memory(let batches): return batches
            case .disk(let view): return try readFromDisk(from, view, bytesMax: bytesMax)
            }
        }
    }

    private func readFromDisk(_ from: LSN, _ view: LogScanner.SegmentSnapshot, bytesMax: Int) throws(WALError)
        -> [LogBatch]
    {
        let segment = view.segment
        let offset = hints.offset(of: from, in: segment, layout: view.layout) ?? segment.start(for: from).offset
        let window = min(max(bytesMax, Self.readWindowBytes.lowerBound), Self.readWindowBytes.upperBound)
        var scanner = try scan.scanner(of: segment, layout: view.layout, from: offset, windowBytes: window)
        var batches: [LogBatch] = []
        var size = 0
        var expected = from
        do throws(WALError) {
            while let header = try scanner.peekHeader() {
                if header.last < from {
                    scanner.skip(header)
                    continue
                }
                if batches.isEmpty ? header.first > from : header.first != expected {
                    throw .invalidBatch(.discontinuous(expected: expected, found: header.first, term: header.term))
                }
                size += header.batchBytes
                if !batches.isEmpty, size > bytesMax { break }
                guard let batch = try scanner.next() else { break }
                batches.append(batch)
                expected = batch.last.next
                if size >= bytesMax { break }
            }
        } catch {
            throw error.reading(segment, at: scanner.offset, lsn: expected)
        }
        guard !batches.isEmpty else {
            throw .corrupt(
                segment: segment.name, offset: scanner.offset, lsn: from, reason: "the segment ends before it")
        }
        hints.note(expected, in: segment, at: scanner.offset, layout: view.layout)
        return batches
    }

    private static let readWindowBytes = (64 << 10)...(1 << 20)

    /// Reads up to `limit` batch headers from one segment, starting with the batch that contains `from`. Empty only at
    /// the end of the log. Payloads are neither read nor verified.
    public func headers(from: LSN, limit: Int) throws(WALError) -> [LogBatchHeader] {
        try withConsistentLayout { () throws(WALError) in
            let view: LogScanner.SegmentSnapshot? = try monitor.withLock { state throws(WALError) in
                if from == state.last.next { return nil }
                try state.checkReadable(from)
                return state.view(of: state.segmentIndex(of: from))
            }
            guard let view else { return [] }
            var headers: [LogBatchHeader] = []
            let start = from <= view.segment.last ? view.segment.start(for: from) : view.segment.atEnd
            let _: Void? = try scan.walk(view, from: start) { header, _ in
                if header.last >= from { headers.append(header) }
                return headers.count >= max(limit, 1) ? () : nil
            }
            return headers
        }
    }

    /// Runs `body`, and retries if the log was truncated or purged meanwhile, so that the result is consistent.
    func withConsistentLayout<Result>(_ body: () throws(WALError) -> Result) throws(WALError) -> Result {
        while true {
            let layout = monitor.withLock { $0.layout }
            do throws(WALError) {
                let result = try body()
                if monitor.withLock({ $0.layout }) == layout { return result }
            } catch {
                if monitor.withLock({ $0.layout }) == layout { throw error }
            }
        }
    }
}

extension WALSegment {
    fileprivate var atEnd: SegmentScanStart { SegmentScanStart(lsn: last.next, offset: end, history: LogGTIDTracker()) }
}

/// Remembers the file offsets at which sequential readers stopped, to spare them a scan from the last index point.
final class WALReadOffsetCache: Sendable {
    private struct CachedOffset {
        let lsn: LSN
        let segment: LSN
        let offset: UInt64
        let layout: UInt64
    }

    private static let hintsMax = 16
    private let hints = Mutex<[CachedOffset]>([])

    func offset(of lsn: LSN, in segment: WALSegment, layout: UInt64) -> UInt64? {
        hints.withLock { hints in
            let index = hints.firstIndex { $0.lsn == lsn && $0.segment == segment.first && $0.layout == layout }
            guard let index else { return nil }
            return hints.remove(at: index).offset
        }
    }

    func note(_ lsn: LSN, in segment: WALSegment, at offset: UInt64, layout: UInt64) {
        hints.withLock { hints in
            if hints.count >= Self.hintsMax { hints.removeFirst() }
            hints.append(CachedOffset(lsn: lsn, segment: segment.first, offset: offset, layout: layout))
        }
    }
}
