import ClusterCore
import MariaDBClient
import NIOCore

/// Builds the events of a BINLOG statement from query results. The server applies them without running triggers,
/// foreign key actions or check constraints.
public struct RowEventEncoder: Sendable {
    public enum Operation: Sendable {
        case insert, delete
    }

    private let table: TableName
    private let columns: [RowImageColumnEncoder]
    private let key: [Int]

    private static let tableID: [UInt8] = [1, 0, 0, 0, 0, 0]
    /// TM_BIT_LEN_EXACT_F, and TM_BIT_HAS_TRIGGERS_F, which overrides `slave_run_triggers_for_rbr = YES`.
    private static let tableMapFlags: UInt16 = 0x4001

    /// - Parameter key: The positions of the primary key's columns.
    public init(table: TableName, columns: [RowImageColumnEncoder], key: [Int]) {
        self.table = table
        self.columns = columns
        self.key = key.sorted()
    }

    /// The select list whose results ``events(_:rows:)`` takes.
    public func selection(for operation: Operation) -> SQL {
        positions(operation).map { columns[$0].selection }.joined(separator: ", ")
    }

    /// A table map and one rows event; nil if a value does not fit its column.
    public func events(_ operation: Operation, rows: [[[UInt8]?]]) -> ByteBuffer? {
        let present = positions(operation)
        var body = ByteBuffer(bytes: Self.tableID)
        let flags = RowChange.statementEnd | RowChange.noForeignKeyChecks | RowChange.noCheckConstraints
        body.writeInteger(flags, endianness: .little)
        body.writeLengthEncodedInteger(UInt64(columns.count))
        body.writeBytes(Self.bitmap(columns.indices.map { present.contains($0) }))
        for row in rows {
            body.writeBytes(Self.bitmap(row.map { $0 == nil }))
            for case (let position, let value?) in zip(present, row) {
                guard let bytes = columns[position].encode(value) else { return nil }
                body.writeBytes(bytes)
            }
        }
        let writer = ArtificialBinlogEvents(serverID: 0, serverVersion: "")
        let type: BinlogEventType = operation == .insert ? .writeRowsV1 : .deleteRowsV1
        var events = writer.event(.tableMap, flags: 0, body: writeTableMap)
        events.writeImmutableBuffer(writer.event(type, flags: 0) { $0.writeImmutableBuffer(body) })
        return events
    }

    private func positions(_ operation: Operation) -> [Int] { operation == .insert ? Array(columns.indices) : key }

    private func writeTableMap(to body: inout ByteBuffer) {
        body.writeBytes(Self.tableID)
        body.writeInteger(Self.tableMapFlags, endianness: .little)
        for name in [table.schema, table.name] {
            body.writeInteger(UInt8(truncatingIfNeeded: name.utf8.count))
            body.writeNullTerminatedString(name)
        }
        for list in [columns.map(\.type), columns.flatMap(\.metadata).map { UInt8(truncatingIfNeeded: $0) }] {
            body.writeLengthEncodedInteger(UInt64(list.count))
            body.writeBytes(list)
        }
        // Every column is declared nullable. The server uses its own definition.
        body.writeBytes(Self.bitmap(columns.map { _ in true }))
    }

    private static func bitmap(_ bits: [Bool]) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: (bits.count + 7) / 8)
        for index in bits.indices where bits[index] { bytes[index / 8] |= 1 << (index % 8) }
        return bytes
    }
}
