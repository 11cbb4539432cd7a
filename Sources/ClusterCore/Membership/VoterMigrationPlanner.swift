/// Plans the move of votes and leadership to a new primary site, one vote at a time.
///
/// The old site keeps a majority until leadership moves, and the new site gains one soon after, so a link failure
/// stalls the cluster only briefly. Each step follows from the membership, so any leader can continue the move.
public enum VoterMigrationPlanner {
    public enum Step: Hashable, Sendable {
        case change(Member)
        /// Transfer leadership to a member of the primary site.
        case handOver
    }

    /// The next step in moving votes to the primary site; nil if the move is complete or must wait.
    /// - Parameter isReady: Whether a member has caught up.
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
        // A witness at a third site is reachable from both, so it counts towards the new site's majority.
        let places = Set(elsewhere.map(\.site))
        let near = here + voters.count { $0.role == .witness && !places.contains($0.site) }
        if let promotion, near + 1 > (voters.count + 1) / 2 { return promotion }
        if near > voters.count / 2 {
            // Keep three voters, or the cluster could not survive the loss of one.
            if voters.count <= 3 { return nil }
        } else if here == 1, !waiting.isEmpty {
            // Do not leave one host as the whole quorum while the rest of its site catches up.
            return promotion
        }
        (last.role, last.promoteTo) = (.learner, .voter)
        return .change(last)
    }
}

extension Membership {
    /// Whether `site` is a standby site, that is, another site is the primary.
    public func isStandbySite(_ site: String) -> Bool { primarySite.map { $0 != site } ?? false }

    /// This membership with `site` as the primary site. If the site has no current or designated voter, all its hosts
    /// are marked for promotion.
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

    /// The members at `site` that could take writes. Excludes delayed members, and a witness that is still catching up as
    /// a learner.
    public func hosts(at site: String) -> [Member] {
        members.filter { $0.site == site && ($0.promoteTo ?? $0.role).hasDatabase && !$0.isDelayed }
    }

    /// The sorted names of the non-primary sites that have non-Galera learners and no voting database.
    public var standbySites: [String] {
        Set(
            members.lazy.filter { $0.role == .learner && $0.promoteTo != .witness && $0.galera == nil && !$0.isDelayed }
                .map(\.site)
        )
        .filter { site in !site.isEmpty && site != primarySite && !hosts(at: site).contains { $0.role == .voter } }
        .sorted()
    }

    /// The membership after a forced recovery: `survivor` is the only voter, and the others regain their votes once
    /// caught up.
    ///
    /// - Parameter site: The new primary site. If it was a standby site, its hosts will vote too.
    public func recovered(by survivor: NodeNumber, site: String?) -> Membership {
        var changed = site.map(moving(to:)) ?? self
        if site == nil, primarySite != nil { changed.primarySite = self[survivor]?.site }
        for var member in changed.members {
            let role = member.promoteTo ?? member.role
            let isSurvivor = member.number == survivor
            member.role = isSurvivor ? .voter : .learner
            member.promoteTo = isSurvivor || role == .learner ? nil : role
            if isSurvivor { member.delayed = nil }
            changed = changed.setting(member)
        }
        return changed
    }
}
