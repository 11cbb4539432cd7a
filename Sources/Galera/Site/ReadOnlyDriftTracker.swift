import ClusterCore

/// Notices when another program or a person changes a node's `read_only`, and when that keeps happening.
struct ReadOnlyDriftTracker {
    /// The value that the agent required and knew to be in force, and since when; nil after a restart of the node.
    private var settled: (isReadOnly: Bool, at: Instant)?
    private var changes: [Instant] = []

    /// mariadb-operator resets `read_only` every five minutes, so its third time falls into this window.
    static let window: Duration = .seconds(20 * 60)
    private static let conflictChangesMin: Int = 3

    mutating func settle(isReadOnly: Bool, at now: Instant) { settled = (isReadOnly, now) }
    mutating func forget() { settled = nil }

    /// Takes the result of a probe, and returns whether it shows a new change that the agent did not make.
    ///
    /// - Parameter required: Nil while the agent leaves the node as it is.
    mutating func observe(isReadOnly: Bool, required: Bool?, probedAt: Instant) -> Bool {
        // A probe that began before the agent's own statement returned may show either value.
        if let settled, settled.at > probedAt { return false }
        let wasAsRequired: Bool = required != nil && settled?.isReadOnly == required
        settled = isReadOnly == required ? (isReadOnly, probedAt) : nil
        return wasAsRequired && settled == nil
    }

    mutating func recordReversal(at now: Instant) { changes = changes.suffix(Self.conflictChangesMin - 1) + [now] }

    /// Whether the agent has had to undo several changes recently.
    func isInConflict(now: Instant) -> Bool {
        changes.count { now.duration(since: $0) < Self.window } >= Self.conflictChangesMin
    }
}
