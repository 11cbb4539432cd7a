import ClusterCore
import NIOCore

/// Describes a transaction in readable lines, for an operator who searches the log.
public enum ReadableTransactionSummary {
    /// The text of its statements; for changed rows, the kind of change and the table: `DELETE shop.orders`.
    ///
    /// - Parameter events: A whole transaction, or the beginning of a large one.
    public static func lines(of events: ByteBuffer) -> [String] {
        var lines: [String] = []
        var tables: [UInt64: String] = [:]
        var rest = events
        while let event = rest.readEvent() {
            let table = TableMapEvent.id(in: event.bytes).flatMap { tables[$0] } ?? ""
            var line: String?
            switch event.header.type {
            case .query: line = QueryEvent(event.bytes).map(\.text).flatMap { isBoundary($0) ? nil : $0 }
            case .tableMap:
                if let map = TableMapEvent(event.bytes) { tables[map.id] = "\(map.table.schema).\(map.table.name)" }
            case .writeRowsV1, .writeRows: line = "INSERT " + table
            case .updateRowsV1, .updateRows: line = "UPDATE " + table
            case .deleteRowsV1, .deleteRows: line = "DELETE " + table
            default: break
            }
            if let line, lines.last != line { lines.append(line) }
        }
        return lines
    }

    private static func isBoundary(_ text: String) -> Bool { ["BEGIN", "COMMIT", "ROLLBACK"].contains(text) }
}

/// A transaction of statements, without rows. The leader logs such a one for a session with `binlog_format =
/// STATEMENT`, as pt-table-checksum uses it.
///
/// Followers log rows. So a statement that changes none there, or only those of a temporary table, leaves no trace in
/// their binary logs.
public enum StatementBasedTransaction {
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
