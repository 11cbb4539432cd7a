import ClusterCore

/// The state of the log that recovery found when opening it.
public struct Recovery: Sendable {
    /// The LSN before the oldest retained entry, and its term.
    public let base: LSN
    public let baseTerm: Term
    /// Where each term begins among the retained entries. The first run starts at the oldest entry.
    public let termRuns: [TermRun]
    public let last: LSN
    /// The newest memberships in the log, ascending, at most four; those before may have been purged.
    public let memberships: [MembershipRecord]
    /// The GTID state at the end of the log.
    public let state: GTIDState
    /// The corrupt tail that recovery removed; nil if the log was intact.
    public let cut: Cut?
    public let duration: Duration

    public struct Cut: Hashable, Sendable, CustomStringConvertible {
        /// The name of the segment file with the first invalid batch.
        public let segment: String
        public let offset: UInt64
        /// The LSN of the last valid entry.
        public let after: LSN
        /// Bytes removed from the segment, excluding preallocated space.
        public let bytes: UInt64
        /// How many later segments were removed.
        public let segmentsRemoved: Int
        public let reason: String

        public var description: String {
            "cut after LSN \(after): \(bytes) bytes of \(segment) from offset \(offset) on (\(reason))"
                + (segmentsRemoved > 0 ? ", and \(segmentsRemoved) later segments" : "")
        }
    }
}

extension Recovery {
    /// The report for an empty log that starts at `baseline`.
    init(empty baseline: Baseline) {
        self.init(
            base: baseline.position.lsn, baseTerm: baseline.position.term, termRuns: [], last: baseline.position.lsn,
            memberships: [], state: baseline.state, cut: nil, duration: .zero)
    }
}
