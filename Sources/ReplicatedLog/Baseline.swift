import ClusterCore

/// The starting point of a log, like Raft's snapshot metadata: a copy of the database holds everything up to
/// `position`, and the log holds what follows.
public struct Baseline: Hashable, Sendable, Codable {
    /// The last log entry that the database copy includes. It is committed.
    public var position: LogPosition
    /// The cluster membership as of `position`.
    public var membership: MembershipRecord
    /// The GTID state of the database copy.
    public var state: GTIDState

    public init(position: LogPosition, membership: MembershipRecord, state: GTIDState) {
        self.position = position
        self.membership = membership
        self.state = state
    }
}
