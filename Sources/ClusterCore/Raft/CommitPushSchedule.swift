/// When a leader sends its commit index in an append without entries.
///
/// A follower's database applies nothing before it knows of the commit, and its readers may be waiting. But under a
/// steady load the next entries carry the index for free, whereas a push costs every follower a round trip.
struct CommitPushSchedule: Sendable {
    /// The minimum time between pushes, and how long a steady load gets to carry the index. In nanoseconds.
    static let interval: UInt64 = 5_000_000
    /// A load is steady after this many commits without a pause. A client that waits for a follower before its next
    /// write is thus delayed once in so many writes.
    static let steadyCommits = 32
    private static let pause: UInt64 = 20_000_000

    /// Nil if no push is pending.
    private(set) var due: Instant?
    private var lastPush = Instant.zero
    private var lastCommit = Instant.zero
    private var streak = 0
    /// Whether an append has carried the current commit index.
    private var isCarried = true

    mutating func committed(_ now: Instant) {
        streak = now.nanoseconds(since: lastCommit) < Self.pause ? streak + 1 : 0
        if due == nil || isCarried {
            due = (streak >= Self.steadyCommits ? now : lastPush).advanced(byNanoseconds: Self.interval)
        }
        (lastCommit, isCarried) = (now, false)
    }

    mutating func carried() { isCarried = true }

    /// Whether to push now to the followers that lack the index.
    mutating func takeIfDue(_ now: Instant) -> Bool {
        guard let due, now >= due else { return false }
        if streak >= Self.steadyCommits, !isCarried { streak = 0 }
        (self.due, lastPush) = (nil, now)
        return true
    }
}
