/// Derives a bridge's votes from its members, whatever their `node.role`. (Decision 12)
///
/// With a witness and two sites or more, all of them vote. Otherwise only the primary site's agent does. Two voters are
/// only ever a step between one and three, because the loss of either one would fence the primary site.
/// A delayed site cannot take over, so it neither counts nor votes.
public struct BridgeVotePolicy: Sendable {
    private let membership: Membership
    private let leader: NodeNumber

    /// - Returns: Nil unless `leader` is a site of a bridge.
    public init?(_ membership: Membership, leader: NodeNumber) {
        guard membership.isBridge, membership[leader]?.galera != nil else { return nil }
        self.membership = membership
        self.leader = leader
    }

    private var allowsFailover: Bool {
        membership.members.contains(where: \.isWitness)
            && membership.members.count { $0.galera != nil && !isDelayed($0) } > 1
    }

    private func isDelayed(_ member: Member) -> Bool { member.isDelayed && member.number != leader }

    /// The next membership to propose, which changes at most one vote; nil if none is due. Do not call this while
    /// leadership is being transferred: it would take back the target's vote.
    ///
    /// - Parameters:
    ///   - answering: The members that are online, including the leader.
    ///   - caughtUp: The members whose logs were close to the leader's when they last answered.
    ///   - isPrimary: Whether the leader's site takes writes.
    public func nextStep(answering: Set<NodeNumber>, caughtUp: Set<NodeNumber>, isPrimary: Bool) -> Membership? {
        let ready: Set<NodeNumber> = answering.intersection(caughtUp)
        let eligible: [Member] = membership.members.filter {
            !membership.isOfWrongKind($0) && !isDelayed($0) && ($0.role.votes || ready.contains($0.number))
        }
        let wanted: Set<NodeNumber> = allowsFailover && eligible.count > 2 ? Set(eligible.map(\.number)) : [leader]

        // The witness is promoted first, so that no other site can be elected while two members vote.
        let missing: [Member] = eligible.filter { wanted.contains($0.number) && !$0.role.votes }
        if var member = missing.first(where: \.isWitness) ?? missing.first {
            (member.role, member.promoteTo) = (member.isWitness ? .witness : .voter, nil)
            return membership.setting(member)
        }

        // A sole voter counts as the last primary site, and ships the writes that the log lacks. So a leader that was
        // elected, and not handed the leadership, must first prove that it has no orphans.
        let mayDemote: Bool = isPrimary || membership.members.contains { $0.voteIsLent == true }
        let surplus: [Member] = membership.voters.filter { !wanted.contains($0.number) }
        guard var next = surplus.isEmpty ? membership : membership.demotingOne(of: surplus, answering: answering),
            surplus.isEmpty || mayDemote
        else { return nil }

        // A leader of an earlier release would act on these marks.
        for var member in next.members where !member.isWitness && surplus.count <= 1 {
            (member.promoteTo, member.voteIsLent) = (nil, nil)
            next = next.setting(member)
        }
        return next.members == membership.members ? nil : next
    }

    /// Why `wolfscale members role` contradicts this policy; nil if it agrees.
    public func obstacle(toGiving member: Member, _ role: Role) -> String? {
        if isDelayed(member) { return role.votes ? member.delayObstacle : nil }
        guard member.galera != nil, member.number != leader, role.votes != allowsFailover else { return nil }
        return allowsFailover
            ? "with a witness, every site of a bridge votes. To end automatic failover, remove the witness with "
                + "`wolfscale members remove`"
            : "without a witness, only the primary site's agent votes, so that losing \(member.id) cannot fence that "
                + "site. For automatic failover, let a witness join: \(member.id) then gets its vote automatically"
    }
}

extension Member {
    /// Whether this member is a witness, even one that has no vote yet.
    public var isWitness: Bool { (promoteTo ?? role) == .witness }

    /// The same member without a vote. A witness remains recognisable as one.
    public var withoutVote: Member {
        var member: Member = self
        (member.role, member.promoteTo, member.voteIsLent) = (.learner, isWitness ? .witness : nil, nil)
        return member
    }
}

extension Membership {
    /// Whether the members' databases are Galera clusters. Earlier releases admitted members of both kinds; a single
    /// Galera site then makes a bridge only if it was there first.
    public var isBridge: Bool {
        members.first { !$0.isWitness }?.galera != nil || members.count { $0.galera != nil } > 1
    }

    /// Whether `member` is an ordinary server in a bridge, or a Galera site in an ordinary cluster. It must not vote.
    public func isOfWrongKind(_ member: Member) -> Bool { !member.isWitness && (member.galera != nil) != isBridge }

    /// Takes the vote of one of `candidates`, an offline one first. Nil if no majority could commit that.
    public func demotingOne(of candidates: [Member], answering: Set<NodeNumber>) -> Membership? {
        guard let member = candidates.first(where: { !answering.contains($0.number) }) ?? candidates.first else {
            return nil
        }
        let next: Membership = setting(member.withoutVote)
        return next.voters.count { answering.contains($0.number) } >= next.quorum ? next : nil
    }
}
