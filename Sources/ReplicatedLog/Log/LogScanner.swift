import ClusterCore
import Synchronization

/// Searches the log by reading batch headers from the nearest sparse index point, about 256 KiB at most.
struct LogScanner: Sendable {
    let monitor: MutexWithCondition<WALSharedState>
    let store: SegmentStore
    let files: SegmentFileCache

    /// The read buffer size for header scans: enough for a few dozen small batches.
    private static let windowBytes = 32 << 10

    /// A snapshot of a segment. For the active segment, `tail` has the headers of batches not yet on disk.
    struct SegmentSnapshot {
        let segment: WALSegment
        let layout: UInt64
        let tail: [LogBatchHeader]
    }

    /// Calls `visit` for each batch header from `start`, including unwritten ones, until it returns non-nil.
    func walk<Result>(
        _ view: SegmentSnapshot, from start: SegmentScanStart,
        _ visit: (LogBatchHeader, LogGTIDTracker) throws(WALError) -> Result?
    ) throws(WALError) -> Result? {
        var history = start.history
        var scanner = try scanner(of: view.segment, layout: view.layout, from: start.offset)
        while let header = try peek(&scanner, view.segment) {
            if let result = try visit(header, history) { return result }
            history.apply(header)
            scanner.skip(header)
        }
        for header in view.tail {
            if let result = try visit(header, history) { return result }
            history.apply(header)
        }
        return nil
    }

    /// The GTID history up to and including `lsn`, which must be in the log or be its base.
    func history(through lsn: LSN) throws(WALError) -> LogGTIDTracker {
        enum GTIDHistorySource {
            case known(LogGTIDTracker)
            case inSegment(SegmentSnapshot)
        }
        let answer: GTIDHistorySource = monitor.withLock { state in
            if lsn == state.last { return .known(state.appended) }
            if lsn == state.base { return .known(state.baseHistory) }
            if lsn >= state.durable {
                var history = state.written
                for header in state.recent.headers(after: state.durable) { history.apply(header, through: lsn) }
                return .known(history)
            }
            return .inSegment(
                SegmentSnapshot(segment: state.segments[state.segmentIndex(of: lsn)], layout: state.layout, tail: []))
        }
        switch answer {
        case .known(let history): return history
        case .inSegment(let view):
            let start = view.segment.start(for: lsn.next)
            var result = start.history
            let _: Void? = try walk(view, from: start) { header, _ in
                if header.first > lsn { return () }
                result.apply(header, through: lsn)
                return nil
            }
            return result
        }
    }

    /// The file offset at which the batch after `lsn` begins, or would begin.
    func offset(after lsn: LSN, in segment: WALSegment, layout: UInt64) throws(WALError) -> UInt64 {
        var scanner = try scanner(of: segment, layout: layout, from: segment.start(for: lsn.next).offset)
        while let header = try peek(&scanner, segment), header.first <= lsn {
            guard header.last <= lsn else {
                throw .notOnBatchBoundary(after: lsn, batchFirst: header.first, batchLast: header.last)
            }
            scanner.skip(header)
        }
        return scanner.offset
    }

    func scanner(
        of segment: WALSegment, layout: UInt64, from offset: UInt64, windowBytes: Int = LogScanner.windowBytes
    ) throws(WALError) -> SegmentBatchReader {
        let file = try files.file(segment.first, layout: layout, store: store)
        return SegmentBatchReader(
            file, from: offset, to: segment.end, windowBytes: windowBytes, cipher: store.options.cipher)
    }

    func peek(_ scanner: inout SegmentBatchReader, _ segment: WALSegment) throws(WALError) -> LogBatchHeader? {
        do throws(WALError) {
            return try scanner.peekHeader()
        } catch {
            throw error.reading(segment, at: scanner.offset)
        }
    }
}

extension WALError {
    /// Converts a scan failure into an error that names the segment, offset and LSN.
    /// - Parameter lsn: The entry expected at `offset`. Defaults to the nearest indexed one.
    func reading(_ segment: WALSegment, at offset: UInt64, lsn: LSN? = nil) -> WALError {
        guard case .invalidBatch(let fault) = self else { return self }
        let nearest = segment.lastStart { segment.index.points[$0].offset <= offset }
        return .corrupt(
            segment: segment.name, offset: offset, lsn: lsn ?? nearest.lsn, reason: "\(fault)")
    }
}

/// An LRU cache of segment files open for reading. An evicted file stays open until its readers finish.
final class SegmentFileCache: Sendable {
    fileprivate struct CachedFile {
        let first: LSN
        /// ``WALSharedState/layout`` when the file was opened: after a truncation, its name may refer to another file.
        let layout: UInt64
        let file: any WALFileHandle
    }

    private let filesMax: Int
    private let entries = Mutex<[CachedFile]>([])

    init(filesMax: Int) { self.filesMax = max(filesMax, 1) }

    func file(_ first: LSN, layout: UInt64, store: SegmentStore) throws(WALError) -> any WALFileHandle {
        if let known = entries.withLock({ $0.use(first, layout) }) { return known }
        let file = try store.open(first)
        entries.withLock { entries in
            entries.removeAll { $0.layout < layout || $0.first == first }
            if entries.count >= filesMax { entries.removeFirst() }
            entries.append(CachedFile(first: first, layout: layout, file: file))
        }
        return file
    }

    func closeAll() { entries.withLock { $0.removeAll() } }
}

extension [SegmentFileCache.CachedFile] {
    fileprivate mutating func use(_ first: LSN, _ layout: UInt64) -> (any WALFileHandle)? {
        guard let index = firstIndex(where: { $0.first == first && $0.layout == layout }) else { return nil }
        let entry = remove(at: index)
        append(entry)
        return entry.file
    }
}
