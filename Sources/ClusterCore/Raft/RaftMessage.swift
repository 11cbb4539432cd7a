/// A Raft message between members. Appends use the bulk session; all others use the control connection and may overtake
/// them.
///
/// Any message may be delayed, duplicated, reordered or lost.
public enum RaftMessage: Sendable, Hashable {
    case voteRequest(VoteRequest)
    case voteReply(VoteReply)
    case append(AppendEntries)
    case appendReply(AppendReply)
    case heartbeat(RaftHeartbeat)
    case heartbeatReply(RaftHeartbeatReply)
    case timeoutNow(TimeoutNow)
    case standby(LogForwardingControlMessage)

    /// Whether the message is sent on the bulk session rather than the control connection.
    public var isBulk: Bool {
        switch self {
        case .append: true
        case .voteRequest, .voteReply, .appendReply, .heartbeat, .heartbeatReply, .timeoutNow, .standby: false
        }
    }
}

/// RequestVote (Raft, section 5.2) or PreVote (thesis, section 9.6).
public struct VoteRequest: Sendable, Hashable {
    /// The term that the candidate campaigns for. In a pre-vote it is the candidate's term plus one.
    public var round: Term
    public var isPreVote: Bool
    /// The end of the candidate's log.
    public var last: RaftLogPosition
    /// Set for a leadership transfer or forced election: voters then ignore a live leader (thesis, section 4.2.3).
    public var overridesLeader: Bool

    public init(round: Term, isPreVote: Bool, last: RaftLogPosition, overridesLeader: Bool) {
        self.round = round
        self.isPreVote = isPreVote
        self.last = last
        self.overridesLeader = overridesLeader
    }
}

public enum VoteRefusal: UInt8, Sendable, Hashable, CaseIterable {
    /// The voter heard from a leader within the minimal election timeout, or leads itself.
    case leaderIsAlive = 1
    /// The candidate's log ends before the voter's.
    case logIsBehind = 2
    case votedForAnother = 3
    /// The voter has seen a later term.
    case termIsOver = 4
}

public struct VoteReply: Sendable, Hashable {
    /// The voter's term after processing the request.
    public var term: Term
    /// The term for which the vote was requested.
    public var round: Term
    public var isPreVote: Bool
    /// Why the vote was refused; nil if it was granted.
    public var refusal: VoteRefusal?
    /// Set on a granted vote if the previous leader's lease may still be valid.
    public var overtakesLease: Bool

    public init(term: Term, round: Term, isPreVote: Bool, refusal: VoteRefusal?, overtakesLease: Bool = false) {
        self.term = term
        self.round = round
        self.isPreVote = isPreVote
        self.refusal = refusal
        self.overtakesLease = overtakesLease
    }
}

/// AppendEntries (Raft, section 5.3). Without batches it asks whether the logs agree at `prev`, and tells the commit index.
public struct AppendEntries: Sendable, Hashable {
    /// The leader's term.
    public var term: Term
    /// The entry before the first batch.
    public var prev: RaftLogPosition
    /// Descriptors of consecutive batches. Their payloads are sent with the message, in the same order.
    public var batches: [LogBatchDescriptor]
    /// The leader's commit index, which may lie beyond what this message carries.
    public var commit: LSN
    /// Whether a standby site's feeder forwarded this append, instead of the leader sending it.
    public var isForwarded: Bool

    public init(
        term: Term, prev: RaftLogPosition, batches: [LogBatchDescriptor], commit: LSN, isForwarded: Bool = false
    ) {
        self.isForwarded = isForwarded
        self.term = term
        self.prev = prev
        self.batches = batches
        self.commit = commit
    }
}

public struct AppendReply: Sendable, Hashable {
    public enum Verdict: Sendable, Hashable {
        /// The logs are equal up to `received`, of which everything up to `durable` is on the follower's disk.
        case accepted(durable: LSN, received: LSN)
        /// The follower's log does not contain `prev`. `runs` lists its terms from its commit index to `last` (at most
        /// `prev`), limited to the newest ``runsMax``. The leader can thus find the divergence, a batch boundary, in
        /// one round trip.
        case rejected(prev: LSN, runs: [RaftTermStart], last: LSN)
    }

    /// The maximum number of term runs in a rejection.
    public static let runsMax = 64

    /// The follower's term.
    public var term: Term
    public var verdict: Verdict

    public init(term: Term, verdict: Verdict) {
        self.term = term
        self.verdict = verdict
    }
}

/// The leader's periodic message, which prevents elections and carries the commit index.
public struct RaftHeartbeat: Sendable, Hashable {
    public var term: Term
    /// The leader's commit index, even beyond the follower's log, which shows it its lag (``Raft/isSettled``).
    public var commit: LSN
    /// The leader's clock at sending, echoed in the reply.
    public var sentAt: Instant
    /// When the leader's lease expires, on the follower's clock; in the past if there is none. Nil from older releases.
    public var trustedUntil: Instant?

    public init(term: Term, commit: LSN, sentAt: Instant, trustedUntil: Instant? = nil) {
        self.term = term
        self.commit = commit
        self.sentAt = sentAt
        self.trustedUntil = trustedUntil
    }
}

public struct RaftHeartbeatReply: Sendable, Hashable {
    /// The follower's term.
    public var term: Term
    /// ``RaftHeartbeat/sentAt`` of the heartbeat that this answers.
    public var sentAt: Instant
    /// The follower's durable and received LSNs, as in an append reply. They make up for lost replies.
    public var durable: LSN
    public var received: LSN
    /// Whether the follower's database could serve, were it to take over.
    public var mayLead: Bool
    /// The follower's clock at sending, the basis of ``RaftHeartbeat/trustedUntil``. Nil for an older release's leader.
    public var clock: Instant?

    public init(
        term: Term, sentAt: Instant, durable: LSN, received: LSN, mayLead: Bool, clock: Instant? = nil
    ) {
        self.term = term
        self.sentAt = sentAt
        self.durable = durable
        self.received = received
        self.mayLead = mayLead
        self.clock = clock
    }
}

/// The leader asks this node, whose log is complete, to take over (thesis, section 3.10).
public struct TimeoutNow: Sendable, Hashable {
    public var term: Term

    public init(term: Term) { self.term = term }
}
