import ClusterCore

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

    struct Pair: Hashable, Sendable {
        let domain: UInt32
        let server: UInt32
    }

    private(set) var points: [Point] = []
    private(set) var pairs: [Pair] = []
    private(set) var sequences: [UInt64] = []
    private(set) var runs: [UnfinishedTransaction] = []

    init() {}

    /// Builds an index from arrays read from a segment trailer. Fails if they are inconsistent.
    init?(points: [Point], pairs: [Pair], sequences: [UInt64], runs: [UnfinishedTransaction]) {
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
    mutating func add(lsn: LSN, offset: UInt64, history: History) {
        let marks = history.frontier.marks
        for mark in marks.dropFirst(pairs.count) { pairs.append(Pair(domain: mark.domain, server: mark.server)) }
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
    mutating func cut(after lsn: LSN, history: History) {
        points.removeAll { $0.lsn > lsn }
        sequences.removeLast(sequences.count - (points.last.map { Int($0.sequencesStart + $0.sequencesCount) } ?? 0))
        runs.removeLast(runs.count - Int((points.map(\.run).max() ?? -1) + 1))
        pairs = history.frontier.marks.map { Pair(domain: $0.domain, server: $0.server) }
    }

    func history(at index: Int) -> History {
        let point = points[index]
        let start = Int(point.sequencesStart)
        let marks = (0..<Int(point.sequencesCount)).map { position in
            GTID(domain: pairs[position].domain, server: pairs[position].server, sequence: sequences[start + position])
        }
        return History(frontier: GTIDFrontier(marks: marks), open: point.run < 0 ? nil : runs[Int(point.run)])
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
