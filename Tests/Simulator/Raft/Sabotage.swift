/// Ways to break a node on purpose: the simulator is worth something only if it finds them.
enum Sabotage: String, CaseIterable, Sendable {
    /// Reports batches durable when they are written, before they are synced.
    case acknowledgesBeforeSync
    /// Keeps the term in a crash, but not the vote.
    case forgetsVote
    /// Takes what a majority holds as committed, whatever its term (Raft, figure 8).
    case commitsOldTermsByCount
    /// Votes for candidates whose log is behind.
    case votesForAnyLog
    /// Adds batches without comparing the entry before them.
    case skipsConsistencyCheck
    /// Votes, and lets others know, before the vote is on disk.
    case sendsBeforePersisting
    /// Loses acknowledged entries in a restart, and continues as the same member.
    case restartsWithoutLog
    /// Does not notice that writes failed.
    case ignoresFailedWrites
    /// Acknowledges writes while the previous leader's lease may still be valid.
    case ignoresOldLease
    /// Continues with a half-reset log after a crash during baseline installation.
    case forgetsInstalling

    /// A seed known to detect this sabotage, which is tried first.
    var likelySeed: UInt64 {
        switch self {
        case .acknowledgesBeforeSync, .restartsWithoutLog, .ignoresFailedWrites: 1
        case .sendsBeforePersisting: 3
        case .votesForAnyLog, .skipsConsistencyCheck: 5
        case .forgetsInstalling: 39
        case .forgetsVote: 94
        case .ignoresOldLease: 196
        case .commitsOldTermsByCount: 955
        }
    }

    var isAboutVotes: Bool {
        switch self {
        case .forgetsVote, .sendsBeforePersisting: true
        case .acknowledgesBeforeSync, .commitsOldTermsByCount, .votesForAnyLog, .skipsConsistencyCheck,
            .restartsWithoutLog, .ignoresFailedWrites, .ignoresOldLease, .forgetsInstalling:
            false
        }
    }
}
