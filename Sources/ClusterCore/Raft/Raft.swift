/// One node's Raft state machine: events in, effects out, with no clock, unseeded randomness or I/O.
///
/// Comments cite D. Ongaro, J. Ousterhout: "In Search of an Understandable Consensus Algorithm" (extended version,
/// 2014) as *Raft*, and D. Ongaro: "Consensus: Bridging Theory and Practice" (2014) as *thesis*. Specific to this
/// implementation:
///
/// - The log's unit is the batch (``LogBatchDescriptor``). Raft never sees payloads, and remembers only where terms begin.
/// - Only entries reported as durable (``RaftInput/durable(_:)``) count towards a quorum, on followers and the leader
///   alike. So a leader may send a batch while still writing it (thesis, section 10.2.1).
/// - Replication is pulled: when a link has capacity, the caller asks for the next append, attaches batches and reports
///   what it sent.
public struct Raft: Sendable {
    public let node: NodeNumber
    let timing: RaftTiming
    let electsAutomatically: Bool
    var random: SplitMix64

    public internal(set) var hardState: HardState
    public internal(set) var role = RaftRole.follower
    /// The current term's leader, if known.
    public internal(set) var leader: NodeNumber?
    public internal(set) var log: LogTermMap
    /// The last LSN that is synced to the local disk.
    public internal(set) var durable: LSN
    public internal(set) var committed: LSN
    /// The LSN at which locally committed entries conflict with the leader's; see ``RaftOperatorNotice/diverged(at:leader:)``.
    public internal(set) var divergedAt: LSN?
    public internal(set) var mayLead = true

    var memberships: MembershipHistory
    /// When this node starts an election, unless a leader contacts it first.
    var electionDeadline: Instant
    var follower: FollowerState
    var election: Election?
    var leadership: RaftLeaderState?
    var takeover = SiteTakeoverState()

    /// Restores a node from its persistent state.
    /// - Parameter hardState: The stored term and vote. The log's last term overrides it if higher, as after
    ///   provisioning.
    /// - Parameter log: The recovered log, all of which is durable.
    /// - Parameter memberships: At least the last committed membership and all later ones; empty on a joining node.
    ///   Records after the base whose entry is not in the log are ignored.
    /// - Parameter committed: A lower bound of the commit index as of `hardState`'s term; may be zero.
    /// - Parameter now: Counts as contact with a leader, since there may have been one just before the restart.
    public init(
        configuration: RaftSettings, hardState: HardState, log: LogTermMap, memberships: [MembershipRecord],
        committed: LSN, now: Instant
    ) {
        node = configuration.node
        timing = RaftTiming(configuration)
        electsAutomatically = !configuration.disableAutoElection
        random = SplitMix64(seed: configuration.seed)
        self.hardState = log.lastTerm > hardState.term ? HardState(term: log.lastTerm) : hardState
        self.log = log
        durable = log.last
        let known = min(max(committed, log.base.lsn), log.last)
        self.committed = known
        self.memberships = MembershipHistory(
            memberships.filter { $0.position.lsn <= log.base.lsn || log.contains($0.position) })
        self.memberships.commit(through: known)
        follower = FollowerState(matched: .zero, heard: now)
        electionDeadline = now
        follower.matched = sharedWithEveryLeader
        // A sole voter campaigns immediately, without an election timeout.
        if membership.voters.map(\.number) != [node] { resetElectionDeadline(now) }
    }

    public var term: Term { hardState.term }
    public var votedFor: NodeNumber? { hardState.votedFor }
    public var last: LSN { log.last }
    /// The effective membership: the last in the log, committed or not (thesis, section 4.1).
    public var membership: Membership { memberships.current }
    public var membershipLSN: LSN { memberships.lsn }
    /// The last membership known to be committed, and the uncommitted ones after it.
    public var membershipRecords: [MembershipRecord] { memberships.records }
    public var ownRole: Role? { membership.role(of: node) }

    /// The replication progress of every other member; empty unless this node leads.
    public var peers: [PeerProgress] { leadership?.peers ?? [] }
    public func progress(of peer: NodeNumber) -> PeerProgress? { leadership?.peers.first { $0.peer == peer } }

    /// The LSN of the first entry of the term that this node leads; nil when it does not lead.
    public var termStart: LSN? { leadership?.noOp }
    /// Whether this leader's first entry is committed, and with it everything before it (Raft, section 8).
    public var noOpCommitted: Bool { leadership.map { committed >= $0.noOp } ?? false }
    /// Whether this leader is a witness or has no usable database. Such a node may be the only live voter with all
    /// committed entries. It leads only until a voter that can serve has caught up, and its database must stay
    /// read-only.
    public var isCaretaker: Bool { role == .leader && !canServe }
    public var transferTarget: NodeNumber? { leadership?.transfer?.target }

    /// When the next ``RaftInput/tick`` is due, unless another event comes first.
    public var nextDeadline: Instant {
        if let leadership { return leadership.heartbeatDue }
        if let election { return min(election.retryAt, electionDeadline) }
        return electionDeadline
    }

    /// When to tick next. While the leader's lease holds, only heartbeats are due. Otherwise elections, transfers and
    /// takeovers need a tick every `interval`.
    public func nextTick(_ now: Instant, interval: Duration) -> Instant {
        var due = now + interval
        if let lease = leaderKnownUntil, now < lease {
            if leadership == nil { due = lease }
            if let leadership, mayConfirm(now), leadership.transfer == nil {
                due = min(lease, leadership.siteLeaseUntil)
            }
        }
        return max(min(due, nextDeadline), now + .milliseconds(1))
    }

    /// Processes an event and returns the effects that the caller must execute. `now` must never decrease.
    public mutating func handle(_ event: RaftInput, now: Instant) -> RaftEffects {
        var effects = RaftEffects()
        switch event {
        case .tick: tick(now, &effects)
        case .message(let peer, let message): receive(message, from: peer, now, &effects)
        case .connectionReset(let peer): probeAfterReconnect(to: peer, &effects)
        case .processEnded(let peer): processEnded(of: peer, now, &effects)
        case .durable(let position): advanceDurable(to: position, now, &effects)
        case .trimmed(let lsn): trim(through: lsn, &effects)
        case .provisioned(let base, let record, let term): provision(base, record, asOf: term, now, &effects)
        case .rewound(let shared, let record): rewind(to: shared, record, now, &effects)
        case .campaign: startElection(.forced, now, &effects)
        case .transferLeadership(let target): startTransfer(to: target, now, &effects)
        case .stepDown(let reason):
            if role == .leader { becomeFollower(reason: .requested(reason), now, &effects) }
        case .mayLead(let allowed): setMayLead(allowed, now, &effects)
        case .forceMembership(let membership, let bytes): forceMembership(membership, bytes: bytes, now, &effects)
        }
        return effects
    }

    private mutating func tick(_ now: Instant, _ effects: inout RaftEffects) {
        switch role {
        case .leader: tickLeader(now, &effects)
        case .candidate, .preCandidate: tickElection(now, &effects)
        case .follower:
            forgetSilentNeighbours(now)
            if now >= electionDeadline { startElection(.timeout, now, &effects) }
            tickTakeover(now, &effects)
        }
    }

    private mutating func receive(
        _ message: RaftMessage, from peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects
    ) {
        guard peer != node else { return effects.note(.malformed(from: peer, "it claims to come from this node")) }
        switch message {
        case .voteRequest(let request) where request.round.beginsEra:
            receive(takeover: request, from: peer, now, &effects)
        case .voteRequest(let request): receive(request, from: peer, now, &effects)
        case .voteReply(let reply): receive(reply, from: peer, now, &effects)
        case .append(let append): receive(append, from: peer, now, &effects)
        case .appendReply(let reply): receive(reply, from: peer, now, &effects)
        case .heartbeat(let heartbeat): receive(heartbeat, from: peer, now, &effects)
        case .heartbeatReply(let reply): receive(reply, from: peer, now, &effects)
        case .standby(let message): receive(message, from: peer, now, &effects)
        case .timeoutNow(let request): receive(request, from: peer, now, &effects)
        }
    }

    /// Records that the local log is synced up to `position`.
    private mutating func advanceDurable(to position: RaftLogPosition, _ now: Instant, _ effects: inout RaftEffects) {
        guard position.lsn > durable, log.contains(position) else { return }
        durable = position.lsn
        if role == .leader { advanceCommit(now, &effects) } else { reportDurable(&effects) }
    }

    private mutating func trim(through lsn: LSN, _ effects: inout RaftEffects) {
        precondition(lsn <= committed, "cannot trim through \(lsn): committed is \(committed)")
        log.trim(through: lsn)
        markPeersBehindPurge(&effects)
    }

    private mutating func setMayLead(_ allowed: Bool, _ now: Instant, _ effects: inout RaftEffects) {
        guard mayLead != allowed else { return }
        mayLead = allowed
        if allowed {
            let present = electionDeadline
            resetElectionDeadline(now)
            electionDeadline = min(electionDeadline, present)
        } else if election != nil {
            becomeFollower(reason: .mayNotLead, now, &effects)
        }
    }

    /// Whether this node is a voter whose database could serve as primary.
    var canServe: Bool { mayLead && roleForElection?.mayLead == true }

    /// Restarts the election timer. A node without a usable database waits one extra timeout, so that others win first.
    ///
    /// - Parameter isRetry: Uses the full random range, to separate candidates after a failed election. A first attempt
    ///   is a harmless pre-vote and starts sooner.
    mutating func resetElectionDeadline(_ now: Instant, isRetry: Bool = false) {
        let patience = canServe ? timing.electionMin : timing.electionMin + timing.electionMax
        let range = timing.electionMax - timing.electionMin
        electionDeadline = now.advanced(byNanoseconds: patience + random.below(isRetry ? range : range / 2 + 1))
    }
}

/// The term and vote that a node must persist (Raft, figure 2: "persistent state on all servers").
public struct HardState: Sendable, Hashable, Codable {
    /// The latest term this node has seen.
    public var term: Term
    /// The candidate that got this node's vote in ``term``.
    public var votedFor: NodeNumber?

    public init(term: Term = .zero, votedFor: NodeNumber? = nil) {
        self.term = term
        self.votedFor = votedFor
    }
}
