public enum RaftRole: String, Sendable, Hashable, Codable {
    case follower
    /// The node is running a pre-vote to learn whether it could win an election.
    case preCandidate
    case candidate
    case leader
}

public enum RaftRoleChangeReason: Sendable, Hashable {
    /// No leader made contact within the election timeout.
    case electionTimeout
    /// An election was requested through ``RaftInput/campaign``.
    case forced
    /// The previous leader asked this node to take over.
    case transferred
    /// A majority granted the pre-vote or vote.
    case majority
    /// A majority voted for this node although it cannot serve: see ``Raft/isCaretaker``.
    case caretaker
    /// A candidate found no majority before its timeout.
    case noMajority
    /// The given node turned out to be the current term's leader.
    case leaderAppeared(NodeNumber)
    /// A message from the given node had a higher term.
    case laterTerm(from: NodeNumber)
    /// No majority answered a leader within the minimal election timeout (check-quorum, thesis section 6.2).
    case quorumLost
    /// The leader's own removal, or its change into a member that may not lead, was committed.
    case removed
    /// The leader was asked to step down (``RaftInput/stepDown(reason:)``).
    case requested(String)
    /// The local database cannot serve as primary (``RaftInput/mayLead(_:)``).
    case mayNotLead
    /// A forced recovery made this node the only voter.
    case forcedMembership
    /// Neither this standby site nor the arbiter can reach the primary site.
    case siteLost
    /// The leader can reach neither the arbiter nor the other sites.
    case siteCutOff
    /// The local database was replaced by a copy.
    case provisioned
}

/// Why no election was started when it was due or asked for.
public enum ElectionObstacle: Sendable, Hashable {
    /// The node is not a voting member, or it is a witness that was explicitly asked to campaign.
    case notEligible(Role?)
    /// The local database cannot serve as primary (``RaftInput/mayLead(_:)``).
    case mayNotLead
    case automaticElectionDisabled
    case alreadyLeader
    /// Locally committed entries conflict with the cluster's log.
    case diverged
    /// A forced recovery happened elsewhere, and its membership has not arrived yet.
    case superseded
}

/// Why a leadership transfer was refused or aborted.
public enum LeaderTransferObstacle: Error, Hashable {
    case notLeader
    /// The transfer target is this node, or is not a member that may lead.
    case notEligible(NodeNumber)
    /// No other eligible member has answered recently.
    case noCandidate
    /// The transfer target's database cannot serve as primary.
    case mayNotLead(NodeNumber)
    case alreadyTransferring(to: NodeNumber)
    /// The target did not take over within an election timeout.
    case timedOut
    /// This node lost leadership before the transfer completed.
    case leadershipLost
    /// Writes on the leader's database could not be drained.
    case notDrained(reason: String)
}

/// A Raft event to report to operators, including why each failover did or did not happen.
public enum RaftOperatorNotice: Sendable, Hashable {
    case roleChanged(from: RaftRole, to: RaftRole, term: Term, reason: RaftRoleChangeReason)
    /// The known leader changed; nil means that there is none.
    case leaderChanged(NodeNumber?, term: Term)
    /// This node started an election or pre-vote for the term `round`.
    case electionStarted(round: Term, isPreVote: Bool)
    case electionNotStarted(ElectionObstacle)
    /// An election timeout went by without a majority. `granted` counts this node.
    case electionStalled(round: Term, isPreVote: Bool, granted: Int, needed: Int, refusals: [NodeNumber: VoteRefusal])
    /// The new leader's no-op is committed, and with it every entry of earlier terms.
    case termEstablished(Term, noOp: LSN)

    /// A membership entry was appended. It is effective immediately, before it commits.
    case membershipChanged(Membership, at: LSN)
    case membershipCommitted(Membership, at: LSN)
    /// An uncommitted membership change was truncated, and the previous membership applies again.
    case membershipRolledBack(to: Membership, removed: LSN)

    case transferStarted(to: NodeNumber)
    case transferAborted(to: NodeNumber?, LeaderTransferObstacle)

    /// The peer needs entries that this leader no longer keeps.
    case needsProvision(NodeNumber, lastCommon: LSN, firstKept: LSN)
    /// A peer that needed a database copy can replicate from the log again.
    case provisioned(NodeNumber, from: LSN)

    /// The peer lacks entries that it acknowledged. Unless the reply is stale, its disk lost synced data and they have
    /// one copy fewer. The leader resends them.
    case confirmedEntriesMissing(NodeNumber, confirmed: LSN, found: LSN)

    /// The leader's log conflicts with a locally committed entry. This happens only after a forced recovery elsewhere,
    /// or if a disk lost synced data. The node stops replicating and campaigning until it is provisioned again.
    case diverged(at: LSN, leader: NodeNumber)
    /// An invalid message from a peer was ignored.
    case malformed(from: NodeNumber, String)
}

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
