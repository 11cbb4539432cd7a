/// On what grounds a site's agent leads the bridge, if it does.
public enum SiteAuthority: Sendable, Hashable, CaseIterable {
    /// Another member leads, or none does.
    case standby
    /// The agent leads on behalf of the primary site, whose agent is being replaced. Its own site stays a standby.
    case interim
    /// The agent leads, and other members vote too. If its site cannot take writes, it hands leadership on.
    case elected
    /// The agent leads and is the only voter, as after a forced takeover. No other site can be elected.
    case sole

    public init(of node: NodeNumber, in membership: Membership, isLeader: Bool) {
        self =
            if !isLeader {
                .standby
            } else if membership.members.contains(where: { $0.resumesAsPrimary == true && $0.number != node }) {
                .interim
            } else {
                membership.voters.map(\.number) == [node] ? .sole : .elected
            }
    }

    /// Whether the agent's site is the primary, or is meant to become it.
    public var leadsForOwnSite: Bool { self == .elected || self == .sole }
}
