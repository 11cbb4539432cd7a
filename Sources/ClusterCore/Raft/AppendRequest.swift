/// The head of the append that a peer should get next.
public struct AppendRequest: Sendable, Hashable {
    public let term: Term
    /// The batches that follow this entry may be attached.
    public let prev: LogPosition
    public let commit: LSN
    /// False: send it without batches.
    public let mayCarryEntries: Bool
    /// Of a site's feeder: no batch may end after this entry.
    public var passesOnThrough: LSN?

    /// Without batches.
    public var head: AppendEntries {
        AppendEntries(term: term, prev: prev, batches: [], commit: commit, isPassedOn: passesOnThrough != nil)
    }

    public func mayCarry(_ lsn: LSN) -> Bool { mayCarryEntries && lsn <= passesOnThrough ?? lsn }
}
