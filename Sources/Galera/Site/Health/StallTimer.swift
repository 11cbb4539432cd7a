import ClusterCore

/// Measures how long pending work has made no progress, to distinguish a stall from slowness.
struct StallTimer {
    private var since: (progress: String, at: ClusterCore.Instant)?

    /// - Parameter progress: Any text that changes with each step of progress; nil when no work is pending.
    /// - Returns: The time since `progress` last changed.
    mutating func observe(_ progress: String?, now: ClusterCore.Instant) -> Duration {
        guard let progress else {
            since = nil
            return .zero
        }
        if since?.progress != progress { since = (progress, now) }
        return since.map { now - $0.at } ?? .zero
    }
}
