/// An input to the Raft state machine.
public enum RaftEvent: Sendable, Hashable {
    /// Runs Raft's timers. Due by ``Raft/nextDeadline``, and every 5 to 10 ms under load so that idle followers learn
    /// of commits.
    case tick
    case message(from: NodeNumber, RaftMessage)
    /// The connection to the peer was replaced, so unacknowledged appends may be lost. The leader probes before sending
    /// more.
    case lineReset(to: NodeNumber)
    /// The peer's connections closed and its port refuses new ones, as when its process exits. Its followers campaign
    /// without waiting for the election timeout. A firewall can look the same, so the new leader waits out the old
    /// lease (``Raft/mayConfirm(_:)``).
    case processEnded(NodeNumber)
    /// The local log is on disk up to and including this entry (a batch's ``BatchDescriptor/end``), and so are all
    /// truncations before it. Reports come in the order of the writes. One for an entry that has been truncated
    /// meanwhile is recognised by its term.
    case durable(LogPosition)
    /// The log was purged up to and including this LSN, which must be committed.
    case trimmed(through: LSN)
    /// The local database was replaced by a copy as of this committed entry and membership (Raft, section 7:
    /// InstallSnapshot). `asOf` is the term in which the donor knew the entry to be committed. A log that contains the
    /// entry is kept; any other is discarded.
    case provisioned(through: LogPosition, MembershipRecord, asOf: Term)
    /// An operator, or the bootstrap, wants this node to lead: it asks for votes now, even if a leader is alive.
    case campaign
    /// Hands leadership to that voter, or to the most caught-up one.
    case transferLeadership(to: NodeNumber?)
    /// Makes the leader step down without choosing a successor.
    case stepDown(reason: String)
    /// Reports whether the local database could serve as primary; initially true. While false, the node ignores
    /// ``TimeoutNow`` and ``campaign`` and uses a longer election timeout. If it leads, it does so as a caretaker
    /// (``Raft/isCaretaker``).
    case mayLead(Bool)
    /// Forced recovery after the permanent loss of the quorum: installs a membership in which this node is the only
    /// voter. Committed entries missing from its log are lost.
    case forceMembership(Membership, bytes: Int)
}
