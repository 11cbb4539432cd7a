/// How fresh a read must be (`proxy.read_consistency`, `SET @wolfscale_consistency = '…'`).
public enum ReadConsistency: String, Sendable, CaseIterable {
    /// Any state that the replica has had.
    case eventual
    /// At least what the session itself wrote, or was told to wait for.
    case session
    /// Also every write that the same proxy has confirmed to any client.
    case causal
    /// Every write that was confirmed anywhere before the read began.
    case fresh
    /// All reads at the leader.
    case leader

    /// Whether a read must see the writes through other proxies, too, which needs a leader.
    public var seesAllWrites: Bool { self == .fresh || self == .leader }
}
