import ClusterCore
import NIOCore

/// Which table the row events behind it are about. After the header: table id (6 bytes), flags (2), then schema and table, each with its length
/// before and a NUL behind.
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

    /// Of a table map or an event with rows.
    static func id(in event: ByteBuffer) -> UInt64? {
        event.getMultipleIntegers(
            at: event.readerIndex + BinlogEventHeader.bytes, endianness: .little, as: (UInt32, UInt16).self
        ).map { UInt64($1) << 32 | UInt64($0) }
    }
}

extension BinlogEventType {
    /// Also MariaDB's compressed ones, 166 to 171.
    var hasRows: Bool { (23...25).contains(rawValue) || (30...32).contains(rawValue) || (166...171).contains(rawValue) }
}

/// Tells which table the events of a transaction are about, one after the other.
struct TableIDs {
    /// Of the large event whose parts are being read.
    private var parted: UInt64?

    /// Nil for events that are neither maps nor rows.
    mutating func next(_ type: BinlogEventType, _ event: ByteBuffer) -> UInt64? {
        guard type == .partialRows else {
            return type == .tableMap || type.hasRows ? TableMapEvent.id(in: event) : nil
        }
        // How many parts there are (4 bytes), this one's number (4), and flags. The first goes on with a size (8) and the large event.
        var rest = event
        if rest.readSlice(length: BinlogEventHeader.bytes + 4) != nil,
            let (number, flags) = rest.readMultipleIntegers(endianness: .little, as: (UInt32, UInt8).self), number == 1,
            rest.readSlice(length: flags & 1 == 0 ? 0 : 8) != nil
        {
            parted = TableMapEvent.id(in: rest)
        }
        return parted
    }
}

/// The rows that a transaction has written to some of its tables.
public enum RowsOfTables {
    /// - Returns: the maps and the rows, and whose they are; nil when there are none.
    public static func of(_ tables: Set<TableName>, in events: ByteBuffer) -> (
        events: ByteBuffer, found: Set<TableName>
    )? {
        var (rest, kept) = (events, ByteBuffer())
        var (ids, found) = (Set<UInt64>(), Set<TableName>())
        var tableIDs = TableIDs()
        while let header = BinlogEventHeader(rest, at: rest.readerIndex), header.length >= BinlogEventHeader.bytes,
            let event = rest.readSlice(length: Int(header.length))
        {
            if header.type == .tableMap, let map = TableMapEvent(event), tables.contains(map.table) {
                ids.insert(map.id)
                found.insert(map.table)
                kept.writeImmutableBuffer(event)
            } else if let id = tableIDs.next(header.type, event), ids.contains(id) {
                kept.writeImmutableBuffer(event)
            }
        }
        return found.isEmpty ? nil : (kept, found)
    }
}
