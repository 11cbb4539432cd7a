import ClusterCore
import NIOCore

/// Searches the log by reading batch headers from the nearest sparse index point, about 256 KiB at most.
struct LogScan: Sendable {
    let monitor: Monitor<LogState>
    let store: SegmentStore
    let files: OpenSegments

    /// The read buffer size for header scans: enough for a few dozen small batches.
    private static let windowBytes = 32 << 10

    /// A snapshot of a segment. For the active segment, `tail` has the headers of batches not yet on disk.
    struct View {
        let segment: Segment
        let layout: UInt64
        let tail: [BatchHeader]
    }

    /// Calls `visit` for each batch header from `start`, including unwritten batches, until it returns a non-nil
    /// result.
    func walk<Result>(
        _ view: View, from start: ScanStart, _ visit: (BatchHeader, History) throws(WALError) -> Result?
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
    func history(through lsn: LSN) throws(WALError) -> History {
        enum Answer {
            case known(History)
            case inSegment(View)
        }
        let answer: Answer = monitor.withLock { state in
            if lsn == state.last { return .known(state.appended) }
            if lsn == state.base { return .known(state.baseHistory) }
            if lsn >= state.durable {
                var history = state.written
                for header in state.recent.headers(after: state.durable) { history.apply(header, through: lsn) }
                return .known(history)
            }
            return .inSegment(
                View(segment: state.segments[state.segmentIndex(of: lsn)], layout: state.layout, tail: []))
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
    func offset(after lsn: LSN, in segment: Segment, layout: UInt64) throws(WALError) -> UInt64 {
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
        of segment: Segment, layout: UInt64, from offset: UInt64, windowBytes: Int = LogScan.windowBytes
    ) throws(WALError) -> BatchScanner {
        let file = try files.file(segment.first, layout: layout, store: store)
        return BatchScanner(
            file, from: offset, to: segment.end, windowBytes: windowBytes, cipher: store.options.cipher)
    }

    func peek(_ scanner: inout BatchScanner, _ segment: Segment) throws(WALError) -> BatchHeader? {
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
    func reading(_ segment: Segment, at offset: UInt64, lsn: LSN? = nil) -> WALError {
        guard case .invalidBatch(let fault) = self else { return self }
        let nearest = segment.lastStart { segment.index.points[$0].offset <= offset }
        return .corrupt(
            segment: segment.name, offset: offset, lsn: lsn ?? nearest.lsn, reason: "\(fault)")
    }
}
