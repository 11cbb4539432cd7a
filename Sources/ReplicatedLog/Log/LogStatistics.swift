extension Log {
    /// Counters of the log's writes and syncs since it was opened.
    public struct Statistics: Hashable, Sendable {
        /// The number of group commits, each with one sync.
        public internal(set) var groups: UInt64 = 0
        public internal(set) var batches: UInt64 = 0
        public internal(set) var bytes: UInt64 = 0
        /// The total time spent writing and syncing.
        public internal(set) var time: Duration = .zero
        /// The duration of the slowest group commit.
        public internal(set) var slowest: Duration = .zero

        /// The upper bounds, in seconds, of the histogram buckets in ``timeCounts``.
        public static let timeBounds = [
            0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5,
        ]
        /// A histogram of group commit durations. The last bucket counts those above all bounds.
        public internal(set) var timeCounts = [UInt64](repeating: 0, count: timeBounds.count + 1)

        mutating func add(batches: Int, bytes: Int, time: Duration) {
            groups += 1
            self.batches += UInt64(batches)
            self.bytes += UInt64(bytes)
            self.time += time
            slowest = max(slowest, time)
            let seconds = time / .seconds(1)
            timeCounts[Self.timeBounds.firstIndex { seconds <= $0 } ?? Self.timeBounds.count] += 1
        }
    }
}
