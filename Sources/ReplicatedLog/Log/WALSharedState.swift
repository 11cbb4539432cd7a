import ClusterCore
import NIOCore

/// The state shared by the log's readers and writer, protected by the log's monitor.
struct WALSharedState: Sendable {
    /// All segments, oldest first. Never empty; the last is the active segment.
    var segments: [WALSegment]
    /// Where each term begins, oldest first. The first run may begin before the oldest retained entry.
    var termRuns: [RaftTermStart]

    /// The last appended LSN, and the GTID history up to it.
    var last: LSN
    var appended: LogGTIDTracker
    /// The leader's timestamp of the last appended batch, if known.
    var lastAppendedMs: UInt64
    /// The last LSN that the writer has taken from the queue.
    var taken: LSN
    /// The last synced LSN, and the GTID history up to it. `segments` describes only synced batches.
    var durable: LSN
    var written: LogGTIDTracker
    var recent = WALTailCache()
    /// Bytes appended but not yet synced.
    var queuedBytes = 0

    /// Incremented by each truncation, so that stale durability notices can be recognised.
    var generation: UInt64 = 0
    /// Incremented by each truncation or purge, so that concurrent readers know to retry.
    var layout: UInt64 = 0

    var statistics = Log.Statistics()
    var request: LogWriter.BlockingRequest?
    var outcome: Result<Void, WALError>?
    var failure: WALError?
    var isClosing = false
    /// Whether the writer thread or an inline writer is modifying the segment files.
    var isWriting = false

    init(segments: [WALSegment], history: LogGTIDTracker) {
        precondition(!segments.isEmpty, "a log has at least one segment")
        self.segments = segments
        last = segments[segments.count - 1].last
        lastAppendedMs = segments.map(\.appendedMs).max() ?? 0
        taken = last
        durable = last
        appended = history
        written = history
        termRuns = segments.flatMap(\.termRuns)
    }

    /// The LSN before the oldest retained entry.
    var base: LSN { segments[0].first.previous }
    var baseTerm: Term { segments[0].header.previousTerm }
    var baseHistory: LogGTIDTracker { segments[0].header.history }
    var lastTerm: Term { termRuns.last?.term ?? baseTerm }
    var hasUnwritten: Bool { taken < last }
    var mayWrite: Bool { hasUnwritten && failure == nil }

    /// The term of the entry at `lsn`, which may be the log's base; nil outside the log.
    func term(at lsn: LSN) -> Term? {
        guard lsn >= base, lsn <= last else { return nil }
        let index = partitionPoint(termRuns.count) { termRuns[$0].first <= lsn }
        return index == 0 ? baseTerm : termRuns[index - 1].term
    }

    /// The segment that holds the durable entry `lsn`.
    func segmentIndex(of lsn: LSN) -> Int {
        max(partitionPoint(segments.count) { segments[$0].first <= lsn } - 1, 0)
    }

    func checkRunning() throws(WALError) {
        if let failure { throw .failed(cause: failure) }
        if isClosing { throw .closed }
    }

    /// Throws unless `lsn` is an entry of the log or its base.
    func checkInRange(_ lsn: LSN) throws(WALError) {
        if lsn != base { try checkReadable(lsn) }
    }

    func checkReadable(_ lsn: LSN) throws(WALError) {
        if lsn <= base { throw .purged(requested: lsn, first: base.next) }
        if lsn > last { throw .beyondEnd(requested: lsn, last: last) }
    }

    mutating func append(_ batch: LogBatch, options: WALOptions) throws(WALError) {
        try checkRunning()
        guard batch.first == last.next else { throw .notContiguous(expected: last.next, found: batch.first) }
        guard batch.term >= lastTerm else { throw .termWentBack(last: lastTerm, found: batch.term) }
        try checkRoom(for: batch, options: options)
        if batch.term != lastTerm { termRuns.append(RaftTermStart(first: batch.first, term: batch.term)) }
        appended.apply(batch.header)
        last = batch.last
        lastAppendedMs = max(lastAppendedMs, batch.header.appendedMs ?? 0)
        recent.append(batch)
        queuedBytes += batch.bytes.readableBytes
    }

    func checkRoom(for batch: LogBatch, options: WALOptions) throws(WALError) {
        guard queuedBytes == 0 || queuedBytes + batch.bytes.readableBytes <= options.queueBytesMax else {
            throw .queueFull(queuedBytes: queuedBytes, limit: options.queueBytesMax)
        }
        try checkPairs(of: batch)
    }

    /// Throws if `batch` would add more (domain, server) pairs than a segment header can hold.
    private func checkPairs(of batch: LogBatch) throws(WALError) {
        guard appended.frontier.marks.count + batch.gtidRanges.count > GTIDHighWaterMarks.marksMax else { return }
        var history = appended
        history.apply(batch.header)
        let pairs = history.frontier.marks.count
        guard pairs <= GTIDHighWaterMarks.marksMax else {
            throw .tooLarge(what: "pairs of domain and server", actual: pairs, limit: GTIDHighWaterMarks.marksMax)
        }
    }

    /// Records that `batches` have been synced to the active segment.
    ///
    /// - Parameter written: The bytes that they occupied in the write queue.
    mutating func publish(_ batches: [LogBatch], queuedBytes written: Int, time: Duration, options: WALOptions) {
        for batch in batches {
            segments[segments.count - 1].take(
                batch.header, history: &self.written, indexIntervalBytes: options.indexIntervalBytes)
            durable = batch.last
        }
        queuedBytes -= written
        let end = segments[segments.count - 1].end
        segments[segments.count - 1].fileBytes = max(segments[segments.count - 1].fileBytes, end)
        statistics.add(batches: batches.count, bytes: written, time: time)
        recent.evict(through: durable, bytesMax: options.cacheBytesMax)
    }
}

extension Log {
    /// Counters of the log's writes and syncs since it was opened.
    public struct Statistics: Hashable, Sendable {
        /// The number of group commits, each with one sync.
        public internal(set) var groups: UInt64 = 0
        public internal(set) var batches: UInt64 = 0
        public internal(set) var bytes: UInt64 = 0
        /// The total time spent writing and syncing.
        public internal(set) var time: Duration = .zero
        /// The duration of the slowest group commit.
        public internal(set) var slowest: Duration = .zero

        /// The upper bounds, in seconds, of the histogram buckets in ``timeCounts``.
        public static let timeBounds = [
            0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5,
        ]
        /// A histogram of group commit durations. The last bucket counts those above all bounds.
        public internal(set) var timeCounts = [UInt64](repeating: 0, count: timeBounds.count + 1)

        mutating func add(batches: Int, bytes: Int, time: Duration) {
            groups += 1
            self.batches += UInt64(batches)
            self.bytes += UInt64(bytes)
            self.time += time
            slowest = max(slowest, time)
            let seconds = time / .seconds(1)
            timeCounts[Self.timeBounds.firstIndex { seconds <= $0 } ?? Self.timeBounds.count] += 1
        }
    }
}
