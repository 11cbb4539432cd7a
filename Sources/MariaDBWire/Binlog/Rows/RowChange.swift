import ClusterCore
import NIOCore
import ServerSettings

/// A table as a TABLE_MAP event describes it.
public final class BinlogTableDefinition: Sendable {
    public let name: TableName
    public let columns: [TableMapColumn]
    let id: UInt64
    /// The event without header and checksum.
    let body: ByteBuffer

    init(_ event: ByteBuffer, body: ByteBuffer) throws(BinlogDecodingError) {
        guard let map = TableMapEvent(event),
            var fields = body.withUnsafeReadableBytes({ RowImageLayout.fields(ofTableMap: $0) }), !fields.types.isEmpty
        else { throw BinlogDecodingError("a table map is damaged") }
        var columns: [TableMapColumn] = []
        for type in body.slice().readableBytesView[fields.types] {
            do { columns.append(try TableMapColumn(type: type, metadata: &fields.metadata)) } catch {
                throw BinlogDecodingError("\(map.table.schema).\(map.table.name): \(error)")
            }
        }
        (name, self.columns, id, self.body) = (map.table, columns, map.id, body)
    }
}

extension [TableMapColumn] {
    /// Takes one row image off `rows`: a bitmap of its NULLs, then the other values.
    func readImage(
        from rows: inout ByteBuffer, columns present: [Int], field: (_ column: Int, _ bytes: ByteBuffer?) -> Void
    ) -> ByteBuffer? {
        var start = rows
        guard let nulls = rows.readBytes(length: (present.count + 7) / 8) else { return nil }
        for (index, column) in present.enumerated() {
            if nulls[index / 8] >> (index % 8) & 1 == 1 {
                field(column, nil)
                continue
            }
            guard let bytes = self[column].readBytes(from: &rows) else { return nil }
            field(column, bytes)
        }
        return start.readSlice(length: start.readableBytes - rows.readableBytes)
    }
}

/// One inserted, updated or deleted row.
public struct RowChange: Sendable {
    struct RowImage: Sendable {
        var columns: [Int]
        var bytes: ByteBuffer
    }

    public let table: BinlogTableDefinition
    let beforeImage: RowImage?
    let afterImage: RowImage?
    private let flags: UInt16

    static let statementEnd: UInt16 = 0x01
    static let noForeignKeyChecks: UInt16 = 0x02
    static let noCheckConstraints: UInt16 = 0x80

    /// The row before the change, a value for each column; nil for an insert.
    public var before: [BinlogColumnValue]? { beforeImage.map(values) }
    /// The row after the change; nil for a delete.
    public var after: [BinlogColumnValue]? { afterImage.map(values) }
    public var isInsert: Bool { beforeImage == nil }
    /// Whether the row describes one server or one site, so that no other needs the change.
    public var isOfLocalSystemTable: Bool {
        table.name.schema == "mysql" && SettingCatalog.localSystemTables.contains(table.name.name)
    }
    /// Whether each image has all of these columns.
    public func hasValues(for columns: [Int]) -> Bool {
        [beforeImage, afterImage].compactMap(\.self).allSatisfy { image in
            image.columns.count == table.columns.count || Set(image.columns).isSuperset(of: columns)
        }
    }
    /// False when the session had `foreign_key_checks` off. Then nothing cascades either.
    public var checksForeignKeys: Bool { flags & Self.noForeignKeyChecks == 0 }
    /// The change that undoes this one.
    public var inverse: RowChange {
        RowChange(table: table, beforeImage: afterImage, afterImage: beforeImage, flags: flags)
    }

    private func values(_ image: RowImage) -> [BinlogColumnValue] {
        var values = [BinlogColumnValue](repeating: .omitted, count: table.columns.count)
        var bytes = image.bytes
        _ = table.columns.readImage(from: &bytes, columns: image.columns) { column, field in
            values[column] = field.map(table.columns[column].value) ?? .null
        }
        return values
    }

    // MARK: Decoding

    /// Decodes a rows event: table id (6 bytes), flags (2), in version 2 extra data, the number of columns, a bitmap of
    /// columns for each image, and the rows.
    static func decode(
        _ type: BinlogEventType, body: ByteBuffer, table: BinlogTableDefinition, inflatedBytesMax: Int = .max
    ) throws(BinlogDecodingError) -> [RowChange] {
        let damaged = BinlogDecodingError("rows of \(table.name.schema).\(table.name.name) are damaged")
        let number = Int(type.rawValue)
        let operation: RowOperation? = type.rowOperation
        var rows = body
        guard rows.readSlice(length: 6) != nil, let flags = rows.readInteger(endianness: .little, as: UInt16.self)
        else { throw damaged }
        if (30...32).contains(number) || number >= 169 {
            guard let extra = rows.readInteger(endianness: .little, as: UInt16.self), extra >= 2,
                rows.readSlice(length: Int(extra) - 2) != nil
            else { throw damaged }
        }
        guard rows.readLengthEncodedInteger() == UInt64(table.columns.count) else { throw damaged }
        var layouts: [[Int]] = []
        for _ in 0..<(operation == .update ? 2 : 1) {
            guard let bitmap = rows.readBytes(length: (table.columns.count + 7) / 8) else { throw damaged }
            layouts.append(table.columns.indices.filter { bitmap[$0 / 8] >> ($0 % 8) & 1 == 1 })
        }
        guard layouts.contains(where: { !$0.isEmpty }),
            let plain = number >= 166 ? BinlogCompression.inflate(rows, bytesMax: inflatedBytesMax) : rows
        else {
            throw damaged
        }
        rows = plain
        var changes: [RowChange] = []
        while rows.readableBytes > 0 {
            var images: [RowImage] = []
            for columns in layouts {
                guard let bytes = table.columns.readImage(from: &rows, columns: columns, field: { _, _ in }) else {
                    throw damaged
                }
                images.append(RowImage(columns: columns, bytes: bytes))
            }
            changes.append(
                RowChange(
                    table: table, beforeImage: operation == .insert ? nil : images.first,
                    afterImage: operation == .delete ? nil : images.last, flags: flags))
        }
        return changes
    }

    // MARK: Encoding

    /// The event that a session must send in a BINLOG statement before any ``events(serverID:)``.
    public static var formatDescription: ByteBuffer {
        ArtificialBinlogEvents(serverID: 0, serverVersion: "10.11.0-MariaDB").formatDescription()
    }

    /// This change alone, as a table map and a rows event for a BINLOG statement. Unique keys are always checked.
    public func events(serverID: UInt32) -> ByteBuffer {
        let images = [beforeImage, afterImage].compactMap { $0 }
        var rows = table.body.getSlice(at: table.body.readerIndex, length: 6) ?? ByteBuffer()
        let kept = flags & (Self.noForeignKeyChecks | Self.noCheckConstraints)
        rows.writeInteger(kept | Self.statementEnd, endianness: .little)
        rows.writeLengthEncodedInteger(UInt64(table.columns.count))
        for image in images {
            var bitmap = [UInt8](repeating: 0, count: (table.columns.count + 7) / 8)
            for column in image.columns { bitmap[column / 8] |= 1 << (column % 8) }
            rows.writeBytes(bitmap)
        }
        for image in images { rows.writeImmutableBuffer(image.bytes) }
        let type: BinlogEventType =
            beforeImage == nil ? .writeRowsV1 : afterImage == nil ? .deleteRowsV1 : .updateRowsV1
        let writer = ArtificialBinlogEvents(serverID: serverID, serverVersion: "")
        var events = writer.event(.tableMap, flags: 0) { $0.writeImmutableBuffer(table.body) }
        events.writeImmutableBuffer(writer.event(type, flags: 0) { $0.writeImmutableBuffer(rows) })
        return events
    }
}
