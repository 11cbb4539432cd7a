/// Describes the next AppendEntries to send to a peer. The caller attaches the batches.
public struct AppendRequest: Sendable, Hashable {
    public let term: Term
    /// The entry before the first batch to send (Raft's prevLogIndex and prevLogTerm).
    public let prev: LogPosition
    public let commit: LSN
    /// If false, the append must be sent without batches.
    public let mayCarryEntries: Bool
    /// The highest LSN that a standby site's feeder may forward; nil if the leader sends the append.
    public var passesOnThrough: LSN?

    /// The AppendEntries message for this request, without batches.
    public var head: AppendEntries {
        AppendEntries(term: term, prev: prev, batches: [], commit: commit, isPassedOn: passesOnThrough != nil)
    }

    public func mayCarry(_ lsn: LSN) -> Bool { mayCarryEntries && lsn <= passesOnThrough ?? lsn }
}
