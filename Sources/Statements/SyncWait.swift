/// The variables with which Galera applications ask for fresh reads.
public enum SyncWait {
    /// Whether the assignment makes reads wait for earlier writes. Nil for any other variable.
    public static func syncsReads(variable: String, value: String) -> Bool? {
        guard variable == "wsrep_sync_wait" || variable == "wsrep_causal_reads" else { return nil }
        // Bit 0 of wsrep_sync_wait covers SELECT and BEGIN.
        return Int(value).map { $0 & 1 == 1 } ?? ["ON", "TRUE"].contains(value.uppercased())
    }
}
