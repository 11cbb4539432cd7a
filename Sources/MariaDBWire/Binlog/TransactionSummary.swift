import ClusterCore
import NIOCore

/// Describes a transaction in readable lines, for an operator who searches the log.
public enum TransactionSummary {
    /// The text of its statements; for changed rows, the kind of change and the table: `DELETE shop.orders`.
    ///
    /// - Parameter events: A whole transaction, or the beginning of a large one.
    public static func lines(of events: ByteBuffer) -> [String] {
        var lines: [String] = []
        var tables: [UInt64: String] = [:]
        var rest = events
        while let header = BinlogEventHeader(rest, at: rest.readerIndex), header.length >= BinlogEventHeader.bytes,
            let event = rest.readSlice(length: Int(header.length))
        {
            var line: String?
            switch header.type {
            case .query: line = QueryEvent(event).map(\.text).flatMap { isBoundary($0) ? nil : $0 }
            case .tableMap:
                if let map = TableMapEvent(event) { tables[map.id] = "\(map.table.schema).\(map.table.name)" }
            case .writeRowsV1, .writeRows: line = "INSERT " + (name(event, tables) ?? "")
            case .updateRowsV1, .updateRows: line = "UPDATE " + (name(event, tables) ?? "")
            case .deleteRowsV1, .deleteRows: line = "DELETE " + (name(event, tables) ?? "")
            default: break
            }
            if let line, lines.last != line { lines.append(line) }
        }
        return lines
    }

    private static func isBoundary(_ text: String) -> Bool { ["BEGIN", "COMMIT", "ROLLBACK"].contains(text) }

    private static func name(_ event: ByteBuffer, _ tables: [UInt64: String]) -> String? {
        TableMapEvent.id(in: event).flatMap { tables[$0] }
    }
}
