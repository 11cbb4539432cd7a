import ClusterCore
import NIOCore

/// A TABLE_MAP event, which names the table of the rows events that follow. After the header: table id (6 bytes), flags
/// (2), then schema and table, each with a length prefix and a trailing NUL.
struct TableMapEvent {
    var id: UInt64
    var table: TableName

    /// - Parameter event: a table map, with its header.
    init?(_ event: ByteBuffer) {
        var body = event
        guard let id = Self.id(in: event), body.readSlice(length: BinlogEventHeader.bytes + 8) != nil,
            let length = body.readInteger(as: UInt8.self), let schema = body.readString(length: Int(length)),
            body.readInteger(as: UInt8.self) != nil, let length = body.readInteger(as: UInt8.self),
            let name = body.readString(length: Int(length))
        else { return nil }
        (self.id, table) = (id, TableName(schema: schema, name: name))
    }

    /// The table id in a TABLE_MAP or rows event.
    static func id(in event: ByteBuffer) -> UInt64? {
        event.getMultipleIntegers(
            at: event.readerIndex + BinlogEventHeader.bytes, endianness: .little, as: (UInt32, UInt16).self
        ).map { UInt64($1) << 32 | UInt64($0) }
    }
}

/// What a rows event does with its rows.
enum RowOperation: String {
    case insert = "INSERT"
    case update = "UPDATE"
    case delete = "DELETE"
}

extension BinlogEventType {
    /// Whether this is a rows event, including MariaDB's compressed types 166 to 171.
    var hasRows: Bool { rowOperation != nil }

    /// Nil unless this is a rows event. Both versions of those, compressed or not, number the operations alike.
    var rowOperation: RowOperation? {
        switch rawValue {
        case 23, 30, 166, 169: .insert
        case 24, 31, 167, 170: .update
        case 25, 32, 168, 171: .delete
        default: nil
        }
    }
}

/// Finds the table id of each event of a transaction in turn, including fragmented rows events.
struct TableIDTracker {
    /// The table id of the fragmented rows event that is being read.
    private var fragmentedTableID: UInt64?
    private(set) var fragmentedOperation: RowOperation?

    /// The event's table id; nil unless it is a TABLE_MAP or rows event.
    mutating func next(_ type: BinlogEventType, _ event: ByteBuffer) -> UInt64? {
        guard type == .partialRows else {
            return type == .tableMap || type.hasRows ? TableMapEvent.id(in: event) : nil
        }
        // A fragment has the fragment count (4 bytes), its own number (4) and flags. The first continues with a size
        // (8) and the original event.
        var rest = event
        if rest.readSlice(length: BinlogEventHeader.bytes + 4) != nil,
            let (number, flags) = rest.readMultipleIntegers(endianness: .little, as: (UInt32, UInt8).self), number == 1,
            rest.readSlice(length: flags & 1 == 0 ? 0 : 8) != nil
        {
            fragmentedTableID = TableMapEvent.id(in: rest)
            fragmentedOperation = BinlogEventHeader(rest, at: rest.readerIndex)?.type.rowOperation
        }
        return fragmentedTableID
    }
}

/// Extracts the row changes to selected tables from a transaction.
public enum RowsEventExtractor {
    /// - Returns: The TABLE_MAP and rows events for `tables`, and which of the tables occur; nil if none does.
    public static func of(_ tables: Set<TableName>, in events: ByteBuffer) -> (
        events: ByteBuffer, found: Set<TableName>
    )? {
        var (rest, kept) = (events, ByteBuffer())
        var (ids, found) = (Set<UInt64>(), Set<TableName>())
        var tableIDs = TableIDTracker()
        while let event = rest.readEvent() {
            if event.header.type == .tableMap, let map = TableMapEvent(event.bytes), tables.contains(map.table) {
                ids.insert(map.id)
                found.insert(map.table)
            }
            if let id = tableIDs.next(event.header.type, event.bytes), ids.contains(id) {
                kept.writeImmutableBuffer(event.bytes)
            }
        }
        return found.isEmpty ? nil : (kept, found)
    }
}

extension ByteBuffer {
    /// The tables into which these binlog events insert rows. A sequence's next range of values is logged as an insert.
    /// An event that is cut off ends the search.
    public var tablesWithInserts: Set<TableName> {
        var rest: ByteBuffer = self
        var names: [UInt64: TableName] = [:]
        var tables: Set<TableName> = []
        while let event = rest.readEvent() {
            if event.header.type == .tableMap, let map = TableMapEvent(event.bytes) { names[map.id] = map.table }
            guard event.header.type.rowOperation == .insert, let id = TableMapEvent.id(in: event.bytes) else {
                continue
            }
            if let name = names[id] { tables.insert(name) }
        }
        return tables
    }
}
