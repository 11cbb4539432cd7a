/// How fresh a read must be (`proxy.read_consistency`, `SET @wolfscale_consistency = '…'`).
public enum ReadConsistency: String, Sendable, CaseIterable {
    /// A read may see any state that the replica has had.
    case eventual
    /// A read sees at least the session's own writes, and the position in `@wolfscale_after`.
    case session
    /// A read sees the session's writes, and every write that the same proxy has confirmed to any client.
    case causal
    /// A read sees every write that was confirmed anywhere before it began.
    case fresh
    /// All reads go to the leader.
    case leader

    /// Whether a read must see the writes through other proxies, too, which needs a leader.
    public var seesAllWrites: Bool { self == .fresh || self == .leader }
}

/// The variables with which Galera applications ask for fresh reads.
public enum WsrepSyncWait {
    /// Whether the assignment makes reads wait for earlier writes. Nil for any other variable.
    public static func syncsReads(variable: String, value: String) -> Bool? {
        guard variable == "wsrep_sync_wait" || variable == "wsrep_causal_reads" else { return nil }
        // Bit 0 of wsrep_sync_wait covers SELECT and BEGIN.
        return Int(value).map { $0 & 1 == 1 } ?? ["ON", "TRUE"].contains(value.uppercased())
    }
}
