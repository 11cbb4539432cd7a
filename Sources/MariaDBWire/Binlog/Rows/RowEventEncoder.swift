import ClusterCore
import MariaDBClient
import NIOCore

/// Builds the events of a BINLOG statement from query results. The server applies them without running triggers,
/// foreign key actions or check constraints.
public struct RowEventEncoder: Sendable {
    public enum Operation: Sendable {
        case insert, delete
    }

    public let table: TableName
    private let columns: [RowImageColumnEncoder]
    private let logged: [TableMapColumn]
    private let key: [Int]

    private static let tableID: [UInt8] = [1, 0, 0, 0, 0, 0]
    /// TM_BIT_LEN_EXACT_F, and TM_BIT_HAS_TRIGGERS_F, which overrides `slave_run_triggers_for_rbr = YES`.
    private static let tableMapFlags: UInt16 = 0x4001

    /// - Parameter key: The positions of the primary key's columns.
    public init(table: TableName, columns: [RowImageColumnEncoder], key: [Int]) {
        self.table = table
        self.columns = columns
        logged = columns.compactMap(\.logged)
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
            guard let image = image(of: row, at: present) else { return nil }
            body.writeBytes(image)
        }
        let writer = ArtificialBinlogEvents(serverID: 0, serverVersion: "")
        let type: BinlogEventType = operation == .insert ? .writeRowsV1 : .deleteRowsV1
        var events = writer.event(.tableMap, flags: 0, body: writeTableMap)
        events.writeImmutableBuffer(writer.event(type, flags: 0) { $0.writeImmutableBuffer(body) })
        return events
    }

    private func image(of row: [[UInt8]?], at positions: some Sequence<Int>) -> [UInt8]? {
        var image: [UInt8] = Self.bitmap(row.map { $0 == nil })
        for case (let position, let value?) in zip(positions, row) {
            guard let bytes = columns[position].encode(value) else { return nil }
            image += bytes
        }
        return image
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

// MARK: Images of whole rows

extension RowEventEncoder {
    /// A row before and after a change; nil where it does not exist.
    public struct Images: Sendable {
        public var before: [UInt8]?
        public var after: [UInt8]?

        public init(before: [UInt8]?, after: [UInt8]?) { (self.before, self.after) = (before, after) }

        fileprivate var type: BinlogEventType {
            before == nil ? .writeRowsV1 : after == nil ? .deleteRowsV1 : .updateRowsV1
        }
    }

    /// The image of a row with a value for each column; nil if a value does not fit.
    public func image(of row: [[UInt8]?]) -> [UInt8]? { image(of: row, at: columns.indices) }

    /// The images of a logged change; nil unless its table begins with this table's columns. Omitted values become NULL.
    public func images(of change: RowChange) -> Images? {
        guard logged.count == columns.count, change.table.columns.starts(with: logged) else { return nil }
        func convert(_ image: RowChange.RowImage) -> [UInt8] {
            var (rest, values): (ByteBuffer, [UInt8]) = (image.bytes, [])
            var nulls: [Bool] = columns.map { _ in true }
            _ = change.table.columns.readImage(from: &rest, columns: image.columns) { column, field in
                guard column < logged.count, let field else { return }
                nulls[column] = false
                if logged[column].form.kind == .variable {
                    values += (0..<Int(logged[column].form.width)).map {
                        UInt8(truncatingIfNeeded: field.readableBytes >> (8 * $0))
                    }
                }
                values += Array(buffer: field)
            }
            return Self.bitmap(nulls) + values
        }
        return Images(before: change.beforeImage.map(convert), after: change.afterImage.map(convert))
    }

    /// Decodes an image that this encoder has made.
    public func values(in image: [UInt8]) -> [BinlogColumnValue] {
        var values: [BinlogColumnValue] = columns.map { _ in .null }
        var bytes: ByteBuffer = ByteBuffer(bytes: image)
        _ = logged.readImage(from: &bytes, columns: Array(logged.indices)) { column, field in
            if let field { values[column] = logged[column].value(of: field) }
        }
        return values
    }

    /// The events of a whole transaction. Unlike those of ``events(_:rows:)``, they are subject to all constraints.
    ///
    /// - Parameter time: Seconds since 1970.
    public func transaction(_ changes: [Images], as gtid: GTID, at time: UInt32) -> ByteBuffer {
        var events: ByteBuffer = ByteBuffer()
        func write(_ type: BinlogEventType, _ fill: (inout ByteBuffer) -> Void) {
            var body: ByteBuffer = ByteBuffer()
            fill(&body)
            events.writeEvent(
                BinlogEventHeader(timestamp: time, type: type, serverID: gtid.server, logPosition: 0, flags: 0),
                body: body)
        }
        write(.gtid) { $0 = GTIDEvent.body(gtid, flags: .transactional) }
        write(.tableMap, writeTableMap)
        let allColumns: [UInt8] = Self.bitmap(columns.map { _ in true })
        var rest: ArraySlice<Images> = changes[...]
        while let type = rest.first?.type {
            let run: ArraySlice<Images> = rest.prefix { $0.type == type }
            rest = rest.dropFirst(run.count)
            write(type) { body in
                body.writeBytes(Self.tableID)
                body.writeInteger(rest.isEmpty ? RowChange.statementEnd : 0, endianness: .little)
                body.writeLengthEncodedInteger(UInt64(columns.count))
                body.writeBytes(type == .updateRowsV1 ? allColumns + allColumns : allColumns)
                for case let image? in run.flatMap({ [$0.before, $0.after] }) { body.writeBytes(image) }
            }
        }
        write(.xid) { $0.writeInteger(UInt64(0)) }
        return events
    }
}
