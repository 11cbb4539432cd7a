import ClusterCore

/// The in-memory metadata and index of a segment file.
struct Segment: Sendable {
    let header: SegmentHeader
    var index = SegmentIndex()
    /// The file offset at which the segment's batches end.
    var end: UInt64
    /// The segment's last LSN; less than `first` if the segment is empty.
    var last: LSN
    /// The Raft terms that begin in this segment, with their first LSNs.
    var termRuns: [TermRun] = []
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
    mutating func take(_ batch: BatchHeader, history: inout History, indexIntervalBytes: Int) {
        let lastIndexed = index.points.last?.offset ?? UInt64(header.headerBytes)
        if end - lastIndexed >= UInt64(indexIntervalBytes) {
            index.add(lsn: batch.first, offset: end, history: history)
        }
        if batch.term != lastTerm { termRuns.append(TermRun(first: batch.first, term: batch.term)) }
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
    func start(for lsn: LSN) -> ScanStart { lastStart { index.points[$0].lsn <= lsn } }

    var beginning: ScanStart {
        ScanStart(lsn: first, offset: UInt64(header.headerBytes), history: header.history)
    }

    /// The last index point that satisfies `isBefore`, which must hold for a prefix of the points; the segment's
    /// beginning if none does.
    func lastStart(where isBefore: (Int) -> Bool) -> ScanStart {
        let point = partitionPoint(index.points.count, isBefore) - 1
        guard point >= 0 else { return beginning }
        return ScanStart(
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
struct ScanStart: Sendable {
    let lsn: LSN
    let offset: UInt64
    let history: History
}

extension Segment {
    /// A segment without batches.
    init(header: SegmentHeader, fileBytes: UInt64) {
        self.init(header: header, end: UInt64(header.headerBytes), last: header.first.previous, fileBytes: fileBytes)
    }
}
