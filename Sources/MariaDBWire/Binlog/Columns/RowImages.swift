/// The kinds of row image in rows events. The raw values are part of the wire format between members.
enum RowSection: Int, CaseIterable {
    case inserted = 0
    case before = 1
    case after = 2
    case deleted = 3

    /// The images that each row has in an event of this type, in order. Empty unless it is a version 1 rows event.
    static func of(_ type: BinlogEventType) -> [RowSection] {
        switch type {
        case .writeRowsV1: [.inserted]
        case .updateRowsV1: [.before, .after]
        case .deleteRowsV1: [.deleted]
        default: []
        }
    }
}

/// What precedes the rows in a row event of version 1: table id (6 bytes), flags (2), number of columns, for each image a bitmap
/// of the columns that it has (`binlog_row_image`).
struct RowImages {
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
    func rowCount(in rows: UnsafeRawBufferPointer, _ layout: RowLayout) -> Int? {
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
                            let length = littleInteger(base + at, width)
                            guard length <= end - at - width else { return nil }
                            at += length
                        }
                        at += width
                    }
                }
            }
            return at == end ? count : nil
        }
    }
}

/// Reads an unsigned little-endian integer of at most seven bytes.
@inline(__always)
func littleInteger(_ bytes: UnsafePointer<UInt8>, _ width: Int) -> Int {
    var value = 0
    var index = width
    while index > 0 {
        index -= 1
        value = value << 8 | Int(bytes[index])
    }
    return value
}
