/// An entry by LSN and term. Two logs that hold an entry of the same LSN and term are equal up to it (Raft, section 5.3).
public struct RaftLogPosition: Sendable, Hashable, Codable, CustomStringConvertible {
    public var lsn: LSN
    public var term: Term

    public init(lsn: LSN, term: Term) {
        self.lsn = lsn
        self.term = term
    }

    public static let zero = RaftLogPosition(lsn: .zero, term: .zero)

    public var description: String { "\(lsn)@\(term)" }

    /// Whether a log that ends here is at least as up to date as one that ends at `other` (Raft, section 5.4.1).
    public func isUpToDate(with other: RaftLogPosition) -> Bool { (term, lsn) >= (other.term, other.lsn) }
}

/// A batch without its payload: consecutive entries of one term. The leader creates it once, and it is stored
/// atomically and never split, so two logs can diverge only at a batch boundary.
///
/// A no-op or a membership change is always alone in its batch.
public struct LogBatchDescriptor: Sendable, Hashable {
    public var first: LSN
    /// The number of entries in the batch; at least 1.
    public var count: Int
    public var term: Term
    /// The payload size. Raft does not interpret it.
    public var bytes: Int
    /// The new membership, if the batch is a membership change.
    public var membership: Membership?

    public init(first: LSN, count: Int, term: Term, bytes: Int, membership: Membership? = nil) {
        self.first = first
        self.count = count
        self.term = term
        self.bytes = bytes
        self.membership = membership
    }

    public var last: LSN { LSN(first.rawValue + UInt64(count) - 1) }
    public var end: RaftLogPosition { RaftLogPosition(lsn: last, term: term) }

    /// Whether all fields are in range. Descriptors received from peers are untrusted.
    var isWellFormed: Bool {
        count >= 1 && count <= Int(Int32.max) && first > .zero && first.rawValue <= UInt64(Int64.max) && bytes >= 0
            && (membership == nil || count == 1)
    }
}

public struct RaftTermStart: Sendable, Hashable {
    public var first: LSN
    public var term: Term

    public init(first: LSN, term: Term) {
        self.first = first
        self.term = term
    }
}

public enum LogTermMapError: Error, Hashable {
    /// The runs do not rise in LSN and term, or do not start right after the base, or lie beyond the last LSN.
    case runsOutOfOrder(base: RaftLogPosition, runs: [RaftTermStart], last: LSN)
}

/// Maps LSNs to terms, which is all that Raft knows of a log. Grows with the number of terms, not entries.
public struct LogTermMap: Sendable, Hashable {
    /// The entry before the first one kept; ``RaftLogPosition/zero`` when nothing was ever removed.
    public private(set) var base: RaftLogPosition
    /// Where each term begins, in log order. The first run starts right after the base.
    public private(set) var runs: [RaftTermStart]
    /// The last entry's LSN, or the base LSN if the log is empty.
    public private(set) var last: LSN

    /// An empty log.
    public init(base: RaftLogPosition = .zero) {
        self.base = base
        runs = []
        last = base.lsn
    }

    public init(base: RaftLogPosition, runs: [RaftTermStart], last: LSN) throws(LogTermMapError) {
        self.init(base: base)
        let error = LogTermMapError.runsOutOfOrder(base: base, runs: runs, last: last)
        guard last >= base.lsn, runs.isEmpty == (last == base.lsn) else { throw error }
        guard last.rawValue <= UInt64(Int64.max) else { throw error }
        for (index, run) in runs.enumerated() {
            let isNext = index == 0 ? run.first == base.lsn.next : run.first > runs[index - 1].first
            guard isNext, run.first <= last, run.term >= lastTerm else { throw error }
            self.last = run.first
            if run.term > lastTerm || self.runs.isEmpty { self.runs.append(run) }
        }
        self.last = last
    }

    public var lastTerm: Term { runs.last?.term ?? base.term }
    public var end: RaftLogPosition { RaftLogPosition(lsn: last, term: lastTerm) }

    /// The term of the entry at `lsn`; nil if it is beyond the end or was purged.
    public func term(at lsn: LSN) -> Term? {
        guard lsn <= last, lsn >= base.lsn else { return nil }
        if let run = runs.last, lsn >= run.first { return run.term }
        return runIndex(at: lsn).map { runs[$0].term } ?? base.term
    }

    public func contains(_ position: RaftLogPosition) -> Bool { term(at: position.lsn) == position.term }

    /// The term runs that cover `first` through `last`. The first run is clipped to start at `first`.
    func runs(from first: LSN, through last: LSN) -> [RaftTermStart] {
        guard let term = term(at: first) else { return [] }
        return [RaftTermStart(first: first, term: term)] + runs.filter { $0.first > first && $0.first <= last }
    }

    /// The last entry shared with another log, given that log's term runs up to `last`; nil if they include none.
    ///
    /// Two logs with entries of the same term agree until one of the two runs ends (Raft, section 5.3).
    func lastCommon(with others: [RaftTermStart], through last: LSN) -> LSN? {
        var end = last
        for other in others.reversed() {
            let own = latest(atOrBefore: end, termAtMost: other.term)
            if own.term == other.term, own.lsn >= other.first, own.lsn <= end { return own.lsn }
            end = other.first.previous
        }
        return nil
    }

    /// The last term boundary before `lsn`, which is always a batch boundary too; nil if it was purged.
    func edge(before lsn: LSN) -> LSN? {
        guard let run = runs.last(where: { $0.first < lsn }) else { return nil }
        return run.first.previous
    }

    /// The last entry at or before `lsn` whose term is not above `term`; the base when there is none.
    private func latest(atOrBefore lsn: LSN, termAtMost term: Term) -> RaftLogPosition {
        var end = min(lsn, last)
        guard var index = runIndex(at: end) else { return base }
        while runs[index].term > term {
            guard index > 0 else { return base }
            end = runs[index].first.previous
            index -= 1
        }
        return RaftLogPosition(lsn: end, term: runs[index].term)
    }

    /// - Precondition: `term` is at least the last entry's term.
    mutating func append(count: Int, term: Term) {
        precondition(term >= lastTerm && count > 0, "cannot append \(count) entries of term \(term) after \(end)")
        if runs.last?.term != term { runs.append(RaftTermStart(first: last.next, term: term)) }
        last = last + count
    }

    mutating func truncate(after lsn: LSN) {
        precondition(lsn >= base.lsn, "cannot truncate after \(lsn): the log starts after \(base)")
        guard lsn < last else { return }
        last = lsn
        while let run = runs.last, run.first > lsn { runs.removeLast() }
    }

    /// Removes the log's prefix up to and including `lsn`.
    mutating func trim(through lsn: LSN) {
        guard lsn > base.lsn, let term = term(at: lsn) else { return }
        base = RaftLogPosition(lsn: lsn, term: term)
        guard lsn < last else { return runs.removeAll() }
        let keep = runIndex(at: lsn.next) ?? 0
        runs.removeFirst(keep)
        runs[0].first = lsn.next
    }

    /// The run that holds `lsn`, by binary search; nil when it lies at or before the base.
    private func runIndex(at lsn: LSN) -> Int? {
        var low = 0
        var high = runs.count
        while low < high {
            let middle = (low + high) / 2
            if runs[middle].first <= lsn { low = middle + 1 } else { high = middle }
        }
        return low == 0 ? nil : low - 1
    }
}
