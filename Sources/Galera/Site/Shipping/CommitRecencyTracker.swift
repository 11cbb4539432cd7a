import ClusterCore

/// Decides whether the present time can stand for a transaction's commit time, as point-in-time restore assumes.
///
/// Galera commits without the agent, so a captured transaction may be hours old. It is known to be recent only if a
/// recent probe found the cluster without it.
struct CommitRecencyTracker {
    /// When each recent probe began, and the cluster's last sequence number that it found.
    private var probes: [(at: Instant, sequence: UInt64)] = []
    private let ageMax: Duration

    /// - Parameter flushInterval: How long the capture may gather a batch.
    init(probeInterval: Duration, flushInterval: Duration) {
        ageMax = max(.seconds(1), probeInterval * 2) + flushInterval
    }

    mutating func probed(sequence: UInt64, at start: Instant) {
        probes.removeAll { [ageMax] in $0.at + ageMax < start }
        probes.append((start, sequence))
    }

    func isRecent(_ gtid: GTID, now: Instant) -> Bool {
        probes.contains { $0.sequence < gtid.sequence && now <= $0.at + ageMax }
    }
}
