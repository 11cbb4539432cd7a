/// Membership changes, one voter at a time, in force as soon as they are in the log (thesis, section 4.1).
extension Raft {
    /// Puts a membership change into the log. `effects.append` is its batch; `bytes` the size of its payload.
    public mutating func propose(_ membership: Membership, bytes: Int, now: Instant) throws(ProposeError)
        -> RaftEffects
    {
        // A site may be unable to lead until the membership has its Galera cluster's state, so a witness records that.
        try checkProposable(allowsWitness: membership.differsOnlyInGaleraClusters(from: self.membership))
        guard noOpCommitted else { throw .termNotEstablished }
        guard membershipLSN <= committed else { throw .membershipChangePending(membershipLSN) }
        guard membership.isOneStep(from: self.membership) else { throw .notOneStep }
        guard membership.members.contains(where: \.role.mayLead) else { throw .noVoter }
        var effects = RaftEffects()
        effects.append = appendOwn(count: 1, bytes: bytes, membership: membership)
        enter(membership, at: log.last, &effects)
        updatePeers(now, &effects)
        return effects
    }

    mutating func enter(_ membership: Membership, at lsn: LSN, _ effects: inout RaftEffects) {
        let position = RaftLogPosition(lsn: lsn, term: log.term(at: lsn) ?? term)
        memberships.append(MembershipRecord(position: position, membership: membership))
        effects.note(.membershipChanged(membership, at: lsn))
    }

    /// Updates the leader's progress records to match the current membership.
    private mutating func updatePeers(_ now: Instant, _ effects: inout RaftEffects) {
        guard let old = leadership?.peers else { return }
        let peers = membership.members.filter { $0.number != node }.map { member in
            var peer =
                old.first { $0.peer == member.number }
                ?? PeerProgress(peer: member.number, votes: false, next: log.last, now: now)
            peer.votes = member.role.votes
            if member.role.votes { peer.standby = LogForwardingProgress() }
            return peer
        }
        leadership?.peers = peers
        renewSiteLease()
        effects.pump.append(contentsOf: peers.map(\.peer))
    }

    /// This node's role in elections. A voter keeps its old role until its removal or demotion is committed, because it
    /// may have to lead to commit that change (thesis, section 4.2.2).
    var roleForElection: Role? {
        if let role = ownRole, role.votes { return role }
        guard membershipLSN > committed else { return ownRole }
        return memberships.previous?[node]?.role ?? ownRole
    }

    /// Unsafe recovery: see ``RaftInput/forceMembership(_:bytes:)``.
    mutating func forceMembership(
        _ membership: Membership, bytes: Int, _ now: Instant, _ effects: inout RaftEffects
    ) {
        precondition(
            membership.voters.map(\.number) == [node] && membership[node]?.role.mayLead == true,
            "a forced membership must have this node as its only voter")
        if role != .follower { becomeFollower(reason: .forcedMembership, now, &effects) }
        setHardState(HardState(term: term.forced(by: node), votedFor: node), &effects)
        leadAlone(membership, bytes: bytes, reason: .forcedMembership, now, &effects)
    }

    mutating func leadAlone(
        _ membership: Membership, bytes: Int, reason: RaftRoleChangeReason, _ now: Instant, _ effects: inout RaftEffects
    ) {
        follower.standby = LogForwardingState()
        let batch = appendOwn(count: 1, bytes: bytes, membership: membership)
        enter(membership, at: batch.first, &effects)
        lead(firstEntry: batch, reason: reason, now, &effects)
    }

    // MARK: Installing a database copy (Raft, section 7: snapshots)

    /// Continues the log after the committed entry `base`, like Raft's InstallSnapshot.
    ///
    /// A log that contains `base` keeps later entries, because a quorum may rely on them. Any other log is discarded:
    /// none of its entries after `base` can be committed. The node adopts the term in which `base` was known to be
    /// committed, because an earlier leader may lack it.
    mutating func provision(
        _ base: RaftLogPosition, _ record: MembershipRecord, asOf known: Term, _ now: Instant,
        _ effects: inout RaftEffects
    ) {
        guard base.lsn >= committed || divergedAt != nil else { return }
        becomeFollower(reason: .provisioned, now, &effects)
        if max(known, base.term) > term { setHardState(HardState(term: max(known, base.term)), &effects) }
        if divergedAt == nil, log.contains(base) {
            if base.lsn > committed { setCommitted(base.lsn, &effects) }
        } else {
            log = LogTermMap(base: base)
            durable = base.lsn
            divergedAt = nil
            effects.restartLogAfter = base
            memberships = MembershipHistory([record])
            committed = base.lsn
            effects.committed = base.lsn
            effects.note(.membershipChanged(record.membership, at: record.position.lsn))
        }
        follower.newTerm(matched: committed)
    }

    /// Ends a divergence by removing the entries after `shared`, although they were committed. The earlier ones stay,
    /// because a delayed database has yet to apply them.
    mutating func rewind(
        to shared: RaftLogPosition, _ record: MembershipRecord, _ now: Instant, _ effects: inout RaftEffects
    ) {
        guard let conflict = divergedAt, shared.lsn < conflict, log.contains(shared) else { return }
        becomeFollower(reason: .provisioned, now, &effects)
        log.truncate(after: shared.lsn)
        durable = min(durable, shared.lsn)
        committed = min(committed, shared.lsn)
        divergedAt = nil
        memberships = MembershipHistory([record])
        effects.rewindTo = shared.lsn
        effects.committed = committed
        effects.note(.membershipChanged(record.membership, at: record.position.lsn))
        follower.newTerm(matched: committed)
    }
}

extension Membership {
    fileprivate func differsOnlyInGaleraClusters(from other: Membership) -> Bool {
        self != other && members.count == other.members.count
            && zip(members, other.members).allSatisfy { new, old in
                var rest: Member = new
                rest.galera = old.galera
                return rest == old
            }
    }
}

public struct MembershipRecord: Sendable, Hashable, Codable {
    /// The membership entry's LSN and term. The term distinguishes a truncated entry from its replacement.
    public var position: RaftLogPosition
    public var membership: Membership

    public init(position: RaftLogPosition, membership: Membership) {
        self.position = position
        self.membership = membership
    }
}

/// The latest membership, which is in force whether committed or not, and those it falls back to when the log is truncated
/// (thesis, section 4.1). Trimmed to the last committed one and what follows.
struct MembershipHistory: Sendable {
    private(set) var records: [MembershipRecord]

    init(_ records: [MembershipRecord]) {
        self.records = records.sorted { $0.position.lsn < $1.position.lsn }
    }

    var current: Membership { records.last?.membership ?? Membership() }
    /// The LSN of the current membership's entry.
    var lsn: LSN { records.last?.position.lsn ?? .zero }
    /// The membership that is restored if the current one is truncated.
    var previous: Membership? { records.dropLast().last?.membership }

    mutating func append(_ record: MembershipRecord) { records.append(record) }

    /// Drops the memberships after `lsn` and returns whether the current one changed.
    mutating func truncate(after lsn: LSN) -> Bool {
        let count = records.count
        records.removeAll { $0.position.lsn > lsn }
        return records.count != count
    }

    /// Drops the memberships older than the last committed one, which no truncation can restore.
    mutating func commit(through lsn: LSN) {
        guard let latest = records.lastIndex(where: { $0.position.lsn <= lsn }), latest > 0 else { return }
        records.removeFirst(latest)
    }
}
