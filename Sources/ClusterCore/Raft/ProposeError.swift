/// Why Raft rejected a proposal.
public enum ProposeError: Error, Hashable {
    /// This node is not the leader. `hint` is the leader, if known.
    case notLeader(hint: NodeNumber?)
    /// This node is a witness, which leads only to replicate its log and transfer leadership.
    case caretaker
    case transferInProgress(to: NodeNumber)
    /// A membership change waits for the term's no-op to be committed (Ongaro's correction of 2015 to single-server changes).
    case termNotEstablished
    /// A membership change waits until the one before is committed.
    case membershipChangePending(LSN)
    /// The membership change adds or removes more than one voter.
    case notOneStep
    /// The new membership has no member that may lead.
    case noVoter
}
