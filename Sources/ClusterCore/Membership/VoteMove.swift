/// How votes and leadership get to another site: one vote at a time.
///
/// Until the leadership moves, the members elsewhere have a majority without the site, and soon after it, the site has one of its own. So
/// a line that breaks meanwhile stops nobody for long. Whoever leads goes on where the last leader ended.
public enum VoteMove {
    public enum Step: Hashable, Sendable {
        case change(Member)
        /// A member of the primary site should lead.
        case handOver
    }

    /// - Parameter isReady: Whether a member has caught up.
    /// - Returns: nil when nothing can be done now, or nothing is left to do.
    public static func next(
        _ membership: Membership, leader: NodeNumber, isReady: (Member) -> Bool
    ) -> Step? {
        guard let site = membership.primarySite else { return nil }
        let voters = membership.voters
        let here = voters.count { $0.role == .voter && $0.site == site }
        let elsewhere = voters.filter { $0.role == .voter && $0.site != site }
        let waiting = membership.members.filter { $0.site == site && $0.role == .learner && $0.promoteTo == .voter }
        let promotion = waiting.first(where: isReady).map { member in
            var member = member
            (member.role, member.promoteTo) = (.voter, nil)
            return Step.change(member)
        }
        guard membership[leader]?.site == site else {
            let others = voters.count - here
            if let promotion, here == 0 || others > (voters.count + 1) / 2 { return promotion }
            return here == 0 ? nil : .handOver
        }
        guard var last = elsewhere.last else { return promotion }
        // A witness at a third place is within reach of either site.
        let places = Set(elsewhere.map(\.site))
        let near = here + voters.count { $0.role == .witness && !places.contains($0.site) }
        if let promotion, near + 1 > (voters.count + 1) / 2 { return promotion }
        if near > voters.count / 2 {
            // With fewer voters, the cluster could lose none.
            if voters.count <= 3 { return nil }
        } else if here == 1, !waiting.isEmpty {
            // A single host must not be the only one that confirms writes while its neighbours catch up.
            return promotion
        }
        (last.role, last.promoteTo) = (.learner, .voter)
        return .change(last)
    }
}

extension Membership {
    /// Whether the members of this site only follow for now.
    public func standsBy(_ site: String) -> Bool { primarySite.map { $0 != site } ?? false }

    /// The same with another site as the primary one. Its learners are to vote, unless some there were meant to and others not.
    public func moving(to site: String) -> Membership {
        var changed = self
        changed.primarySite = site
        let there = hosts(at: site)
        guard !there.contains(where: { $0.role == .voter || $0.promoteTo == .voter }) else { return changed }
        for var member in there {
            member.promoteTo = .voter
            changed = changed.setting(member)
        }
        return changed
    }

    /// Those with a database. A witness is a learner while it catches up.
    public func hosts(at site: String) -> [Member] {
        members.filter { $0.site == site && ($0.promoteTo ?? $0.role).hasDatabase }
    }

    /// The sites whose ordinary servers do not vote, and are not about to; sorted.
    public var standbySites: [String] {
        Set(members.lazy.filter { $0.role == .learner && $0.promoteTo != .witness && $0.galera == nil }.map(\.site))
            .filter { site in !site.isEmpty && site != primarySite && !hosts(at: site).contains { $0.role == .voter } }
            .sorted()
    }

    /// After the loss of the majority: `survivor` is the only voter. The others vote again once they have caught up.
    ///
    /// - Parameter site: the primary one from now on. If its members only followed before, they are to vote, too.
    public func recovered(by survivor: NodeNumber, site: String?) -> Membership {
        var changed = site.map(moving(to:)) ?? self
        if site == nil, primarySite != nil { changed.primarySite = self[survivor]?.site }
        for var member in changed.members {
            let role = member.promoteTo ?? member.role
            let isSurvivor = member.number == survivor
            member.role = isSurvivor ? .voter : .learner
            member.promoteTo = isSurvivor || role == .learner ? nil : role
            changed = changed.setting(member)
        }
        return changed
    }
}
