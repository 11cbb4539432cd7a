import ClusterCore

/// A fragmented transaction whose last fragment is not yet in the log.
struct PartlyLoggedTransaction: Hashable, Sendable {
    let gtid: GTID
    let term: Term
    /// The LSN of the transaction's first fragment.
    let first: LSN
}

/// The GTIDs completed up to some LSN, and the fragmented transaction in progress there.
///
/// A fragmented transaction is complete at its last fragment. Its fragments share one term, and only no-ops and
/// memberships of that term may come between them. Any other entry abandons it.
struct LogGTIDTracker: Hashable, Sendable {
    var frontier = GTIDHighWaterMarks()
    private(set) var open: PartlyLoggedTransaction?

    init(frontier: GTIDHighWaterMarks = GTIDHighWaterMarks(), open: PartlyLoggedTransaction? = nil) {
        self.frontier = frontier
        self.open = open
    }

    mutating func apply(_ header: LogBatchHeader) {
        switch header.kind {
        case .noOp, .membership:
            if header.term != open?.term { open = nil }
        case .transactions:
            open = nil
            for range in header.gtidRanges { frontier.advance(to: range.lastGTID) }
        case .fragmentFirst:
            open = header.gtidRanges.first.map {
                PartlyLoggedTransaction(gtid: $0.firstGTID, term: header.term, first: header.first)
            }
        case .fragmentMiddle:
            if !continues(header) { open = nil }
        case .fragmentLast:
            if let run = open, continues(header) { frontier.advance(to: run.gtid) }
            open = nil
        }
    }

    /// Adds a batch's entries to the history, but only those up to `lsn`.
    mutating func apply(_ header: LogBatchHeader, through lsn: LSN) {
        if header.last <= lsn { return apply(header) }
        guard header.first <= lsn else { return }
        // `lsn` is inside the batch, and only batches of whole transactions have several entries.
        open = nil
        var rest = lsn.rawValue - header.first.rawValue + 1
        for range in header.gtidRanges where rest > 0 {
            let taken = min(rest, UInt64(range.count))
            frontier.advance(to: GTID(domain: range.domain, server: range.server, sequence: range.first + taken - 1))
            rest -= taken
        }
    }

    /// Whether the batch with `header` belongs to the fragmented transaction in progress.
    func continues(_ header: LogBatchHeader) -> Bool {
        guard let open else { return false }
        return open.term == header.term && header.gtidRanges.first?.firstGTID == open.gtid
    }

    /// The LSN at which `gtid` is complete, if the batch that comes next completes it.
    func completion(of gtid: GTID, by header: LogBatchHeader) -> LSN? {
        switch header.kind {
        case .transactions: header.lsn(of: gtid)
        case .fragmentLast: continues(header) && open?.gtid == gtid ? header.first : nil
        case .noOp, .membership, .fragmentFirst, .fragmentMiddle: nil
        }
    }
}

/// The highest GTID sequence number per (domain, server). An array, because a log sees few servers and the sparse index
/// requires new pairs to be added at the end.
struct GTIDHighWaterMarks: Hashable, Sendable {
    private(set) var marks: [GTID] = []

    /// How many (domain, server) pairs a log may know; it bounds a segment's header.
    static let marksMax = 16_384

    init() {}

    /// - Precondition: no (domain, server) occurs twice.
    init(marks: [GTID]) { self.marks = marks }

    init(_ state: GTIDState) { marks = state.gtids }

    subscript(domain: UInt32, server: UInt32) -> UInt64? {
        marks.first { $0.server == server && $0.domain == domain }?.sequence
    }

    mutating func advance(to gtid: GTID) {
        for index in marks.indices where marks[index].server == gtid.server && marks[index].domain == gtid.domain {
            marks[index].sequence = max(marks[index].sequence, gtid.sequence)
            return
        }
        marks.append(gtid)
    }

    /// Whether the sequence number recorded for `gtid`'s domain and server is at least `gtid`'s.
    func reaches(_ gtid: GTID) -> Bool { self[gtid.domain, gtid.server].map { $0 >= gtid.sequence } ?? false }

    func isCovered(by position: GTIDPosition) -> Bool { marks.allSatisfy(position.covers) }

    var state: GTIDState { GTIDState(marks) }
}
