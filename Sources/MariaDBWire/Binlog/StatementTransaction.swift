import NIOCore

/// A transaction of statements, without rows. The leader logs such a one for a session with `binlog_format = STATEMENT`, as
/// pt-table-checksum uses it.
///
/// Followers log rows. So a statement that changes none there, or only those of a temporary table, leaves no trace in their binary logs.
public enum StatementTransaction {
    /// Whether a whole transaction is logged as statements only. False if it cannot be parsed.
    public static func isWhole(_ events: ByteBuffer) -> Bool {
        var rest = events
        var hasStatement = false
        while let event = rest.readEvent() {
            switch event.header.type {
            case .gtid, .intvar, .rand, .userVariable, .annotateRows, .xid: break
            case .query, .queryCompressed, .executeLoadQuery: hasStatement = true
            default: return false
            }
        }
        return hasStatement && rest.readableBytes == 0
    }
}
