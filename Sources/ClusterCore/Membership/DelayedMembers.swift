/// Which members are recorded as delayed, so that no leader gives them a vote or promotes them. (decision 66)
extension Membership {
    /// The membership in which `number` is recorded as delayed or not; nil if it is so already, or cannot be delayed.
    ///
    /// A voter of a cluster must first give up its vote. A site of a bridge loses its vote afterwards, unless it is or is
    /// becoming the primary site.
    public func recording(_ number: NodeNumber, asDelayed isDelayed: Bool, leader: NodeNumber) -> Membership? {
        guard var member = self[number], member.isDelayed != isDelayed else { return nil }
        if isDelayed {
            let isPrimary: Bool =
                number == leader || member.lease != nil || member.resumesAsPrimary == true || member.voteIsLent == true
            guard !isPrimary, !member.isWitness, isBridge || !member.role.votes else { return nil }
            member.promoteTo = nil
        }
        member.delayed = isDelayed ? true : nil
        return setting(member)
    }
}

extension Member {
    public var isDelayed: Bool { delayed == true }

    /// Why a delayed member is not promoted, and what an administrator can do.
    public var delayObstacle: String {
        "\(id) is delayed, so it neither votes nor takes writes. To change that, first run `wolfscale delay suspend` "
            + "there, which applies its whole backlog"
    }
}
