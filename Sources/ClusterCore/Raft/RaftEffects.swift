/// What the caller of ``Raft/handle(_:now:)`` has to do, in the order of the fields.
///
/// Effects of one event must not overtake those of an earlier one: if persisting is asynchronous, all that follows waits
/// behind it, that of later events too.
public struct RaftEffects: Sendable, Hashable {
    /// 1. The term and vote to sync before any other effect. A vote that is lost in a crash can elect two leaders
    /// (Raft, section 5.2).
    public var hardState: HardState?

    /// 2. Durably discard the whole log and restart it after this entry.
    public var restartLogAfter: LogPosition?

    /// 2. Remove everything after this LSN from the local log, before `store`. Never below the committed LSN.
    public var truncateAfter: LSN?

    /// 3. The batches of the received append that a follower must write, each atomically and in order. The write may be
    /// asynchronous: they are acknowledged only after ``RaftEvent/durable(_:)``.
    public var store: [BatchDescriptor] = []

    /// 4. A leader writes this batch to its own log, like a proposal: a membership change if it carries one, else a no-op.
    public var append: BatchDescriptor?

    /// 5. Messages to send on the control connection once `hardState` is on disk. They may be reordered or lost.
    public var messages: [OutboundMessage] = []

    /// 6. Peers for which ``Raft/nextAppend(to:)`` may have become non-nil.
    public var pump: [NodeNumber] = []

    /// 7. The new commit index, if it advanced. On a follower these entries are durable locally; on a leader they are
    /// durable on a majority that may exclude it.
    public var committed: LSN?

    /// 8. Notifications for logging, status and the database's state machine, in order.
    public var notices: [RaftNotice] = []

    public init() {}

    public var isEmpty: Bool { self == RaftEffects() }

    mutating func send(_ message: RaftMessage, to peer: NodeNumber) {
        messages.append(OutboundMessage(to: peer, message: message))
    }

    mutating func note(_ notice: RaftNotice) { notices.append(notice) }
}

public struct OutboundMessage: Sendable, Hashable {
    public var to: NodeNumber
    public var message: RaftMessage

    public init(to: NodeNumber, message: RaftMessage) {
        self.to = to
        self.message = message
    }
}
