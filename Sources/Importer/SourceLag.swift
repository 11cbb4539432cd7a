import ClusterCore

/// How long the cluster has lacked something of the source. While clients write, it always lacks the newest transaction.
struct SourceLag {
    private static let seenMax = 1_000
    /// Where the source was, and when that was first seen; only what the cluster lacks.
    private var seen: [(position: GTIDPosition, at: ContinuousClock.Instant)] = []

    /// Nil while the cluster has what the source had when it was last looked at.
    private(set) var since: ContinuousClock.Instant?

    mutating func note(_ source: GTIDPosition, applied: GTIDPosition, at now: ContinuousClock.Instant) {
        seen.removeAll { applied.covers($0.position) }
        since = seen.first?.at
        // The oldest ones count.
        if !applied.covers(source), seen.count < Self.seenMax { seen.append((source, now)) }
    }
}
