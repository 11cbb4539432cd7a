/// A batch without its payload: consecutive entries of one term. The leader creates it once, and it is stored
/// atomically and never split, so two logs can diverge only at a batch boundary.
///
/// A no-op or a membership change is always alone in its batch.
public struct BatchDescriptor: Sendable, Hashable {
    public var first: LSN
    /// The number of entries in the batch; at least 1.
    public var count: Int
    public var term: Term
    /// The payload size. Raft does not interpret it.
    public var bytes: Int
    /// The new membership, if the batch is a membership change.
    public var membership: Membership?

    public init(first: LSN, count: Int, term: Term, bytes: Int, membership: Membership? = nil) {
        self.first = first
        self.count = count
        self.term = term
        self.bytes = bytes
        self.membership = membership
    }

    public var last: LSN { LSN(first.rawValue + UInt64(count) - 1) }
    public var end: LogPosition { LogPosition(lsn: last, term: term) }

    /// Whether all fields are in range. Descriptors received from peers are untrusted.
    var isWellFormed: Bool {
        count >= 1 && count <= Int(Int32.max) && first > .zero && first.rawValue <= UInt64(Int64.max) && bytes >= 0
            && (membership == nil || count == 1)
    }
}
