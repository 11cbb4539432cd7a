/// Leader election: roles, votes (Raft section 5.2), pre-votes (thesis section 9.6) and leader leases.
extension Raft {
    // MARK: Roles

    /// The LSN up to which any leader of the current term has this node's log: the commit index (leader completeness,
    /// Raft section 5.4.3).
    ///
    /// Zero while the log has no entry of the current era, because after a forced recovery the leader may lack
    /// committed entries.
    var sharedWithEveryLeader: LSN { log.lastTerm.era == term.era ? committed : .zero }

    /// Becomes a follower in the higher term seen in a message from `peer`.
    mutating func adopt(
        _ term: Term, from peer: NodeNumber, leader: NodeNumber?, _ now: Instant, _ effects: inout RaftEffects
    ) {
        let wasAsking = role == .preCandidate
        setHardState(HardState(term: term), &effects)
        becomeFollower(reason: .laterTerm(from: peer), now, &effects)
        follower.newTerm(matched: sharedWithEveryLeader)
        if let leader { follow(leader, now, &effects) } else if wasAsking { electionDeadline = now }
    }

    /// Falls back to follower in the present term, with no leader known.
    mutating func becomeFollower(reason: RaftRoleChangeReason, _ now: Instant, _ effects: inout RaftEffects) {
        if let target = transferTarget, reason != .laterTerm(from: target) {
            effects.note(.transferAborted(to: target, .leadershipLost))
        }
        if role == .leader {
            follower.newTerm(matched: sharedWithEveryLeader)
            follower.noteLeader(now)
        }
        leadership = nil
        election = nil
        if role != .follower {
            changeRole(to: .follower, reason: reason, &effects)
            resetElectionDeadline(now)
        }
        setLeader(nil, &effects)
    }

    /// Records contact with the current term's leader and resets the election timer.
    mutating func follow(_ peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects) {
        if role != .follower { becomeFollower(reason: .leaderAppeared(peer), now, &effects) }
        setLeader(peer, &effects)
        follower.recordContact(now)
        resetElectionDeadline(now)
    }

    private mutating func becomeLeader(_ won: Election, _ now: Instant, _ effects: inout RaftEffects) {
        let reason: RaftRoleChangeReason = !canServe ? .caretaker : won.kind == .transfer ? .transferred : .majority
        lead(firstEntry: appendOwn(count: 1, bytes: 0, membership: nil), reason: reason, now, &effects)
        if won.overtakesLease { leadership?.confirmsFrom = now.advanced(byNanoseconds: timing.leaseWait) }
    }

    /// Starts to lead the present term, whose first entry has just been added to the log.
    mutating func lead(
        firstEntry: LogBatchDescriptor, reason: RaftRoleChangeReason, _ now: Instant, _ effects: inout RaftEffects
    ) {
        election = nil
        follower.forgetLeader()
        let others = membership.members.filter { $0.number != node }
        let peers = others.map {
            PeerProgress(peer: $0.number, votes: $0.role.votes, next: firstEntry.first, now: now)
        }
        leadership = RaftLeaderState(peers: peers, noOp: firstEntry.first, since: now, heartbeatDue: now)
        renewSiteLease()
        changeRole(to: .leader, reason: reason, &effects)
        setLeader(node, &effects)
        effects.append = firstEntry
        effects.pump = others.map(\.number)
        tickLeader(now, &effects)
    }

    mutating func setHardState(_ state: HardState, _ effects: inout RaftEffects) {
        hardState = state
        effects.hardState = state
    }

    private mutating func setLeader(_ new: NodeNumber?, _ effects: inout RaftEffects) {
        guard leader != new else { return }
        leader = new
        effects.note(.leaderChanged(new, term: term))
    }

    private mutating func changeRole(to new: RaftRole, reason: RaftRoleChangeReason, _ effects: inout RaftEffects) {
        guard role != new else { return }
        effects.note(.roleChanged(from: role, to: new, term: term, reason: reason))
        role = new
    }

    // MARK: Campaigning

    /// Starts an election if this node is eligible.
    mutating func startElection(_ kind: Election.Kind, _ now: Instant, _ effects: inout RaftEffects) {
        if let obstacle = electionObstacle(kind) {
            if role != .leader { resetElectionDeadline(now) }
            return effects.note(.electionNotStarted(obstacle))
        }
        requestVotes(kind, isPreVote: kind != .transfer, now, &effects)
    }

    private func electionObstacle(_ kind: Election.Kind) -> ElectionObstacle? {
        if role == .leader { return .alreadyLeader }
        if divergedAt != nil { return .diverged }
        // A forced recovery happened elsewhere, and this node has not received its membership yet.
        if term.era > (memberships.records.last?.position.term.era ?? term.era) { return .superseded }
        guard let role = roleForElection, role.votes else { return .notEligible(ownRole) }
        switch kind {
        case .timeout: return electsAutomatically ? nil : .automaticElectionDisabled
        case .forced, .transfer: return !role.mayLead ? .notEligible(role) : mayLead ? nil : .mayNotLead
        }
    }

    /// - Parameter preVote: The successful pre-vote that precedes this election, if any.
    private mutating func requestVotes(
        _ kind: Election.Kind, isPreVote: Bool, after preVote: Election? = nil, _ now: Instant,
        _ effects: inout RaftEffects
    ) {
        let round = term.next
        if !isPreVote { setHardState(HardState(term: round, votedFor: node), &effects) }
        let isEarly = preVote?.isEarly ?? follower.leaderIsGone
        let overtakesLease =
            kind != .transfer && (preVote?.overtakesLease == true || follower.mayTrustLeader(now, timing))
        resetElectionDeadline(now, isRetry: !isPreVote)
        if isEarly, !isPreVote {
            // Followers detect a leader's exit simultaneously and may split the vote, so retry soon.
            electionDeadline = now.advanced(
                byNanoseconds: timing.leaderExitJitter * 2 + random.below(timing.leaderExitJitter * 4))
        }
        follower.newTerm(matched: sharedWithEveryLeader)
        setLeader(nil, &effects)
        election = Election(
            kind: kind, round: round, isPreVote: isPreVote, isEarly: isEarly, granted: [node],
            overtakesLease: overtakesLease, retryAt: now)
        self.election?.scheduleRetry(after: now, timing)
        changeRole(to: isPreVote ? .preCandidate : .candidate, reason: reason(of: kind, isPreVote), &effects)
        effects.note(.electionStarted(round: round, isPreVote: isPreVote))
        sendVoteRequests(&effects)
        countVotes(now, &effects)
    }

    private func reason(of kind: Election.Kind, _ isPreVote: Bool) -> RaftRoleChangeReason {
        switch kind {
        case .timeout: isPreVote ? .electionTimeout : .majority
        case .forced: .forced
        case .transfer: .transferred
        }
    }

    private func sendVoteRequests(_ effects: inout RaftEffects) {
        guard let election else { return }
        let request = VoteRequest(
            round: election.round, isPreVote: election.isPreVote, last: log.end,
            overridesLeader: election.overridesLeader)
        // With an arbiter, pre-votes go to all members, which shows standby sites that this site is alive.
        let asksAll = election.isPreVote && membership.arbiter != nil
        for member in membership.members where member.number != node {
            guard asksAll || (member.role.votes && !election.granted.contains(member.number)) else { continue }
            effects.send(.voteRequest(request), to: member.number)
        }
    }

    /// Resends vote requests, and abandons an election that times out without a majority.
    mutating func tickElection(_ now: Instant, _ effects: inout RaftEffects) {
        guard let election else { return }
        if now >= electionDeadline {
            noteStalledElection(election, &effects)
            // A pre-vote consumes no term and may continue, unless it was forced to depose a leader.
            guard election.isPreVote, election.kind == .timeout else {
                becomeFollower(reason: .noMajority, now, &effects)
                return startElection(.timeout, now, &effects)
            }
            resetElectionDeadline(now)
        }
        guard now >= election.retryAt else { return }
        self.election?.scheduleRetry(after: now, timing)
        sendVoteRequests(&effects)
    }

    private func noteStalledElection(_ election: Election, _ effects: inout RaftEffects) {
        effects.note(
            .electionStalled(
                round: election.round, isPreVote: election.isPreVote, granted: election.granted.count,
                needed: membership.quorum, refusals: election.refusals))
    }

    mutating func receive(
        _ reply: VoteReply, from peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects
    ) {
        guard membership[peer] != nil else { return }
        if reply.term > term { return adopt(reply.term, from: peer, leader: nil, now, &effects) }
        if reply.round.beginsEra { return receive(takeover: reply, from: peer, now, &effects) }
        guard let election, election.round == reply.round, election.isPreVote == reply.isPreVote else { return }
        if let refusal = reply.refusal {
            self.election?.refusals[peer] = refusal
        } else if !election.granted.contains(peer) {
            self.election?.granted.append(peer)
            self.election?.refusals[peer] = nil
            if reply.overtakesLease, election.kind != .transfer { self.election?.overtakesLease = true }
        }
        countVotes(now, &effects)
    }

    private mutating func countVotes(_ now: Instant, _ effects: inout RaftEffects) {
        guard let election else { return }
        let votes = membership.members.count { $0.role.votes && election.granted.contains($0.number) }
        guard votes >= membership.quorum else { return }
        if election.isPreVote {
            // Do not campaign in a site that is partitioned from all others: its leader could acknowledge no write.
            guard blocksTakeover({ election.granted.contains($0) || election.refusals[$0] != nil }) else { return }
            requestVotes(election.kind, isPreVote: false, after: election, now, &effects)
        } else {
            becomeLeader(election, now, &effects)
        }
    }

    // MARK: Voting

    mutating func receive(
        _ request: VoteRequest, from peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects
    ) {
        if membership[peer]?.role == .voter, request.round.era == term.era { takeover.candidateHeardAt = now }
        let refusal: VoteRefusal?
        let overtakesLease = role == .leader || follower.mayTrustLeader(now, timing)
        if request.isPreVote {
            refusal = preVoteRefusal(request, now)
            // A bridge's witness normally lets the sites campaign first. This site needs its log, so waiting is useless.
            if refusal == .logIsBehind, role == .follower, !canServe, membership.isBridge {
                electionDeadline = min(electionDeadline, now)
            }
        } else if request.round > term, !request.overridesLeader, hasLeaderContact(now) {
            refusal = .leaderIsAlive
        } else {
            if request.round > term { adopt(request.round, from: peer, leader: nil, now, &effects) }
            refusal = voteRefusal(request, from: peer)
            if refusal == nil { vote(for: peer, now, &effects) }
        }
        let reply = VoteReply(
            term: term, round: request.round, isPreVote: request.isPreVote, refusal: refusal,
            overtakesLease: refusal == nil && overtakesLease)
        effects.send(.voteReply(reply), to: peer)
    }

    private mutating func vote(for peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects) {
        if votedFor != peer { setHardState(HardState(term: term, votedFor: peer), &effects) }
        resetElectionDeadline(now)
    }

    private func preVoteRefusal(_ request: VoteRequest, _ now: Instant) -> VoteRefusal? {
        guard request.round > term else { return .termIsOver }
        if !request.overridesLeader, hasLeaderContact(now) { return .leaderIsAlive }
        return request.last.isUpToDate(with: log.end) ? nil : .logIsBehind
    }

    /// Why a vote is refused; nil to grant it. The candidate need not be a voter in the local membership, which may be
    /// outdated (thesis, section 4.2.2).
    private func voteRefusal(_ request: VoteRequest, from peer: NodeNumber) -> VoteRefusal? {
        guard request.round == term else { return .termIsOver }
        guard votedFor == peer || (votedFor == nil && leader == nil) else { return .votedForAnother }
        return request.last.isUpToDate(with: log.end) ? nil : .logIsBehind
    }

    /// Whether a leader of the present term is alive, as far as this node can tell (thesis, section 4.2.3).
    private func hasLeaderContact(_ now: Instant) -> Bool {
        if role == .leader { return true }
        guard !follower.leaderIsGone, let heard = follower.leaderContact else { return false }
        return now.nanoseconds(since: heard) < timing.electionMin
    }

    /// Handles the apparent exit of `peer`'s process. If it was the leader, the election starts without waiting for the
    /// timeout.
    ///
    /// A short random delay lets the other followers detect the exit too, and avoids split votes.
    mutating func processEnded(of peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects) {
        guard role == .follower, leader == peer, electsAutomatically else { return }
        follower.leaderIsGone = true
        setLeader(nil, &effects)
        guard canServe else { return }
        let soon = now.advanced(byNanoseconds: random.below(timing.leaderExitJitter))
        electionDeadline = min(electionDeadline, soon)
    }

    // MARK: Leases

    public static let leaseMax = Duration.milliseconds(500)

    /// When the leader's lease expires; nil if no leader is known. Until then no other node acknowledges a write,
    /// except after a planned transfer, so reads need no quorum.
    ///
    /// A leader counts the lease from the send time of heartbeats that a majority answered. A successor either waits
    /// for an election timeout or acknowledges nothing until the lease expires (``mayConfirm(_:)``). A follower uses
    /// ``RaftHeartbeat/trustedUntil``.
    public var leaderKnownUntil: Instant? {
        guard leadership == nil else { return quorumContact?.advanced(byNanoseconds: timing.lease) }
        guard leader != nil, let contact = follower.leaderContact else { return nil }
        // Cap the lease, because this host's clock may have restarted since the leader last sampled it.
        return min(follower.trustedUntil, contact.advanced(byNanoseconds: timing.lease))
    }

    /// The send time of the last heartbeat that a majority answered; any successor is elected later. The maximum
    /// instant if this leader alone is a quorum, and nil if this node does not lead.
    public var quorumContact: Instant? {
        guard let leadership else { return nil }
        let own = ownRole?.votes == true ? 1 : 0
        let needed = membership.quorum - own
        guard needed > 0 else { return Instant(nanoseconds: .max) }
        let confirmed = leadership.peers.filter(\.votes).map(\.confirmed).sorted(by: >)
        return confirmed.count >= needed ? confirmed[needed - 1] : nil
    }

    /// The current term if this node is the leader; otherwise nil.
    public var leadingTerm: Term? { role == .leader ? term : nil }

    /// Whether this node may acknowledge commits: it leads, its predecessor's lease has expired, and its site lease has
    /// not.
    public func mayConfirm(_ now: Instant) -> Bool {
        leadership.map { now >= $0.confirmsFrom && now < $0.siteLeaseUntil } ?? false
    }
}

/// A vote, or a pre-vote, in progress.
struct Election: Sendable {
    enum Kind: Sendable { case timeout, forced, transfer }

    let kind: Kind
    /// The term that the candidate campaigns for.
    let round: Term
    let isPreVote: Bool
    /// Whether the election started before the timeout because the leader's process exited.
    let isEarly: Bool
    /// The members that granted their vote, including this node.
    var granted: [NodeNumber]
    var refusals: [NodeNumber: VoteRefusal] = [:]
    /// Whether a voter reported that the previous leader's lease may still be valid.
    var overtakesLease: Bool
    /// When to resend the vote request to members that have not granted it.
    var retryAt: Instant

    var overridesLeader: Bool { kind != .timeout }

    /// Schedules the next vote request. Early elections retry quickly, because all followers detect a leader's exit
    /// within milliseconds.
    mutating func scheduleRetry(after now: Instant, _ timing: RaftTiming) {
        retryAt = now.advanced(byNanoseconds: isEarly ? timing.leaderExitJitter / 2 : timing.heartbeat)
    }
}
