import ClusterCore

/// The in-memory metadata and index of a segment file.
struct WALSegment: Sendable {
    let header: SegmentHeader
    var index = SegmentIndex()
    /// The file offset at which the segment's batches end.
    var end: UInt64
    /// The segment's last LSN; less than `first` if the segment is empty.
    var last: LSN
    /// The Raft terms that begin in this segment, with their first LSNs.
    var termRuns: [RaftTermStart] = []
    /// The LSNs of the segment's newest membership entries, ascending; at most ``membershipsMax``.
    var memberships: [LSN] = []
    /// When the segment was sealed, in seconds since 1970; nil while it is active.
    var sealedAt: UInt64?
    /// The length of the file, reserved space included.
    var fileBytes: UInt64
    /// The leader's timestamp of the last batch, in milliseconds since 1970. A segment loaded from its trailer uses its
    /// sealing time.
    var appendedMs: UInt64 = 0

    /// How many membership LSNs a segment tracks: enough that a committed one survives any truncation.
    static let membershipsMax = 64

    var first: LSN { header.first }
    var isEmpty: Bool { last < first }
    var lastTerm: Term { termRuns.last?.term ?? header.previousTerm }
    var name: String { Self.name(first) }

    /// Records a batch that was written at the segment's end.
    /// - Parameter history: The GTID history before the batch; advanced past it.
    mutating func take(_ batch: LogBatchHeader, history: inout LogGTIDTracker, indexIntervalBytes: Int) {
        let lastIndexed = index.points.last?.offset ?? UInt64(header.headerBytes)
        if end - lastIndexed >= UInt64(indexIntervalBytes) {
            index.add(lsn: batch.first, offset: end, history: history)
        }
        if batch.term != lastTerm { termRuns.append(RaftTermStart(first: batch.first, term: batch.term)) }
        if batch.kind == .membership {
            memberships.append(batch.first)
            if memberships.count > Self.membershipsMax { memberships.removeFirst() }
        }
        history.apply(batch)
        end += UInt64(batch.batchBytes)
        last = batch.last
        appendedMs = max(appendedMs, batch.appendedMs ?? 0)
    }

    /// The nearest index point at or before `lsn`, from which a scan can start.
    func start(for lsn: LSN) -> SegmentScanStart { lastStart { index.points[$0].lsn <= lsn } }

    var beginning: SegmentScanStart {
        SegmentScanStart(lsn: first, offset: UInt64(header.headerBytes), history: header.history)
    }

    /// The last index point that satisfies `isBefore`, which must hold for a prefix of the points; the segment's
    /// beginning if none does.
    func lastStart(where isBefore: (Int) -> Bool) -> SegmentScanStart {
        let point = partitionPoint(index.points.count, isBefore) - 1
        guard point >= 0 else { return beginning }
        return SegmentScanStart(
            lsn: index.points[point].lsn, offset: index.points[point].offset, history: index.history(at: point))
    }

    static func name(_ first: LSN) -> String {
        let digits = String(first.rawValue)
        return String(repeating: "0", count: 20 - digits.count) + digits + ".wal"
    }

    /// The first LSN that a segment's file name states; nil for other names.
    static func first(named name: String) -> LSN? {
        guard name.utf8.count == 24, name.hasSuffix(".wal"), let number = UInt64(name.dropLast(4)), number > 0,
            number <= LSN.limit.rawValue
        else { return nil }
        return LSN(number)
    }
}

/// A batch boundary in a segment where a scan can start, with the GTID history before it.
struct SegmentScanStart: Sendable {
    let lsn: LSN
    let offset: UInt64
    let history: LogGTIDTracker
}

extension WALSegment {
    /// A segment without batches.
    init(header: SegmentHeader, fileBytes: UInt64) {
        self.init(header: header, end: UInt64(header.headerBytes), last: header.first.previous, fileBytes: fileBytes)
    }
}

/// A sparse index of one segment: about one point per `indexIntervalBytes`, each with the GTID history before it.
///
/// All points share one list of (domain, server) pairs, so a point costs about 24 bytes plus 8 per pair.
struct SegmentIndex: Hashable, Sendable {
    struct Point: Hashable, Sendable {
        /// The first LSN of the batch at `offset`.
        let lsn: LSN
        let offset: UInt64
        /// The index in `sequences` of this point's first GTID sequence number.
        let sequencesStart: UInt32
        /// How many (domain, server) pairs the log had seen at this point.
        let sequencesCount: UInt32
        /// The fragmented transaction in progress, as an index into `runs`; -1 for none.
        let run: Int32
    }

    struct DomainAndServer: Hashable, Sendable {
        let domain: UInt32
        let server: UInt32
    }

    private(set) var points: [Point] = []
    private(set) var pairs: [DomainAndServer] = []
    private(set) var sequences: [UInt64] = []
    private(set) var runs: [PartlyLoggedTransaction] = []

    init() {}

    /// Builds an index from arrays read from a segment trailer. Fails if they are inconsistent.
    init?(points: [Point], pairs: [DomainAndServer], sequences: [UInt64], runs: [PartlyLoggedTransaction]) {
        var used = 0
        for point in points {
            guard Int(point.sequencesStart) == used, Int(point.sequencesCount) <= pairs.count, point.run >= -1,
                Int(point.run) < runs.count
            else { return nil }
            used += Int(point.sequencesCount)
        }
        guard used == sequences.count else { return nil }
        for (a, b) in zip(points, points.dropFirst()) {
            guard a.lsn < b.lsn, a.offset < b.offset else { return nil }
        }
        self.points = points
        self.pairs = pairs
        self.sequences = sequences
        self.runs = runs
    }

    /// Adds an index point.
    /// - Parameter history: The GTID history before `lsn`. Its pairs must extend those of the previous point.
    mutating func add(lsn: LSN, offset: UInt64, history: LogGTIDTracker) {
        let marks = history.frontier.marks
        for mark in marks.dropFirst(pairs.count) {
            pairs.append(DomainAndServer(domain: mark.domain, server: mark.server))
        }
        var run: Int32 = -1
        if let open = history.open {
            if runs.last != open { runs.append(open) }
            run = Int32(runs.count - 1)
        }
        points.append(
            Point(
                lsn: lsn, offset: offset, sequencesStart: UInt32(sequences.count), sequencesCount: UInt32(marks.count),
                run: run))
        for mark in marks { sequences.append(mark.sequence) }
    }

    /// Removes the index points after `lsn`.
    /// - Parameter history: The GTID history at `lsn`, whose pairs new points will extend.
    mutating func truncate(after lsn: LSN, history: LogGTIDTracker) {
        points.removeAll { $0.lsn > lsn }
        sequences.removeLast(sequences.count - (points.last.map { Int($0.sequencesStart + $0.sequencesCount) } ?? 0))
        runs.removeLast(runs.count - Int((points.map(\.run).max() ?? -1) + 1))
        pairs = history.frontier.marks.map { DomainAndServer(domain: $0.domain, server: $0.server) }
    }

    func history(at index: Int) -> LogGTIDTracker {
        let point = points[index]
        let start = Int(point.sequencesStart)
        let marks = (0..<Int(point.sequencesCount)).map { position in
            GTID(domain: pairs[position].domain, server: pairs[position].server, sequence: sequences[start + position])
        }
        return LogGTIDTracker(
            frontier: GTIDHighWaterMarks(marks: marks), open: point.run < 0 ? nil : runs[Int(point.run)])
    }

}

/// How many of the first `count` indices satisfy `isBefore`, which must hold for a first part of them only.
func partitionPoint(_ count: Int, _ isBefore: (Int) -> Bool) -> Int {
    var low = 0
    var high = count
    while low < high {
        let middle = (low + high) / 2
        if isBefore(middle) { low = middle + 1 } else { high = middle }
    }
    return low
}
