import NIOCore

/// Collects the rows of one table column by column, for columnar encoding.
final class ColumnarTableEncoder {
    let layout: RowImageLayout
    var heads = RowsEventHeaderCache()
    private var sections: [RowImageColumnSplitter?] = Array(repeating: nil, count: RowImageKind.allCases.count)

    init(_ layout: RowImageLayout) { self.layout = layout }

    deinit { for section in sections { section?.free() } }

    /// Appends complete rows to their columns. ``RowsEventHeader/rowCount(in:_:)`` must have validated them.
    func add(_ rows: UnsafeRawBufferPointer, _ images: RowsEventHeader, _ wanted: [RowImageKind]) {
        guard let base = rows.baseAddress?.assumingMemoryBound(to: UInt8.self) else { return }
        var at = 0
        var open = wanted.map { sections[$0.rawValue] ?? RowImageColumnSplitter(layout) }
        while at < rows.count {
            for index in open.indices { at += open[index].add(base + at, images.present[index]) }
        }
        for (index, section) in wanted.enumerated() { sections[section.rawValue] = open[index] }
    }

    /// Appends the table's column streams to `streams`, and their layout and lengths to `directory`.
    func write(to directory: inout ByteBuffer, _ streams: inout ColumnStreamChunker) {
        directory.writeVarint(layout.columns.count)
        for column in layout.columns { directory.writeMultipleIntegers(column.kind.rawValue, column.width) }
        directory.writeInteger(
            sections.indices.reduce(UInt8(0)) { $0 | (sections[$1] == nil ? 0 : 1 << UInt8($1)) })
        for section in sections { section?.write(to: &directory, &streams) }
    }
}

/// Collects a table's columns for one kind of row image. The owner must call ``free()``.
private struct RowImageColumnSplitter {
    private var nulls = GrowableByteBuffer()
    private let columns: UnsafeMutableBufferPointer<ColumnarValueEncoder>

    init(_ layout: RowImageLayout) {
        columns = .allocate(capacity: layout.columns.count)
        _ = columns.initialize(from: layout.columns.map(ColumnarValueEncoder.init))
    }

    /// Appends one row image to the columns, and returns its length in bytes.
    @inline(__always)
    mutating func add(_ image: UnsafePointer<UInt8>, _ present: [Int]) -> Int {
        var at = (present.count + 7) / 8
        nulls.append(image, at)
        guard let columns = columns.baseAddress else { return at }
        present.withUnsafeBufferPointer { present in
            for index in 0..<present.count
            where image[index >> 3] >> UInt8(truncatingIfNeeded: index & 7) & 1 == 0 {
                let column = columns + present[index]
                let width = Int(column.pointee.form.width)
                column.pointee.fixed.append(image + at, width)
                if column.pointee.form.kind == .variable {
                    let length = littleEndianInteger(image + at, width)
                    column.pointee.contents.append(image + at + width, length)
                    at += length
                }
                at += width
            }
        }
        return at
    }

    func write(to directory: inout ByteBuffer, _ streams: inout ColumnStreamChunker) {
        streams.add(ByteBuffer(bytes: nulls.all))
        directory.writeVarint(nulls.count)
        for column in columns.indices {
            let before = streams.lengths.count
            directory.writeInteger(columns[column].write(to: &streams).rawValue)
            for length in streams.lengths[before...] { directory.writeVarint(length) }
        }
    }

    func free() {
        var nulls = nulls
        nulls.free()
        for column in columns.indices { columns[column].free() }
        columns.deallocate()
    }
}

/// Concatenates column streams into chunks. A long stream gets its own chunk, so that the compressor knows where a
/// different kind of data starts.
struct ColumnStreamChunker {
    static let ownPieceBytesMin = 2_048

    private(set) var pieces: [ByteBuffer] = []
    /// The length of each stream in bytes.
    private(set) var lengths: [Int] = []
    private var small = ByteBuffer()

    mutating func add(_ stream: ByteBuffer) {
        lengths.append(stream.readableBytes)
        if stream.readableBytes >= Self.ownPieceBytesMin {
            flush()
            pieces.append(stream)
        } else {
            small.writeImmutableBuffer(stream)
        }
    }

    mutating func flush() {
        if small.readableBytes > 0 { pieces.append(small) }
        small = ByteBuffer()
    }
}

extension ByteBuffer {
    /// Writes an unsigned LEB128 integer, as ``ByteReader/varint()`` reads it.
    mutating func writeVarint(_ value: Int) {
        var rest = UInt32(truncatingIfNeeded: value)
        while rest > 0x7F {
            writeInteger(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        writeInteger(UInt8(truncatingIfNeeded: rest))
    }
}

/// A growable raw buffer for the many short appends of column values, where a `ByteBuffer`'s bookkeeping would cost
/// more than the copy. The owner must call ``free()``.
struct GrowableByteBuffer {
    private(set) var bytes: UnsafeMutablePointer<UInt8>?
    private(set) var count = 0
    private var capacity = 0

    var all: UnsafeBufferPointer<UInt8> { UnsafeBufferPointer(start: bytes, count: count) }

    @inline(__always)
    mutating func append(_ source: UnsafePointer<UInt8>, _ length: Int) {
        if length > capacity - count { grow(by: length) }
        guard let bytes, length > 0 else { return }
        // Most values have only a few bytes, for which calling memcpy costs more than a loop.
        if length <= 8 {
            for index in 0..<length { bytes[count + index] = source[index] }
        } else {
            (bytes + count).update(from: source, count: length)
        }
        count += length
    }

    @inline(never)
    private mutating func grow(by length: Int) {
        capacity = max(count + length, 2 * capacity, 64)
        let larger = UnsafeMutablePointer<UInt8>.allocate(capacity: capacity)
        if let bytes {
            larger.update(from: bytes, count: count)
            bytes.deallocate()
        }
        bytes = larger
    }

    mutating func free() {
        bytes?.deallocate()
        self = GrowableByteBuffer()
    }
}
