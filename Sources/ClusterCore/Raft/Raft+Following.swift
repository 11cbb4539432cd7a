/// The follower's side of log replication (Raft, section 5.3).
extension Raft {
    mutating func receive(
        _ heartbeat: RaftHeartbeat, from peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects
    ) {
        if accept(leader: peer, of: heartbeat.term, now, &effects) {
            follower.leaderCommit = max(follower.leaderCommit, heartbeat.commit)
            follower.trustedUntil = heartbeat.trustedUntil ?? now.advanced(byNanoseconds: timing.lease)
            advanceFollowerCommit(&effects)
        } else if heartbeat.term == term {
            return
        }
        let reply = RaftHeartbeatReply(
            term: term, sentAt: heartbeat.sentAt, durable: durableMatch, received: follower.matched, mayLead: mayLead,
            clock: heartbeat.trustedUntil == nil ? nil : now)
        effects.send(.heartbeatReply(reply), to: peer)
    }

    mutating func receive(
        _ append: AppendEntries, from peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects
    ) {
        guard isWellFormed(append) else {
            return effects.note(.malformed(from: peer, "its batches are not consecutive"))
        }
        if append.isForwarded {
            guard accept(passedOn: append, from: peer, now) else { return }
        } else if accept(leader: peer, of: append.term, now, &effects) {
            if !append.batches.isEmpty { follower.standby.isFed = false }
        } else {
            if append.term < term { replyAccepted(to: peer, &effects) }
            return
        }
        guard divergedAt == nil else { return }
        if let lsn = contradiction(append) {
            divergedAt = lsn
            return effects.note(.diverged(at: lsn, leader: leader ?? peer))
        }
        guard append.prev.lsn <= committed || log.contains(append.prev) else {
            return reject(append, from: peer, &effects)
        }
        let stored = store(append, from: peer, &effects)
        follower.leaderCommit = max(follower.leaderCommit, append.commit)
        advanceFollowerCommit(&effects)
        // Newly stored batches are acknowledged later, once they are durable.
        if !stored, !append.isForwarded { replyAccepted(to: peer, &effects) }
    }

    /// Whether a message comes from the current leader. Adopts the message's term if it is higher.
    private mutating func accept(
        leader peer: NodeNumber, of messageTerm: Term, _ now: Instant, _ effects: inout RaftEffects
    ) -> Bool {
        if messageTerm < term { return false }
        if messageTerm > term { adopt(messageTerm, from: peer, leader: peer, now, &effects) }
        guard role != .leader, leader == nil || leader == peer else {
            effects.note(.malformed(from: peer, "it leads term \(term), which already has a leader"))
            return false
        }
        follow(peer, now, &effects)
        return true
    }

    private func isWellFormed(_ append: AppendEntries) -> Bool {
        guard append.prev.lsn.rawValue < UInt64(Int64.max), append.prev.term <= append.term else { return false }
        var end = append.prev
        for batch in append.batches {
            guard batch.isWellFormed, batch.first == end.lsn.next, batch.term >= end.term, batch.term <= append.term
            else { return false }
            end = batch.end
        }
        return true
    }

    /// The first LSN at which the append conflicts with a locally committed entry, meaning that the logs have diverged.
    private func contradiction(_ append: AppendEntries) -> LSN? {
        func contradicts(_ position: RaftLogPosition) -> Bool {
            guard position.lsn <= committed else { return false }
            // Terms never decrease along a log, so no purged entry had a later term than the last one purged.
            return log.term(at: position.lsn).map { $0 != position.term } ?? (position.term > log.base.term)

        }
        if contradicts(append.prev) { return append.prev.lsn }
        return append.batches.first {
            contradicts($0.end) || contradicts(RaftLogPosition(lsn: $0.first, term: $0.term))
        }?
        .first
    }

    private func reject(_ append: AppendEntries, from peer: NodeNumber, _ effects: inout RaftEffects) {
        let last = min(append.prev.lsn, log.last)
        let runs = log.runs(from: committed, through: last).suffix(AppendReply.runsMax)
        let verdict = AppendReply.Verdict.rejected(prev: append.prev.lsn, runs: Array(runs), last: last)
        effects.send(.appendReply(AppendReply(term: term, verdict: verdict)), to: peer)
    }

    /// Truncates conflicting entries and appends the missing batches. Returns whether any were appended.
    private mutating func store(
        _ append: AppendEntries, from peer: NodeNumber, _ effects: inout RaftEffects
    ) -> Bool {
        let missing = append.batches.drop { $0.last <= committed || log.contains($0.end) }
        if let first = missing.first, first.first <= log.last {
            guard first.first > follower.matched, log.term(at: first.first) != first.term else {
                effects.note(
                    .malformed(
                        from: peer,
                        "batch \(first.first)+\(first.count)@\(first.term) has different boundaries in the local log"))
                return false
            }
            truncate(after: first.first.previous, &effects)
        }
        for batch in missing {
            log.append(count: batch.count, term: batch.term)
            effects.store.append(batch)
            if let membership = batch.membership { enter(membership, at: batch.first, &effects) }
        }
        follower.matched = max(follower.matched, append.batches.last?.last ?? append.prev.lsn)
        return !missing.isEmpty
    }

    private mutating func truncate(after lsn: LSN, _ effects: inout RaftEffects) {
        precondition(lsn >= committed, "cannot truncate after \(lsn): committed is \(committed)")
        log.truncate(after: lsn)
        durable = min(durable, lsn)
        effects.truncateAfter = lsn
        let removed = memberships.lsn
        if memberships.truncate(after: lsn) {
            effects.note(.membershipRolledBack(to: membership, removed: removed))
        }
    }

    private mutating func advanceFollowerCommit(_ effects: inout RaftEffects) {
        let known = min(follower.leaderCommit, durableMatch)
        if known > committed {
            setCommitted(known, &effects)
            for neighbour in follower.standby.neighbours { effects.pump.append(neighbour.peer) }
        }
        if follower.settlesAt == nil, log.term(at: committed) == term, follower.leaderCommit >= committed {
            follower.settlesAt = follower.leaderCommit
        }
    }

    /// Whether this node has caught up with the commit index first seen from the current leader. Until then, a
    /// transaction in its database may be missing from its log only because it has not arrived yet.
    public var isSettled: Bool {
        if role == .leader { return noOpCommitted }
        return follower.settlesAt.map { committed >= $0 } ?? false
    }

    /// The highest LSN that is durable locally and known to match the leader's log.
    private var durableMatch: LSN { min(durable, follower.matched) }

    /// Acknowledges newly durable entries to the leader.
    mutating func reportDurable(_ effects: inout RaftEffects) {
        guard role == .follower, let leader else { return }
        advanceFollowerCommit(&effects)
        // Entries forwarded by a site's feeder are acknowledged only in heartbeat replies.
        if !follower.standby.isFed { replyAccepted(to: leader, &effects) }
    }

    /// Sends a successful append reply. A stale leader learns the current term from it.
    private func replyAccepted(to peer: NodeNumber, _ effects: inout RaftEffects) {
        let verdict = AppendReply.Verdict.accepted(durable: durableMatch, received: follower.matched)
        effects.send(.appendReply(AppendReply(term: term, verdict: verdict)), to: peer)
    }
}

/// A node's knowledge of the current and previous leader, kept in every role.
struct FollowerState: Sendable {
    /// The highest LSN known to match the current leader's log. Each term starts at ``Raft/sharedWithEveryLeader``.
    var matched: LSN
    var leaderCommit: LSN = .zero
    /// The catch-up target for ``Raft/isSettled``: the leader's commit index when an entry of its term first committed
    /// locally.
    var settlesAt: LSN?
    /// When the last message from this term's leader arrived.
    private(set) var leaderContact: Instant?
    /// When the lease granted in the leader's heartbeats expires.
    var trustedUntil = Instant.zero
    /// When the last message from a leader of any term arrived.
    private(set) var lastLeader: Instant?
    /// Whether the leader's process appears to have exited, with no message from it since.
    var leaderIsGone = false
    var standby = LogForwardingState()

    init(matched: LSN, heard: Instant) {
        self.matched = matched
        leaderContact = heard
        lastLeader = heard
    }

    mutating func newTerm(matched: LSN) {
        self.matched = matched
        leaderCommit = .zero
        settlesAt = nil
        standby = LogForwardingState()
        forgetLeader()
    }

    mutating func forgetLeader() {
        leaderContact = nil
        trustedUntil = .zero
        leaderIsGone = false
    }

    mutating func recordContact(_ now: Instant) {
        leaderContact = now
        leaderIsGone = false
        noteLeader(now)
    }

    /// Records that a leader, possibly this node, was active at `now`.
    mutating func noteLeader(_ now: Instant) { lastLeader = now }

    /// Whether the last known leader's lease may still be valid (``Raft/leaderKnownUntil``).
    func mayTrustLeader(_ now: Instant, _ timing: RaftTiming) -> Bool {
        lastLeader.map { now.nanoseconds(since: $0) < timing.lease } ?? false
    }
}
