/// The fixed settings of one node's Raft instance.
public struct RaftSettings: Sendable, Hashable {
    /// The local node's number.
    public var node: NodeNumber
    /// The range of the randomised election timeout. The minimum is also how long a follower refuses votes after leader
    /// contact, and how long a leader stays without a quorum.
    public var electionTimeoutMin: Duration
    public var electionTimeoutMax: Duration
    /// The maximum time between heartbeats, well below `electionTimeoutMin`. Shortened if the leader lease requires it.
    public var heartbeatInterval: Duration
    /// If set, elections start only through ``RaftInput/campaign`` or a leadership transfer.
    public var disableAutoElection: Bool
    /// Seeds the randomised election timeouts. Must differ between nodes and between restarts.
    public var seed: UInt64

    public init(
        node: NodeNumber, electionTimeoutMin: Duration = .milliseconds(1_000),
        electionTimeoutMax: Duration = .milliseconds(2_000), heartbeatInterval: Duration = .milliseconds(200),
        disableAutoElection: Bool = false, seed: UInt64
    ) {
        self.node = node
        self.electionTimeoutMin = electionTimeoutMin
        self.electionTimeoutMax = electionTimeoutMax
        self.heartbeatInterval = heartbeatInterval
        self.disableAutoElection = disableAutoElection
        self.seed = seed
    }
}

/// Raft's timeouts in nanoseconds, derived from the configuration and clamped to be consistent.
struct RaftTiming: Sendable {
    let electionMin: UInt64
    let electionMax: UInt64
    let heartbeat: UInt64
    /// The leader lease that an answered heartbeat grants, at most ``Raft/leaseMax``.
    let lease: UInt64
    /// How long a leader elected during its predecessor's lease withholds acknowledgements: the lease plus a margin for
    /// clock drift.
    let leaseWait: UInt64
    /// The maximum random delay before a follower campaigns after its leader's process exits.
    let leaderExitJitter: UInt64 = 40_000_000
    /// How long a standby site's feeder may be silent, or make no progress, before it is replaced.
    var feederSilence: UInt64 { 2 * lease }
    var feederStall: UInt64 { 20 * lease }
    /// How long the primary site must be silent before a takeover. Its leader stops acknowledging commits after half of
    /// this.
    var siteSilence: UInt64 { max(electionMax, 2 * electionMin) }

    init(_ configuration: RaftSettings) {
        electionMin = max(configuration.electionTimeoutMin.wholeNanoseconds, 1)
        electionMax = max(configuration.electionTimeoutMax.wholeNanoseconds, electionMin + 1)
        lease = min(electionMin, Raft.leaseMax.wholeNanoseconds)
        // Send heartbeats often enough that the lease does not expire between them.
        heartbeat = max(min(configuration.heartbeatInterval.wholeNanoseconds, lease / 3), 1)
        leaseWait = lease + lease / 20
    }
}
