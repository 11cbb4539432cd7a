/// What an agent knows of the bridge's primary site. It stores the record in its own state and in its site's database, and
/// reports it to the other agents. A copy that is newer than the agent's own shows that the agent was rolled back.
///
/// The record can only demote, because a lost site's record still names that site. (Decision 74)
public struct PrimarySiteRecord: Sendable, Hashable, Codable {
    /// The `node.id` of the primary site's agent.
    public var primary: String
    /// The term, including its era, in which the agent first saw that site lead.
    public var since: Term
    /// The latest term in which the agent saw that site lead.
    public var term: Term

    public init(primary: String, since: Term, term: Term) {
        self.primary = primary
        self.since = since
        self.term = term
    }

    /// The record after `leader` was seen to lead in `term`.
    public func seeing(_ leader: String, in term: Term) -> PrimarySiteRecord {
        PrimarySiteRecord(primary: leader, since: leader == primary ? since : term, term: max(term, self.term))
    }

    /// Whether the agent with this record is the outdated one, if its log lacks what an agent with `other` has committed.
    ///
    /// If both agents claim to be the only voter, each lacks entries of the other. Then the one whose site became the
    /// primary later is right.
    public func yields(to other: PrimarySiteRecord) -> Bool { other.primary == primary || other.since > since }
}
