import ClusterCore

/// The entries that a replica has received and not applied.
///
/// A replica stores all that it gets in its relay log. A bound on that backlog lets the shape of the batches follow the
/// replica's load without a restart of the channel.
struct ApplierBacklog {
    private struct Mark {
        let gtid: GTID
        /// How many entries were sent up to and including this one.
        let count: UInt64
        let overlapsReads: Bool
    }

    private var marks: [Mark] = []
    private var sentCount: UInt64 = 0
    private var appliedCount: UInt64 = 0
    private var entriesMax: UInt64 = entriesMin

    private static let markInterval: UInt64 = 256
    static let entriesMin: UInt64 = 16_384
    /// The backlog lasts for this many probes at the replica's recent rate.
    private static let probesCovered: UInt64 = 4

    var isFull: Bool { sentCount - appliedCount >= entriesMax }
    /// Whether the batches that the replica is applying now are sized to overlap their reads; nil if it has caught up.
    var overlapsReads: Bool? { marks.first?.overlapsReads }

    mutating func didSend(_ gtid: GTID, overlapsReads: Bool) {
        sentCount += 1
        guard sentCount.isMultiple(of: Self.markInterval) else { return }
        marks.append(Mark(gtid: gtid, count: sentCount, overlapsReads: overlapsReads))
    }

    mutating func applierReached(_ position: GTIDPosition) {
        guard let last = marks.lastIndex(where: { position.covers($0.gtid) }) else { return }
        let progress: UInt64 = marks[last].count - appliedCount
        appliedCount = marks[last].count
        marks.removeFirst(last + 1)
        entriesMax = max(Self.entriesMin, progress * Self.probesCovered, entriesMax / 8 * 7)
    }
}
