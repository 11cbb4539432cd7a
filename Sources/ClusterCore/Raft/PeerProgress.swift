/// The leader's replication mode for one peer, as in etcd.
public enum RaftProgressState: String, Sendable, Hashable, Codable {
    /// The last matching entry is unknown, so the leader sends one append at a time.
    case probe
    /// The logs agree: appends are sent without waiting for answers.
    case replicate
    /// The peer needs entries that the leader no longer keeps.
    case needsProvision
}

/// The leader's record of one peer's replication progress.
public struct PeerProgress: Sendable {
    public let peer: NodeNumber
    /// Whether the peer counts towards the quorum.
    public internal(set) var votes: Bool
    public internal(set) var state: RaftProgressState = .probe
    /// Raft's matchIndex: the peer's log is durable and equal to the leader's up to this LSN.
    public internal(set) var match: LSN = .zero
    /// Raft's nextIndex: the next entry to send to the peer.
    public internal(set) var next: LSN
    /// When the peer last replied; nil if it has not in this term.
    public internal(set) var lastContact: Instant?

    /// Whether the peer's database could serve as primary, according to its last heartbeat reply.
    public internal(set) var mayLead: Bool?

    /// The send time of the newest heartbeat that the peer answered. Initially the time when tracking began.
    var confirmed: Instant
    /// The send time of the newest answered heartbeat. Unlike `confirmed`, nil until the peer really answers.
    var answeredHeartbeat: Instant?
    /// The peer's clock in its newest heartbeat reply: a lower bound of its current time.
    var clock: Instant?
    /// The last matching LSN in the latest heartbeat reply. If it stalls short of what was sent, appends were lost.
    var received: LSN = .zero
    /// The commit index sent in the last append.
    var commitSent: LSN = .zero
    /// Whether the peer must be sent the commit index even without new entries.
    var owesCommit = false
    /// Whether a probing append is in flight.
    var isProbing = false
    /// Whether the last probe went unanswered and must be repeated without entries.
    var repeatsProbe = false
    /// Whether to send an empty append, which shows how far the peer's log matches.
    var checksArrival = false
    var standby = LogForwardingProgress()

    init(peer: NodeNumber, votes: Bool, next: LSN, now: Instant) {
        self.peer = peer
        self.votes = votes
        self.next = next
        confirmed = now
    }

    func mustSendCommit(_ committed: LSN) -> Bool { owesCommit && !standby.isFed && commitSent < committed }

    /// Whether a heartbeat reply that reports a match through `matched` leaves the end of the peer's log in doubt.
    func needsEmptyAppend(afterReporting matched: LSN) -> Bool {
        switch state {
        // Appends may still be in flight, but if none arrived since the last heartbeat they may be lost.
        case .replicate: matched < next.previous && matched <= received
        // A peer that was provisioned with entries of an earlier era reports no match once it has restarted.
        case .needsProvision: matched == .zero
        case .probe: false
        }
    }

    mutating func probe(from next: LSN) {
        state = .probe
        self.next = next
        isProbing = false
        repeatsProbe = false
        checksArrival = false
    }

    mutating func replicate(from next: LSN) {
        state = .replicate
        self.next = next
        isProbing = false
        repeatsProbe = false
    }
}

/// The volatile state that a node has only while it is the Raft leader.
struct RaftLeaderState: Sendable {
    struct LeadershipTransfer: Sendable {
        let target: NodeNumber
        let deadline: Instant
    }

    /// The progress of all other members, sorted by node number.
    var peers: [PeerProgress]
    /// The LSN of the first entry in this leader's term.
    let noOp: LSN
    /// No commit is acknowledged before this time, because the previous leader's lease may still be valid.
    var confirmsFrom = Instant.zero
    /// No commit is acknowledged from this time on, because a standby site may take over.
    var siteLeaseUntil = Instant.zero
    let since: Instant
    var heartbeatDue: Instant
    var commitPush = CommitPushSchedule()
    var transfer: LeadershipTransfer?
    /// A reusable buffer for sorting match indexes, so that computing the commit index does not allocate.
    var scratch: [UInt64] = []
}
