/// The storage format of each column in a table's row images, from its TABLE_MAP event.
struct RowImageLayout: Hashable, Sendable {
    var columns: [RowImageColumnFormat]

    /// MariaDB's limit on the columns of a table.
    static let columnsMax = 4_096

    /// Finds the column types and their metadata in the body of a TABLE_MAP event. Both are length-encoded, and follow
    /// the table id (6 bytes), flags (2), database and table (each a length byte, the name and a NUL).
    static func fields(ofTableMap body: UnsafeRawBufferPointer) -> (types: Range<Int>, metadata: ArraySlice<UInt8>)? {
        var bytes = ByteReader(body)
        guard bytes.skip(8), let database = bytes.byte(), bytes.skip(Int(database) + 1), let table = bytes.byte(),
            bytes.skip(Int(table) + 1), let types = bytes.lengthEncodedRange(), types.count <= columnsMax,
            let metadata = bytes.lengthEncodedRange()
        else { return nil }
        return (types, ArraySlice(body[metadata]))
    }

    /// Parses the body of a TABLE_MAP event. Nil if a column type has no known value size.
    init?(tableMap body: UnsafeRawBufferPointer) {
        guard var fields = Self.fields(ofTableMap: body) else { return nil }
        columns = []
        columns.reserveCapacity(fields.types.count)
        for type in body[fields.types] {
            guard let form = RowImageColumnFormat(type: type, metadata: &fields.metadata) else { return nil }
            columns.append(form)
        }
    }

    init(columns: [RowImageColumnFormat]) { self.columns = columns }

    /// Whether these are the columns of a SEQUENCE, which is never rolled back. The first four vary in type.
    var mayBeSequence: Bool {
        columns.count == 8 && columns.allSatisfy { $0.kind != .variable }
            && columns.suffix(4).map { Int($0.width) } == [8, 8, 1, 8]
    }
}

/// How a column's values are stored in a row image. The raw values are part of the wire format between members.
struct RowImageColumnFormat: Hashable, Sendable {
    enum Kind: UInt8, Sendable {
        /// A fixed-width value of `width` bytes, little-endian if it is a number.
        case little = 0
        /// A fixed-width, big-endian value of `width` bytes.
        case big = 1
        /// A variable-length value with a little-endian length prefix of `width` bytes.
        case variable = 2
    }

    var kind: Kind
    /// The size of a value in bytes, or of its length prefix in a variable-length column.
    var width: UInt8

    static let lengthWidthMax: UInt8 = 4

    init(_ kind: Kind, _ width: Int) {
        self.kind = kind
        self.width = UInt8(truncatingIfNeeded: width)
    }

    /// Validates a column format from the wire; nil if no encoder would produce it.
    init?(kind: UInt8, width: UInt8) {
        guard let kind = Kind(rawValue: kind), width > 0 else { return nil }
        if kind == .variable, !(1...RowImageColumnFormat.lengthWidthMax).contains(width) { return nil }
        self.kind = kind
        self.width = width
    }
}

extension RowImageColumnFormat {
    /// Consumes a column's TABLE_MAP metadata like MariaDB's `table_def` (sql/rpl_utility.cc), and derives the size of
    /// its values (`calc_field_size`, sql/log_event_server.cc). Nil if the size cannot be determined.
    init?(type: UInt8, metadata: inout ArraySlice<UInt8>) {
        switch type {
        case 1, 13: self.init(.little, 1)  // TINY, YEAR
        case 2: self.init(.little, 2)  // SHORT
        case 9, 10, 11, 14: self.init(.little, 3)  // INT24, DATE, TIME, NEWDATE
        case 3, 7: self.init(.little, 4)  // LONG, TIMESTAMP
        case 8, 12: self.init(.little, 8)  // LONGLONG, DATETIME
        case 4, 5:  // FLOAT, DOUBLE
            guard let width = metadata.popFirst(), width == 4 || width == 8 else { return nil }
            self.init(.little, Int(width))
        case 17, 18, 19:  // TIMESTAMP2, DATETIME2, TIME2
            guard let decimals = metadata.popFirst(), decimals <= 6 else { return nil }
            self.init(.big, [4, 5, 3][Int(type) - 17] + (Int(decimals) + 1) / 2)
        case 246:  // NEWDECIMAL
            guard let precision = metadata.popFirst(), let scale = metadata.popFirst(), scale <= precision,
                (1...65).contains(precision)
            else { return nil }
            self.init(.big, Self.decimalBytes(Int(precision - scale)) + Self.decimalBytes(Int(scale)))
        case 16:  // BIT
            guard let bits = metadata.popFirst(), let bytes = metadata.popFirst(), bits < 8, bytes <= 8,
                bits + bytes > 0
            else {
                return nil
            }
            self.init(.big, Int(bytes) + (bits > 0 ? 1 : 0))
        case 15:  // VARCHAR
            guard metadata.popFirst() != nil, let high = metadata.popFirst() else { return nil }
            self.init(.variable, high == 0 ? 1 : 2)
        case 249...252, 255:  // TINY_, MEDIUM_, LONG_BLOB, BLOB, GEOMETRY
            guard let width = metadata.popFirst(), (1...Self.lengthWidthMax).contains(width) else { return nil }
            self.init(.variable, Int(width))
        case 247, 248, 254:  // ENUM, SET, STRING: the true type and the length share two bytes
            guard let first = metadata.popFirst(), let second = metadata.popFirst() else { return nil }
            if first == 247 || first == 248 {
                guard (1...8).contains(second) else { return nil }
                self.init(.little, Int(second))
            } else {
                self.init(.variable, first & 0x30 == 0x30 ? 1 : 2)
            }
        default: return nil
        }
    }

    /// The storage size of DECIMAL digits: four bytes for every nine, and up to four for the remainder.
    private static func decimalBytes(_ digits: Int) -> Int {
        digits / 9 * 4 + [0, 1, 1, 2, 2, 3, 3, 4, 4][digits % 9]
    }
}

/// The kinds of row image in rows events. The raw values are part of the wire format between members.
enum RowImageKind: Int, CaseIterable {
    case inserted = 0
    case before = 1
    case after = 2
    case deleted = 3

    /// The images that each row has in an event of this type, in order. Empty unless it is a version 1 rows event.
    static func of(_ type: BinlogEventType) -> [RowImageKind] {
        switch type {
        case .writeRowsV1: [.inserted]
        case .updateRowsV1: [.before, .after]
        case .deleteRowsV1: [.deleted]
        default: []
        }
    }
}

/// What precedes the rows in a row event of version 1: table id (6 bytes), flags (2), number of columns, for each image
/// a bitmap of the columns that it has (`binlog_row_image`).
struct RowsEventHeader {
    /// For each row image, the indices of the columns that it contains.
    private(set) var present: [[Int]]
    /// The offset of the first row in the event's body.
    private(set) var headBytes: Int

    /// - Parameter content: The rows event without common header and checksum. The rows themselves may be missing.
    init?(_ content: UnsafeRawBufferPointer, images: Int, columns: Int) {
        var bytes = ByteReader(content)
        guard bytes.skip(8), bytes.lengthEncoded() == UInt64(columns) else { return nil }
        present = []
        for _ in 0..<images {
            guard let bitmap = bytes.take((columns + 7) / 8) else { return nil }
            present.append((0..<columns).filter { bitmap[$0 >> 3] >> UInt8($0 & 7) & 1 != 0 })
        }
        headBytes = bytes.position
        // Reject images without columns: zero-length rows could not be counted.
        guard present.contains(where: { !$0.isEmpty }) else { return nil }
    }

    /// Counts the rows of a rows event; nil unless `rows` consists of complete rows only.
    ///
    /// - Parameter visit: Called with the place of each row image in `rows`.
    func rowCount(in rows: UnsafeRawBufferPointer, _ layout: RowImageLayout, visit: (Range<Int>) -> Void = { _ in })
        -> Int?
    {
        guard let base = rows.baseAddress?.assumingMemoryBound(to: UInt8.self) else { return 0 }
        let end = rows.count
        var (at, count) = (0, 0)
        return layout.columns.withUnsafeBufferPointer { columns -> Int? in
            while at < end {
                count += 1
                for image in present {
                    let nulls = at
                    at += (image.count + 7) / 8
                    guard at <= end else { return nil }
                    for index in 0..<image.count
                    where base[nulls + index >> 3] >> UInt8(truncatingIfNeeded: index & 7) & 1 == 0 {
                        let column = columns[image[index]]
                        let width = Int(column.width)
                        guard width <= end - at else { return nil }
                        if column.kind == .variable {
                            let length = littleEndianInteger(base + at, width)
                            guard length <= end - at - width else { return nil }
                            at += length
                        }
                        at += width
                    }
                    visit(nulls..<at)
                }
            }
            return at == end ? count : nil
        }
    }
}

/// Reads an unsigned little-endian integer of at most seven bytes.
@inline(__always)
func littleEndianInteger(_ bytes: UnsafePointer<UInt8>, _ width: Int) -> Int {
    var value = 0
    var index = width
    while index > 0 {
        index -= 1
        value = value << 8 | Int(bytes[index])
    }
    return value
}
