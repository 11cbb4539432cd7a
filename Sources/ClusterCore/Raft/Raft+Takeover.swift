/// Automatic failover to a standby site. It requires an *arbiter*: a witness at a third site.
///
/// - A leader acknowledges commits only while the arbiter, or half the hosts of every site, have recently answered its
///   heartbeats.
/// - A standby member needs the votes of the arbiter and a majority of its own site. They vote only after a longer time
///   without a leader, and thereby enter a new era of terms.
///
/// These two quorums always intersect, so two sites never acknowledge commits at once. Entries that had not reached the
/// standby site are lost, as after ``RaftInput/forceMembership(_:bytes:)``.
extension Raft {
    /// A standby site that lags by more than this does not take over automatically.
    public static let takeoverLagMax = Duration.seconds(60)

    // MARK: The primary site

    /// Whether every quorum for a site takeover includes this node or a member that satisfies `isAmong`.
    public func blocksTakeover(_ isAmong: (NodeNumber) -> Bool) -> Bool {
        guard let arbiter = membership.arbiter, arbiter != node, !isAmong(arbiter) else { return true }
        return membership.members.allSatisfy { member in
            let hosts = membership.hosts(at: member.site)
            return hosts.count == 1 || 2 * hosts.count { $0.number == node || isAmong($0.number) } >= hosts.count
        }
    }

    /// Recomputes until when no standby site can take over. Call it after each heartbeat reply and membership change.
    mutating func renewSiteLease() {
        var until = Instant(nanoseconds: .max)
        if !blocksTakeover({ _ in false }) {
            let sent = peers.compactMap(\.answeredHeartbeat).sorted(by: >).first { time in
                blocksTakeover { progress(of: $0)?.answeredHeartbeat.map { $0 >= time } ?? false }
            }
            until = sent?.advanced(byNanoseconds: timing.electionMin) ?? .zero
        }
        leadership?.siteLeaseUntil = until
    }

    // MARK: Campaigning for a takeover

    /// The last time at which the leader announced a commit index that this standby member has reached; nil for voters.
    public var completeAsOf: Instant? { ownRole == .learner ? takeover.completeAsOf : nil }

    /// Records the leader's commit index, to measure this standby member's lag.
    mutating func noteLeaderCommit(_ commit: LSN, _ now: Instant) {
        follower.leaderCommit = max(follower.leaderCommit, commit)
        if let goal = takeover.goal, follower.matched >= goal.lsn {
            (takeover.completeAsOf, takeover.goal) = (goal.at, nil)
        }
        if follower.matched >= commit {
            (takeover.completeAsOf, takeover.goal) = (now, nil)
        } else if takeover.goal.map({ $0.lsn > commit }) ?? true {
            takeover.goal = (commit, now)
        }
    }

    /// The members that vote on a site takeover; nil while this node is not eligible to take over.
    private func electorate(_ now: Instant) -> (arbiter: NodeNumber, hosts: [NodeNumber])? {
        guard let arbiter = membership.arbiter, electsAutomatically, divergedAt == nil, !hasPrimarySiteContact(now),
            membershipRecords.allSatisfy({ $0.membership.arbiter == arbiter }),
            let complete = takeover.completeAsOf, now.duration(since: complete) < Self.takeoverLagMax,
            let site = membership[node]?.site, membership.standbySites.contains(site)
        else { return nil }
        let hosts = membership.hosts(at: site).map(\.number)
        // A site with one host never takes over, because its commits would have only one copy.
        return hosts.count > 1 && hosts.contains(node) ? (arbiter, hosts) : nil
    }

    /// Whether the primary site seems alive. A campaigning voter counts: it may have writes that no other site has.
    private func hasPrimarySiteContact(_ now: Instant) -> Bool {
        let heard = max(follower.lastLeader ?? .zero, takeover.candidateHeardAt)
        return role == .leader || now.nanoseconds(since: heard) < timing.siteSilence
    }

    mutating func tickTakeover(_ now: Instant, _ effects: inout RaftEffects) {
        guard let (arbiter, hosts) = electorate(now) else { return takeover.ballot = nil }
        if let ballot = takeover.ballot, ballot.round == (ballot.isPreVote ? term.nextEra : term), now < ballot.endsAt {
            // A pre-vote waits briefly for every host of the site, in case one has a longer log.
            let isComplete = !ballot.isPreVote || now >= ballot.retryAt || hosts.allSatisfy(ballot.granted.contains)
            if isComplete, ballot.granted.contains(arbiter),
                2 * hosts.count(where: ballot.granted.contains) > hosts.count
            {
                guard ballot.isPreVote else { return takeOver(now, &effects) }
                setHardState(HardState(term: ballot.round, votedFor: node), &effects)
                becomeFollower(reason: .siteLost, now, &effects)
                follower.newTerm(matched: sharedWithEveryLeader)
                beginBallot(round: term, isPreVote: false, now)
            }
        } else {
            guard now >= takeover.backoffUntil else { return }
            beginBallot(round: term.nextEra, isPreVote: true, now)
        }
        guard let ballot = takeover.ballot, now >= ballot.retryAt else { return }
        takeover.ballot?.retryAt = now.advanced(byNanoseconds: timing.heartbeat)
        let request = VoteRequest(
            round: ballot.round, isPreVote: ballot.isPreVote, last: log.end, overridesLeader: false)
        for voter in hosts + [arbiter] where !ballot.granted.contains(voter) {
            effects.send(.voteRequest(request), to: voter)
        }
    }

    private mutating func beginBallot(round: Term, isPreVote: Bool, _ now: Instant) {
        takeover.ballot = SiteTakeoverState.Ballot(
            round: round, isPreVote: isPreVote, granted: [node], retryAt: now,
            endsAt: now.advanced(byNanoseconds: timing.electionMin + random.below(timing.electionMin)))
    }

    mutating func receive(
        takeover reply: VoteReply, from peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects
    ) {
        guard let ballot = takeover.ballot, ballot.round == reply.round, ballot.isPreVote == reply.isPreVote else {
            return
        }
        if reply.refusal == .logIsBehind, ballot.isPreVote { return yieldTakeover(now) }
        guard reply.refusal == nil else { return }
        takeover.ballot?.granted.insert(peer)
        tickTakeover(now, &effects)
    }

    private mutating func yieldTakeover(_ now: Instant) {
        takeover.ballot = nil
        takeover.backoffUntil = now.advanced(byNanoseconds: timing.electionMin)
    }

    private mutating func takeOver(_ now: Instant, _ effects: inout RaftEffects) {
        takeover = SiteTakeoverState()
        let membership = membership.recovered(by: node, site: membership[node]?.site)
        leadAlone(membership, bytes: 0, reason: .siteLost, now, &effects)
    }

    // MARK: Voting

    mutating func receive(
        takeover request: VoteRequest, from peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects
    ) {
        let refusal = takeoverRefusal(request, from: peer, now)
        if refusal == nil, !request.isPreVote {
            if request.round > term { adopt(request.round, from: peer, leader: nil, now, &effects) }
            setHardState(HardState(term: term, votedFor: peer), &effects)
            yieldTakeover(now)
        } else if refusal == nil, takeover.ballot?.isPreVote != false, request.last != log.end || peer < node {
            // All hosts of a site time out together. With equal logs, the lowest node number campaigns.
            yieldTakeover(now)
        }
        let reply = VoteReply(term: term, round: request.round, isPreVote: request.isPreVote, refusal: refusal)
        effects.send(.voteReply(reply), to: peer)
    }

    private func takeoverRefusal(_ request: VoteRequest, from peer: NodeNumber, _ now: Instant) -> VoteRefusal? {
        guard membership.arbiter != nil, !hasPrimarySiteContact(now) else { return .leaderIsAlive }
        if request.round < term || (request.isPreVote && request.round == term) { return .termIsOver }
        if request.round == term, let votedFor, votedFor != peer { return .votedForAnother }
        // The arbiter compares only eras, because its log may well be ahead of an asynchronous standby site.
        let hasEnough =
            membership.arbiter == node
            ? request.last.term.era >= log.lastTerm.era : request.last.isUpToDate(with: log.end)
        return hasEnough ? nil : .logIsBehind
    }
}

/// A node's state for automatic failover to a standby site.
struct SiteTakeoverState: Sendable {
    struct Ballot: Sendable {
        let round: Term
        let isPreVote: Bool
        var granted: Set<NodeNumber>
        var retryAt: Instant
        let endsAt: Instant
    }

    /// This node has everything that was committed at this time. Nil after a restart, so that a site does not take over
    /// just by booting first.
    var completeAsOf: Instant?
    /// A commit index from the leader and its arrival time, which becomes `completeAsOf` once the log reaches it.
    var goal: (lsn: LSN, at: Instant)?
    var candidateHeardAt = Instant.zero
    var ballot: Ballot?
    var backoffUntil = Instant.zero
}
