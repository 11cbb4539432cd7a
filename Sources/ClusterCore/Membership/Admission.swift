/// The leader's decision on a join request.
///
/// A node that lost its log rejoins under its old id as a new member, without a vote until it has caught up. The
/// entries that it acknowledged are gone, so it must not count in quorums that relied on them.
public enum Admission: Sendable, Hashable {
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
    ) -> Admission {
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
