/// The leader's side of Raft: proposals, replication, commits and check-quorum.
extension Raft {
    /// Assigns the next LSNs to `count` entries. The caller writes them as one batch, reports when it is durable, and
    /// replicates it (``nextAppend(to:)``).
    public mutating func propose(count: Int, bytes: Int) throws(ProposeError) -> LogBatchDescriptor {
        precondition(count > 0 && count <= Int(Int32.max), "a batch has 1 to 2^31 - 1 entries, not \(count)")
        try checkProposable()
        return appendOwn(count: count, bytes: bytes, membership: nil)
    }

    func checkProposable(allowsWitness: Bool = false) throws(ProposeError) {
        guard let leadership else { throw .notLeader(hint: leader) }
        if ownRole == .witness, !allowsWitness { throw .caretaker }
        if let transfer = leadership.transfer { throw .transferInProgress(to: transfer.target) }
    }

    mutating func appendOwn(count: Int, bytes: Int, membership: Membership?) -> LogBatchDescriptor {
        let batch = LogBatchDescriptor(
            first: log.last.next, count: count, term: term, bytes: bytes, membership: membership)
        log.append(count: count, term: term)
        return batch
    }

    /// Runs the leader's timers: heartbeats, probe retries, check-quorum and the transfer timeout.
    mutating func tickLeader(_ now: Instant, _ effects: inout RaftEffects) {
        if !quorumReachable(now) { return becomeFollower(reason: .quorumLost, now, &effects) }
        if let leadership, now >= leadership.siteLeaseUntil,
            now.nanoseconds(since: leadership.since) > timing.electionMin
        {
            return becomeFollower(reason: .siteCutOff, now, &effects)
        }
        expireTransfer(now, &effects)
        pushCommit(now, &effects)
        guard let due = leadership?.heartbeatDue, now >= due else { return }
        leadership?.heartbeatDue = now.advanced(byNanoseconds: timing.heartbeat)
        let lease = min(leaderKnownUntil?.nanoseconds(since: now) ?? 0, timing.lease)
        for index in peers.indices { sendHeartbeat(index, lease: lease, now, &effects) }
        assignFeeders(now, &effects)
        if isCaretaker { handOver(now, &effects) }
        sendTimeoutNow(&effects)
    }

    /// Sends a heartbeat to one peer.
    /// - Parameter lease: The remainder of the leader's lease, in nanoseconds.
    private mutating func sendHeartbeat(_ index: Int, lease: UInt64, _ now: Instant, _ effects: inout RaftEffects) {
        guard let peer = leadership?.peers[index] else { return }
        // The follower's lease counts from an earlier reading of its clock, so it expires before the leader's however
        // long the heartbeat is delayed.
        let trustedUntil = lease == 0 ? .zero : peer.clock?.advanced(byNanoseconds: lease) ?? .zero
        let heartbeat = RaftHeartbeat(term: term, commit: committed, sentAt: now, trustedUntil: trustedUntil)
        effects.send(.heartbeat(heartbeat), to: peer.peer)
        guard peer.isProbing else { return }
        leadership?.peers[index].isProbing = false
        leadership?.peers[index].repeatsProbe = true
        effects.pump.append(peer.peer)
    }

    /// Whether a majority has answered a heartbeat that was sent within the minimal election timeout.
    public func quorumReachable(_ now: Instant) -> Bool {
        guard let leadership else { return false }
        var reachable = ownRole?.votes == true ? 1 : 0
        for peer in leadership.peers where peer.votes && now.nanoseconds(since: peer.confirmed) <= timing.electionMin {
            reachable += 1
        }
        return reachable >= membership.quorum
    }

    /// Whether `peer` has answered a heartbeat so recently that this leader would keep its quorum if it needed that
    /// vote. A peer that has just reconnected confirms entries before it gets a heartbeat.
    public func isInContact(with peer: NodeNumber, _ now: Instant) -> Bool {
        progress(of: peer).map { now.nanoseconds(since: $0.confirmed) <= timing.electionMin * 2 / 3 } ?? false
    }

    /// Whether `peer` has left this leader's heartbeats unanswered for a whole election timeout.
    public func isSilent(_ peer: NodeNumber, _ now: Instant) -> Bool {
        progress(of: peer).map { now.nanoseconds(since: $0.confirmed) > timing.electionMax } ?? true
    }

    // MARK: Sending

    /// The next append for `peer`; nil if it is up to date or a reply is outstanding.
    ///
    /// If allowed, the caller attaches as many batches after `prev` as the link can take, possibly none. It sends the
    /// append, calls ``sent(_:to:through:)``, and asks again.
    public func nextAppend(to peer: NodeNumber) -> AppendEntriesPlan? {
        guard let progress = progress(of: peer) else { return nextAppend(toNeighbour: peer) }
        let needsEntries = progress.next <= log.last && !progress.standby.isFed
        let mayCarryEntries: Bool
        switch progress.state {
        case .needsProvision:
            guard progress.checksArrival else { return nil }
            return AppendEntriesPlan(term: term, prev: log.base, commit: committed, mayCarryEntries: false)
        case .probe:
            if progress.isProbing { return nil }
            mayCarryEntries = !progress.repeatsProbe && needsEntries
        case .replicate:
            mayCarryEntries = needsEntries
            guard mayCarryEntries || progress.checksArrival || progress.mustSendCommit(committed) else { return nil }
        }
        let prev = progress.next.previous
        guard let prevTerm = log.term(at: prev) else { return nil }
        return AppendEntriesPlan(
            term: term, prev: RaftLogPosition(lsn: prev, term: prevTerm), commit: committed,
            mayCarryEntries: mayCarryEntries)
    }

    /// Records that `request` was sent with batches up to `through`, which is `request.prev.lsn` if there were none.
    ///
    /// Returns false and changes nothing if the request is stale. Sending a stale request is harmless.
    @discardableResult
    public mutating func sent(_ request: AppendEntriesPlan, to peer: NodeNumber, through: LSN) -> Bool {
        if request.forwardsThrough != nil { return sent(request, toNeighbour: peer, through: through) }
        guard request.term == term, let index = index(of: peer), let progress = leadership?.peers[index],
            request.prev.lsn == (progress.state == .needsProvision ? log.base.lsn : progress.next.previous),
            through >= request.prev.lsn, through <= log.last
        else { return false }
        switch progress.state {
        case .needsProvision: leadership?.peers[index].checksArrival = false

        case .probe: leadership?.peers[index].isProbing = true
        case .replicate:
            leadership?.peers[index].next = through.next
            leadership?.peers[index].checksArrival = false
        }
        leadership?.peers[index].commitSent = request.commit
        leadership?.peers[index].owesCommit = false
        if request.commit == committed { leadership?.commitPush.carried() }
        return true
    }

    /// Probes `peer` without entries after a reconnect. Appends may have been lost, and entries sent beyond a gap would
    /// be rejected and waste bandwidth.
    mutating func probeAfterReconnect(to peer: NodeNumber, _ effects: inout RaftEffects) {
        guard let index = index(of: peer), let progress = leadership?.peers[index] else { return }
        switch progress.state {
        case .needsProvision: return
        case .probe, .replicate: leadership?.peers[index].probe(from: progress.next)
        }
        leadership?.peers[index].repeatsProbe = true
        effects.pump.append(peer)
    }

    func index(of peer: NodeNumber) -> Int? { leadership?.peers.firstIndex { $0.peer == peer } }

    // MARK: Replies from peers (Raft, section 5.3; the progress states are etcd's)

    mutating func receive(
        _ reply: AppendReply, from peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects
    ) {
        guard let index = recordReply(peer, term: reply.term, now, &effects) else { return }
        switch reply.verdict {
        case .accepted(let durable, let received):
            accepted(index, durable: durable, received: received, now, &effects)
        case .rejected(let prev, let runs, let last):
            rejected(index, prev: prev, runs: runs, last: last, &effects)
        }
    }

    mutating func receive(
        _ reply: RaftHeartbeatReply, from peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects
    ) {
        guard let index = recordReply(peer, term: reply.term, now, &effects), let progress = leadership?.peers[index]
        else { return }
        leadership?.peers[index].confirmed = max(progress.confirmed, min(reply.sentAt, now))
        leadership?.peers[index].answeredHeartbeat = max(progress.answeredHeartbeat ?? .zero, min(reply.sentAt, now))
        renewSiteLease()
        if progress.needsEmptyAppend(afterReporting: reply.received) {

            leadership?.peers[index].checksArrival = true
            effects.pump.append(peer)
        }
        leadership?.peers[index].received = reply.received
        leadership?.peers[index].mayLead = reply.mayLead
        leadership?.peers[index].clock = reply.clock
        accepted(index, durable: reply.durable, received: reply.received, now, &effects)
    }

    /// Records a reply and returns its sender's index in `peers`; nil unless this node leads the reply's term.
    private mutating func recordReply(
        _ peer: NodeNumber, term answerTerm: Term, _ now: Instant, _ effects: inout RaftEffects
    ) -> Int? {
        guard membership.role(of: peer) != nil else { return nil }
        if answerTerm > term {
            adopt(answerTerm, from: peer, leader: nil, now, &effects)
            return nil
        }
        guard answerTerm == term, let index = index(of: peer) else { return nil }
        leadership?.peers[index].lastContact = now
        return index
    }

    private mutating func accepted(
        _ index: Int, durable: LSN, received: LSN, _ now: Instant, _ effects: inout RaftEffects
    ) {
        guard let progress = leadership?.peers[index] else { return }
        guard durable <= received, received <= log.last else {
            return effects.note(.malformed(from: progress.peer, "it confirms \(received), beyond \(log.last)"))
        }
        switch progress.state {
        case .probe:
            if received >= progress.next.previous { replicate(index, from: received.next, &effects) }
        case .replicate:
            if received >= progress.next { leadership?.peers[index].next = received.next }
        case .needsProvision:
            if received >= log.base.lsn {
                effects.note(.provisioned(progress.peer, from: received.next))
                replicate(index, from: received.next, &effects)
            }
        }
        guard durable > progress.match else { return }
        leadership?.peers[index].match = durable
        advanceCommit(now, &effects)
        if leadership?.transfer?.target == progress.peer { sendTimeoutNow(&effects) }
    }

    private mutating func replicate(_ index: Int, from next: LSN, _ effects: inout RaftEffects) {
        leadership?.peers[index].replicate(from: next)
        if let peer = leadership?.peers[index].peer { effects.pump.append(peer) }
    }

    private mutating func rejected(
        _ index: Int, prev: LSN, runs: [RaftTermStart], last: LSN, _ effects: inout RaftEffects
    ) {
        guard let progress = leadership?.peers[index] else { return }
        // Ignore stale rejections.
        switch progress.state {
        case .needsProvision: return
        case .probe: guard prev == progress.next.previous else { return }
        case .replicate: guard prev >= progress.match, prev < progress.next else { return }
        }
        guard let first = runs.first, runs.count <= AppendReply.runsMax, last >= first.first, last <= prev else {
            return effects.note(.malformed(from: progress.peer, "it rejects \(prev) without valid term runs"))
        }
        if prev == progress.match, prev == progress.next.previous, prev > .zero {
            // The peer denies entries that it acknowledged. A lower match index is safe: it only delays commits.
            leadership?.peers[index].match = .zero
            effects.note(.confirmedEntriesMissing(progress.peer, confirmed: prev, found: last))
        }
        let floor = leadership?.peers[index].match ?? .zero
        let agreed = log.lastCommon(with: runs, through: last) ?? log.edge(before: first.first)
        guard let agreed = agreed.map({ max($0, floor) }), agreed >= log.base.lsn else {
            return markNeedsProvision(index, common: max(floor, first.first), &effects)
        }
        leadership?.peers[index].probe(from: agreed.next)
        effects.pump.append(progress.peer)
    }

    private mutating func markNeedsProvision(_ index: Int, common: LSN, _ effects: inout RaftEffects) {
        leadership?.peers[index].state = .needsProvision
        guard let peer = leadership?.peers[index].peer else { return }
        effects.note(.needsProvision(peer, lastCommon: common, firstKept: log.base.lsn.next))
    }

    /// After a purge, marks the peers that need purged entries as needing a database copy.
    mutating func markPeersBehindPurge(_ effects: inout RaftEffects) {
        for (index, peer) in peers.enumerated()
        where peer.state != .needsProvision && peer.next.previous < log.base.lsn {
            markNeedsProvision(index, common: peer.match, &effects)
        }
    }

    // MARK: Committing (Raft, sections 5.3 and 5.4)

    /// Commits what a majority of the voters has on disk, if it is of this leader's own term (figure 8).
    mutating func advanceCommit(_ now: Instant, _ effects: inout RaftEffects) {
        guard let majority = majorityMatch(), majority > committed, log.term(at: majority) == term else { return }
        let wasEstablished = noOpCommitted
        setCommitted(majority, &effects)
        if !wasEstablished, noOpCommitted, let noOp = leadership?.noOp {
            effects.note(.termEstablished(term, noOp: noOp))
        }
        leadership?.commitPush.committed(now)
        pushCommit(now, &effects)
        if ownRole?.votes != true, membershipLSN <= committed {
            becomeFollower(reason: .removed, now, &effects)
        }
    }

    /// The highest LSN that is durable on a majority of voters. The leader counts only if it is a voter.
    private mutating func majorityMatch() -> LSN? {
        guard var matches = leadership?.scratch else { return nil }
        leadership?.scratch = []
        matches.removeAll(keepingCapacity: true)
        if ownRole?.votes == true { matches.append(durable.rawValue) }
        for peer in peers where peer.votes { matches.append(peer.match.rawValue) }
        matches.sort(by: >)
        let majority = matches.count / 2
        let match = matches.isEmpty ? nil : LSN(matches[majority])
        leadership?.scratch = matches
        return match
    }

    mutating func setCommitted(_ lsn: LSN, _ effects: inout RaftEffects) {
        let pending = membershipLSN > committed
        committed = lsn
        effects.committed = lsn
        memberships.commit(through: lsn)
        if pending, membershipLSN <= lsn { effects.note(.membershipCommitted(membership, at: membershipLSN)) }
    }

    /// Sends the commit index to idle followers. Busy ones receive it with their next append.
    mutating func pushCommit(_ now: Instant, _ effects: inout RaftEffects) {
        guard leadership?.commitPush.takeIfDue(now) == true else { return }
        for (index, peer) in peers.enumerated() where peer.state == .replicate && peer.commitSent < committed {
            leadership?.peers[index].owesCommit = true
            effects.pump.append(peer.peer)
        }
    }

    /// When a tick should send the commit index to idle followers; nil if none is pending.
    public var commitPushDue: Instant? { leadership?.commitPush.due }

    /// Whether ``RaftInput/durable(_:)`` is urgent. To a leader that needs other voters, its own sync is no news until
    /// a peer has stored more than it has.
    public var awaitsOwnSync: Bool {
        role != .leader || membership.quorum == 1 || peers.contains { $0.match > durable }
    }
}
