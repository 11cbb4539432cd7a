public enum RaftInput: Sendable, Hashable {
    /// Runs Raft's timers. Due at ``Raft/nextTick(_:interval:)`` and at ``Raft/commitPushDue``.
    case tick
    case message(from: NodeNumber, RaftMessage)
    /// The peer's connection was replaced, so unacknowledged appends may be lost. The leader probes first.
    case connectionReset(to: NodeNumber)
    /// The peer's connections closed and its port refuses new ones, as when its process exits. Its followers campaign
    /// without waiting for the election timeout. A firewall can look the same, so the new leader waits out the old
    /// lease (``Raft/mayConfirm(_:)``).
    case processEnded(NodeNumber)
    /// The local log is on disk up to and including this entry (a batch's ``LogBatchDescriptor/end``), and so are all
    /// truncations before it. Reports come in the order of the writes. One for an entry that has been truncated
    /// meanwhile is recognised by its term.
    case durable(RaftLogPosition)
    /// The log was purged up to and including this LSN, which must be committed.
    case trimmed(through: LSN)
    /// The local database was replaced by a copy as of this committed entry and membership (Raft, section 7:
    /// InstallSnapshot). `asOf` is the term in which the donor knew the entry to be committed. A log that contains the
    /// entry is kept; any other is discarded.
    case provisioned(through: RaftLogPosition, MembershipRecord, asOf: Term)
    /// The diverged log is cut back to an entry that the leader has too. The record is the membership at that entry.
    case rewound(to: RaftLogPosition, MembershipRecord)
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

/// What the caller of ``Raft/handle(_:now:)`` has to do, in the order of the fields.
///
/// Effects of one event must not overtake those of an earlier one: if persisting is asynchronous, all that follows waits
/// behind it, that of later events too.
public struct RaftEffects: Sendable, Hashable {
    /// 1. The term and vote to sync before any other effect. A vote that is lost in a crash can elect two leaders
    /// (Raft, section 5.2).
    public var hardState: HardState?

    /// 2. Durably discard the whole log and restart it after this entry.
    public var restartLogAfter: RaftLogPosition?

    /// 2. Durably remove everything after this LSN, including committed entries.
    public var rewindTo: LSN?

    /// 2. Remove everything after this LSN from the local log, before `store`. Never below the committed LSN.
    public var truncateAfter: LSN?

    /// 3. The batches of the received append that a follower must write, each atomically and in order. The write may be
    /// asynchronous: they are acknowledged only after ``RaftInput/durable(_:)``.
    public var store: [LogBatchDescriptor] = []

    /// 4. A leader writes this batch to its own log, like a proposal: a membership change if it carries one, else a no-op.
    public var append: LogBatchDescriptor?

    /// 5. Messages to send on the control connection once `hardState` is on disk. They may be reordered or lost.
    public var messages: [OutboundRaftMessage] = []

    /// 6. Peers for which ``Raft/nextAppend(to:)`` may have become non-nil.
    public var pump: [NodeNumber] = []

    /// 7. The new commit index, if it advanced. On a follower these entries are durable locally; on a leader they are
    /// durable on a majority that may exclude it.
    public var committed: LSN?

    /// 8. Notifications for logging, status and the database's state machine, in order.
    public var notices: [RaftOperatorNotice] = []

    public init() {}

    public var isEmpty: Bool { self == RaftEffects() }

    mutating func send(_ message: RaftMessage, to peer: NodeNumber) {
        messages.append(OutboundRaftMessage(to: peer, message: message))
    }

    mutating func note(_ notice: RaftOperatorNotice) { notices.append(notice) }
}

public struct OutboundRaftMessage: Sendable, Hashable {
    public var to: NodeNumber
    public var message: RaftMessage

}

/// Describes the next AppendEntries to send to a peer. The caller attaches the batches.
public struct AppendEntriesPlan: Sendable, Hashable {
    public let term: Term
    /// The entry before the first batch to send (Raft's prevLogIndex and prevLogTerm).
    public let prev: RaftLogPosition
    public let commit: LSN
    /// If false, the append must be sent without batches.
    public let mayCarryEntries: Bool
    /// The highest LSN that a standby site's feeder may forward; nil if the leader sends the append.
    public var forwardsThrough: LSN?

    /// The AppendEntries message for this request, without batches.
    public var head: AppendEntries {
        AppendEntries(term: term, prev: prev, batches: [], commit: commit, isForwarded: forwardsThrough != nil)
    }

    public func mayCarry(_ lsn: LSN) -> Bool { mayCarryEntries && lsn <= forwardsThrough ?? lsn }
}
