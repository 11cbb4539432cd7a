/// The storage format of each column in a table's row images, from its TABLE_MAP event.
struct RowLayout: Hashable, Sendable {
    var columns: [ColumnForm]

    /// MariaDB's limit on the columns of a table.
    static let columnsMax = 4_096

    /// Parses the body of a TABLE_MAP event: table id (6 bytes), flags (2), database and table (each a length byte, the
    /// name and a NUL), column count, column types, metadata length and metadata. Nil if a column type has no known
    /// value size.
    init?(tableMap content: UnsafeRawBufferPointer) {
        var bytes = ByteCursor(content)
        guard bytes.skip(8), let database = bytes.byte(), bytes.skip(Int(database) + 1), let table = bytes.byte(),
            bytes.skip(Int(table) + 1), let count = bytes.lengthEncoded(), count <= Self.columnsMax,
            let types = bytes.take(count), let metadataBytes = bytes.lengthEncoded(),
            let metadata = bytes.take(metadataBytes)
        else { return nil }
        var rest = ArraySlice(metadata)
        columns = []
        columns.reserveCapacity(count)
        for type in types {
            guard let form = ColumnForm(type: type, metadata: &rest) else { return nil }
            columns.append(form)
        }
    }

    init(columns: [ColumnForm]) { self.columns = columns }
}

/// A bounds-checked sequential reader of raw bytes. Reading past the end returns nil.
struct ByteCursor {
    private let bytes: UnsafeRawBufferPointer
    private(set) var position = 0

    init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    var left: Int { bytes.count - position }

    mutating func skip(_ count: Int) -> Bool {
        guard count >= 0, count <= left else { return false }
        position += count
        return true
    }

    mutating func byte() -> UInt8? {
        guard left > 0 else { return nil }
        position += 1
        return bytes[position - 1]
    }

    mutating func take(_ count: Int) -> UnsafeRawBufferPointer? {
        guard skip(count) else { return nil }
        return UnsafeRawBufferPointer(rebasing: bytes[position - count..<position])
    }

    /// Reads a little-endian integer of at most four bytes.
    mutating func integer(bytes count: Int) -> Int? {
        guard let taken = take(count) else { return nil }
        return taken.reversed().reduce(0) { $0 << 8 | Int($1) }
    }

    /// Reads a MySQL length-encoded integer of up to three bytes, which is enough for column counts and metadata.
    mutating func lengthEncoded() -> Int? {
        guard let first = byte() else { return nil }
        switch first {
        case 0...250: return Int(first)
        case 252: return integer(bytes: 2)
        case 253: return integer(bytes: 3)
        default: return nil
        }
    }

    /// Reads an unsigned LEB128 integer: seven bits per byte, lowest first, with the top bit clear in the last byte.
    mutating func varint() -> Int? {
        var value = 0
        for shift in stride(from: 0, through: 28, by: 7) {
            guard let next = byte() else { return nil }
            value |= Int(next & 0x7F) << shift
            if next < 0x80 { return value }
        }
        return nil
    }
}
