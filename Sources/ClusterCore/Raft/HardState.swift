/// The term and vote that a node must persist (Raft, figure 2: "persistent state on all servers").
public struct HardState: Sendable, Hashable, Codable {
    /// The latest term this node has seen.
    public var term: Term
    /// The candidate that got this node's vote in ``term``.
    public var votedFor: NodeNumber?

    public init(term: Term = .zero, votedFor: NodeNumber? = nil) {
        self.term = term
        self.votedFor = votedFor
    }
}
