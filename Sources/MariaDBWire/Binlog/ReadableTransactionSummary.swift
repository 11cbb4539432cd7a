import ClusterCore
import NIOCore

/// Describes a transaction in readable lines, for an operator who searches the log.
///
/// It takes the transaction whole or in fragments, and holds no rows in memory.
public struct ReadableTransactionSummary {
    public enum Line: Equatable {
        /// A statement's text; for changed rows, the kind of change and the table: `DELETE shop.orders`.
        case change(String)
        /// Something that may change data, but cannot be shown.
        case unreadable(String)
    }

    private var pending: ByteBuffer = ByteBuffer()
    /// How many bytes of the current rows event are still to come.
    private var bytesToSkip: Int = 0
    private var tables: [UInt64: TableName] = [:]
    private var tableIDs: TableIDTracker = TableIDTracker()
    private var last: Line?

    /// This much of a rows event has its operation and its table, also if it is the first of several fragments.
    private static let rowsHeadBytes: Int = 64

    public init() {}

    /// Takes the transaction's next bytes, and returns the lines that they complete.
    public mutating func lines(of bytes: ByteBuffer) -> [Line] {
        pending.discardReadBytes()
        pending.writeImmutableBuffer(bytes)
        var lines: [Line] = []
        while let (type, event) = nextEvent() {
            guard let line = line(for: type, event), line != last else { continue }
            lines.append(line)
            last = line
        }
        return lines
    }

    /// The next whole event, or the beginning of one whose rest does not matter.
    private mutating func nextEvent() -> (BinlogEventType, ByteBuffer)? {
        let skipped: Int = min(bytesToSkip, pending.readableBytes)
        pending.moveReaderIndex(forwardBy: skipped)
        bytesToSkip -= skipped
        guard let header = BinlogEventHeader(pending, at: pending.readerIndex) else { return nil }
        let length: Int = max(Int(header.length), BinlogEventHeader.bytes)
        let hasText: Bool = header.type.isQuery || header.type == .executeLoadQuery || header.type == .tableMap
        guard let event = pending.readSlice(length: hasText ? length : min(length, Self.rowsHeadBytes)) else {
            return nil
        }
        bytesToSkip = length - event.readableBytes
        return (header.type, event)
    }

    private mutating func line(for type: BinlogEventType, _ event: ByteBuffer) -> Line? {
        switch type {
        case .gtid, .xid, .xaPrepare, .annotateRows, .intvar, .rand, .userVariable, .beginLoadQuery, .appendBlock,
            .deleteFile:
            return nil
        case .query, .queryCompressed, .executeLoadQuery:
            guard let bytes = QueryEvent(event)?.textBytes else {
                return .unreadable("a damaged or oversized statement")
            }
            // A statement is in its client's character set. After UTF-8, latin1 is the most common one.
            let text: String =
                String(validating: bytes, as: UTF8.self)
                ?? String(String.UnicodeScalarView(bytes.map(Unicode.Scalar.init)))
            return ["BEGIN", "COMMIT", "ROLLBACK"].contains(text) ? nil : .change(text)
        case .tableMap:
            if let map = TableMapEvent(event) { tables[map.id] = map.table }
            return nil
        case let type where type.hasRows || type == .partialRows:
            guard let table = tableIDs.next(type, event).flatMap({ tables[$0] }),
                let operation = type.rowOperation ?? tableIDs.fragmentedOperation
            else { return .unreadable("rows of an unknown table") }
            return .change("\(operation.rawValue) \(table.schema).\(table.name)")
        case .incident: return .unreadable("an incident, for which the server has logged no changes")
        default: return .unreadable(type.description)
        }
    }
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
