/// Who belongs to the cluster. Changed by one member at a time, so that any two successive majorities overlap
/// (Ongaro's thesis, section 4.1).
public struct Membership: Sendable, Hashable, Codable {
    /// All members, sorted by node number.
    public private(set) var members: [Member]
    /// The most recently assigned node number; nil in memberships from older releases.
    private var lastNumber: NodeNumber?
    /// The site whose members vote; the others are standbys. If nil, members keep the roles that they joined with.
    public var primarySite: String?
    /// The witness whose vote lets a standby site take over automatically. If nil, site failover is manual.
    public var arbiter: NodeNumber?
    /// The clusters of removed sites that once took the writes; nil if there are none. The log and every site's data
    /// still have their transactions.
    public var formerSites: [GaleraClusterIdentity]?

    public init(_ members: [Member] = []) {
        self.members = members.sorted { $0.number < $1.number }
        lastNumber = self.members.last?.number
    }

    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        members = try fields.decode([Member].self, forKey: .members).sorted { $0.number < $1.number }
        lastNumber = try fields.decodeIfPresent(NodeNumber.self, forKey: .lastNumber)
        primarySite = try fields.decodeIfPresent(String.self, forKey: .primarySite)
        arbiter = try fields.decodeIfPresent(NodeNumber.self, forKey: .arbiter)
        formerSites = try fields.decodeIfPresent([GaleraClusterIdentity].self, forKey: .formerSites)
        guard Set(members.map(\.number)).count == members.count else {
            throw DecodingError.dataCorruptedError(
                forKey: .members, in: fields, debugDescription: "two members have the same number")
        }
    }

    public subscript(number: NodeNumber) -> Member? { members.first { $0.number == number } }
    public subscript(id id: String) -> Member? { members.first { $0.id == id } }

    /// Cheaper than the subscript, which copies the member.
    public func role(of number: NodeNumber) -> Role? {
        members.indices.first { members[$0].number == number }.map { members[$0].role }
    }

    /// The members that count towards the quorum, including witnesses.
    public var voters: [Member] { members.filter(\.role.votes) }
    public var quorum: Int { members.count(where: \.role.votes) / 2 + 1 }

    /// The same membership with `member` added, or put in the place of the one with its number.
    public func setting(_ member: Member) -> Membership {
        var changed = removing(member.number)
        changed.arbiter = arbiter
        changed.members.append(member)
        changed.members.sort { $0.number < $1.number }
        if self[member.number] == nil { changed.lastNumber = member.number }
        return changed
    }

    public func removing(_ number: NodeNumber) -> Membership {
        var changed = self
        changed.members.removeAll { $0.number == number }
        if arbiter == number { changed.arbiter = nil }
        changed.lastNumber = lastNumber ?? members.last?.number
        return changed
    }

    /// Removes a member for good, and remembers its site if the other sites have data from it.
    ///
    /// - Parameter logged: The log's GTID position.
    public func retiring(_ member: Member, logged: GTIDPosition) -> Membership {
        var changed: Membership = removing(member.number)
        guard let galera = member.galera, logged[galera.domain] != nil || !galera.baseline.isEmpty else {
            return changed
        }
        changed.formerSites = (formerSites ?? []) + [galera]
        return changed
    }

    /// Whether this membership differs from `old` by at most one voter.
    public func isOneStep(from old: Membership) -> Bool {
        let now = Set(voters.map(\.number))
        let before = Set(old.voters.map(\.number))
        return now.symmetricDifference(before).count <= 1
    }

    /// A number for a new member; nil when all 1,023 are taken.
    ///
    /// Numbers are given out in turn, so that one is not used again soon: a late message of a member that was removed must
    /// not be taken for its successor's.
    public var freeNumber: NodeNumber? {
        let taken = Set(members.map(\.number.rawValue))
        let last = (lastNumber ?? members.last?.number)?.rawValue ?? 0
        let range = NodeNumber.range
        return (range.filter { $0 > last } + range.filter { $0 <= last }).first { !taken.contains($0) }
            .map { NodeNumber($0) }
    }
}

/// The leader's decision on a join request.
///
/// A node that lost its log rejoins under its old id as a new member, without a vote until it has caught up. The
/// entries that it acknowledged are gone, so it must not count in quorums that relied on them.
public enum JoinDecision: Sendable, Hashable {
    /// The node is already a member; the reply to its first join request was lost.
    case known(NodeNumber)
    /// The node joins through this membership change, with this number.
    case change(to: Membership, NodeNumber)
    /// The node must retry, because another membership change is not yet committed.
    case changePending
    /// The member that this node replaces answered recently. Retry once it has been silent for an election timeout.
    case awaitSilence
    /// A node with the same id is running at another address.
    case idIsTaken(Member)
    case addressIsTaken(Member)
    case clusterIsFull

    /// - Parameter joining: The node that asks to join. Its number is ignored, and its role is the one it wants after
    ///   catching up.
    /// - Parameter isSilent: Whether a member has not answered for an election timeout.
    public static func decide(
        _ joining: Member, into membership: Membership, isSilent: (NodeNumber) -> Bool
    ) -> JoinDecision {
        let known = membership[id: joining.id]
        if let known {
            if known.log == joining.log, joining.log != nil { return .known(known.number) }
            guard isSilent(known.number) else {
                return known.address == joining.address ? .awaitSilence : .idIsTaken(known)
            }
        }
        if let other = membership.members.first(where: { $0.address == joining.address && $0.id != joining.id }) {
            return .addressIsTaken(other)
        }
        guard let number = membership.freeNumber else { return .clusterIsFull }
        var member = joining
        member.number = number
        member.role = .learner
        member.promoteTo = joining.role == .learner ? nil : joining.role
        let others = known.map { membership.removing($0.number) } ?? membership
        return .change(to: others.setting(member), number)
    }
}
