import ClusterCore
import Logging

/// Keeps the segments' longest valid prefix after a crash, and truncates the rest unless it has committed entries.
struct LogRecovery {
    let store: SegmentStore
    let committed: LSN
    let logger: Logger

    struct RecoveredLog {
        let segments: [WALSegment]
        let history: LogGTIDTracker
        /// The active segment's open file.
        let file: any WALFileHandle
        let report: WALRecoveryReport
    }

    /// The longest valid prefix of the log, and the corruption that ends it.
    private struct ValidPrefix {
        var segments: [WALSegment] = []
        var history = LogGTIDTracker()
        var file: (any WALFileHandle)?
        /// The first corruption found, and the segment that contains it.
        var damage: (segment: LSN, what: SegmentLoader.Corruption)?
        /// The first LSNs of the segments after the valid prefix, ascending.
        var rest: [LSN] = []
    }

    func run() throws(WALError) -> RecoveredLog {
        let clock = ContinuousClock()
        let start = clock.now
        var prefix = try load()
        try checkCommitted(prefix)
        let cut = try truncateCorruption(&prefix)
        let file = try openNewest(&prefix)
        try rewriteAndSync(prefix.segments[prefix.segments.count - 1], file)
        let report = try report(prefix, cut: cut, duration: clock.now - start)
        if let cut {
            logger.warning(
                """
                write-ahead log: \(cut). A crash left an unfinished write at the end; no action is needed unless this \
                happens without a crash
                """)
        }
        return RecoveredLog(segments: prefix.segments, history: prefix.history, file: file, report: report)
    }

    private func load() throws(WALError) -> ValidPrefix {
        try store.removeUnfinished()
        let firsts = try store.list()
        let loader = SegmentLoader(store: store)
        var prefix = ValidPrefix()
        for (index, first) in firsts.enumerated() {
            if let damage = try take(first, loader, into: &prefix) {
                prefix.damage = (first, damage)
                let isKept = prefix.segments.last?.first == first
                prefix.rest = Array(firsts[(isKept ? index + 1 : index)...])
                break
            }
        }
        return prefix
    }

    /// Adds a segment's valid part to the prefix, and returns the corruption that follows it, if any.
    private func take(
        _ first: LSN, _ loader: SegmentLoader, into prefix: inout ValidPrefix
    ) throws(WALError) -> SegmentLoader.Corruption? {
        let loaded: SegmentLoader.LoadedSegment
        switch try loader.load(first) {
        case .success(let found): loaded = found
        case .failure(let damage): return damage
        }
        if let previous = prefix.segments.last {
            guard first == previous.last.next, loaded.segment.header.previousTerm == previous.lastTerm else {
                return SegmentLoader.Corruption(
                    offset: 0, bytes: loaded.segment.end,
                    reason: "it should continue LSN \(previous.last) of term \(previous.lastTerm)")
            }
            if previous.sealedAt == nil {
                prefix.segments[prefix.segments.count - 1].sealedAt = previous.header.created
            }
        }
        prefix.segments.append(loaded.segment)
        prefix.history = loaded.history
        prefix.file = loaded.file
        return loaded.damage
    }

    private func checkCommitted(_ prefix: ValidPrefix) throws(WALError) {
        let last = prefix.segments.last?.last ?? .zero
        if prefix.segments.isEmpty, let damage = prefix.damage, damage.segment > LSN(1), damage.segment > committed {
            // The oldest segment's header is lost, and with it the term and GTID state at which the log begins.
            throw .corrupt(
                segment: WALSegment.name(damage.segment), offset: 0, lsn: damage.segment, reason: damage.what.reason)
        }
        guard last < committed else { return }
        throw .corruptCommitted(
            segment: WALSegment.name(prefix.damage?.segment ?? prefix.segments.last?.first ?? LSN(1)),
            offset: prefix.damage?.what.offset ?? prefix.segments.last?.end ?? 0, lsn: last.next, committed: committed,
            reason: prefix.damage?.what.reason ?? "the log ends before it")
    }

    private func truncateCorruption(_ prefix: inout ValidPrefix) throws(WALError) -> WALRecoveryReport.TruncatedTail? {
        guard let damage = prefix.damage else { return nil }
        try store.remove(prefix.rest.reversed())
        if let newest = prefix.segments.last, newest.first == damage.segment, let file = prefix.file {
            try store.truncate(file, to: newest.end)
        }
        return WALRecoveryReport.TruncatedTail(
            segment: WALSegment.name(damage.segment), offset: damage.what.offset,
            after: prefix.segments.last?.last ?? .zero, bytes: damage.what.bytes,
            segmentsRemoved: prefix.rest.filter { $0 != damage.segment }.count, reason: damage.what.reason)
    }

    private func openNewest(_ prefix: inout ValidPrefix) throws(WALError) -> any WALFileHandle {
        if let file = prefix.file {
            let newest = prefix.segments.count - 1
            if prefix.segments[newest].sealedAt == nil { try reserveIfPossible(file) }
            prefix.segments[newest].fileBytes = try file.size()
            return file
        }
        let header = SegmentHeader(
            first: LSN(1), previousTerm: .zero, created: store.options.nowSeconds, history: LogGTIDTracker())
        let created = try store.create(header)
        prefix.segments = [created.segment]
        return created.file
    }

    /// Rewrites and syncs the active segment's tail. Only older segments and entries up to `committed` are known to
    /// have been synced.
    private func rewriteAndSync(_ newest: WALSegment, _ file: any WALFileHandle) throws(WALError) {
        let start = committed < newest.last ? newest.start(for: committed.next).offset : newest.end
        try store.rewriteAndSync(file, from: start, to: newest.sealedAt == nil ? newest.end : newest.fileBytes)
    }

    /// On a full disk the log must still open, so that old segments can be purged.
    private func reserveIfPossible(_ file: any WALFileHandle) throws(WALError) {
        do throws(WALError) {
            try store.reserve(file)
        } catch {
            guard case .diskFull = error else { throw error }
            logger.warning("write-ahead log: no space to reserve: \(error)")
        }
    }

    private func report(
        _ prefix: ValidPrefix, cut: WALRecoveryReport.TruncatedTail?, duration: Duration
    ) throws(WALError) -> WALRecoveryReport {
        let oldest = prefix.segments[0]
        let newest = prefix.segments[prefix.segments.count - 1]
        var termRuns = prefix.segments.flatMap(\.termRuns)
        if newest.last >= oldest.first, termRuns.first?.first != oldest.first {
            termRuns.insert(RaftTermStart(first: oldest.first, term: oldest.header.previousTerm), at: 0)
        }
        return WALRecoveryReport(
            base: oldest.first.previous, baseTerm: oldest.header.previousTerm, termRuns: termRuns, last: newest.last,
            memberships: try newestMemberships(prefix.segments), state: prefix.history.frontier.state, cut: cut,
            duration: duration)
    }

    private static let membershipsMax = 4
    private static let membershipWindowBytes = 32 << 10

    private func newestMemberships(_ segments: [WALSegment]) throws(WALError) -> [MembershipRecord] {
        var records: [MembershipRecord] = []
        for segment in segments.reversed() {
            for lsn in segment.memberships.reversed() where records.count < Self.membershipsMax {
                records.append(try membership(at: lsn, in: segment))
            }
        }
        return records.reversed()
    }

    private func membership(at lsn: LSN, in segment: WALSegment) throws(WALError) -> MembershipRecord {
        let start = segment.start(for: lsn).offset
        let file = try store.open(segment.first)
        var scanner = SegmentBatchReader(
            file, from: start, to: segment.end, windowBytes: Self.membershipWindowBytes, cipher: nil)
        let batch: LogBatch?
        do throws(WALError) {
            while let header = try scanner.peekHeader(), header.first < lsn { scanner.skip(header) }
            batch = try scanner.next()
        } catch {
            throw error.reading(segment, at: scanner.offset, lsn: lsn)
        }
        guard let batch, batch.first == lsn, let membership = try batch.membership() else {
            throw .corrupt(
                segment: segment.name, offset: scanner.offset, lsn: lsn, reason: "a membership entry was expected")
        }
        return MembershipRecord(position: RaftLogPosition(lsn: lsn, term: batch.term), membership: membership)
    }
}

/// The state of the log that recovery found when opening it.
public struct WALRecoveryReport: Sendable {
    /// The LSN before the oldest retained entry, and its term.
    public let base: LSN
    public let baseTerm: Term
    /// Where each term begins among the retained entries. The first run starts at the oldest entry.
    public let termRuns: [RaftTermStart]
    public let last: LSN
    /// The newest memberships in the log, ascending, at most four; those before may have been purged.
    public let memberships: [MembershipRecord]
    /// The GTID state at the end of the log.
    public let state: GTIDState
    /// The corrupt tail that recovery removed; nil if the log was intact.
    public let cut: TruncatedTail?
    public let duration: Duration

    public struct TruncatedTail: Hashable, Sendable, CustomStringConvertible {
        /// The name of the segment file with the first invalid batch.
        public let segment: String
        public let offset: UInt64
        /// The LSN of the last valid entry.
        public let after: LSN
        /// Bytes removed from the segment, excluding preallocated space.
        public let bytes: UInt64
        public let segmentsRemoved: Int
        public let reason: String

        public var description: String {
            "cut after LSN \(after): \(bytes) bytes of \(segment) from offset \(offset) on (\(reason))"
                + (segmentsRemoved > 0 ? ", and \(segmentsRemoved) later segments" : "")
        }
    }
}
