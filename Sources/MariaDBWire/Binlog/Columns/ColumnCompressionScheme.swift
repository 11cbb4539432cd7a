import Glibc
import NIOCore

/// How the values of one column are encoded. The raw values are part of the wire format.
enum ColumnCompressionScheme: UInt8 {
    /// One stream: the values' first bytes, then their second bytes, and so on.
    case planes = 0
    /// Byte planes of the zigzag-encoded deltas between consecutive values.
    case deltaPlanes = 1
    /// Two streams: the byte planes of the values' lengths, then the concatenated values.
    case contents = 2
    /// Two streams: the distinct values, each with a length prefix, then a one-byte dictionary index per value.
    case dictionary = 3

    var isForVariableLength: Bool { self == .contents || self == .dictionary }
}

/// Collects the values of one column, for one kind of row image, and chooses their encoding.
struct ColumnarValueEncoder {
    let form: RowImageColumnFormat
    /// The values of a fixed-width column, or the lengths of a variable-length one.
    var fixed = GrowableByteBuffer()
    var contents = GrowableByteBuffer()

    init(_ form: RowImageColumnFormat) { self.form = form }

    mutating func free() {
        fixed.free()
        contents.free()
    }

    /// Appends the column's streams to `output` in the encoding likely to compress best, and empties the column.
    mutating func write(to output: inout ColumnStreamChunker) -> ColumnCompressionScheme {
        defer { free() }
        let width = Int(form.width)
        guard form.kind == .variable else {
            if DeltaEncoding.isWorthwhile(fixed.all, width, isBigEndian: form.kind == .big) {
                DeltaEncoding.encode(&fixed, width, isBigEndian: form.kind == .big)
                output.add(BytePlaneTransposer.of(fixed.all, width))
                return .deltaPlanes
            }
            output.add(BytePlaneTransposer.of(fixed.all, width))
            return .planes
        }
        if let dictionary = DictionaryEncodedColumn(lengths: fixed.all, width, contents: contents.all) {
            output.add(dictionary.entries)
            output.add(dictionary.indices)
            return .dictionary
        }
        output.add(BytePlaneTransposer.of(fixed.all, width))
        output.add(ByteBuffer(bytes: contents.all))
        return .contents
    }
}

/// Transposes fixed-width values into byte planes, because bytes at the same offset are more alike than adjacent ones.
enum BytePlaneTransposer {
    static func of(_ values: UnsafeBufferPointer<UInt8>, _ width: Int) -> ByteBuffer {
        guard width > 1, let source = values.baseAddress else { return ByteBuffer(bytes: values) }
        let count = values.count / width
        var planes = ByteBuffer()
        planes.writeWithUnsafeMutableBytes(minimumWritableBytes: values.count) { space in
            guard let target = space.baseAddress?.assumingMemoryBound(to: UInt8.self) else { return 0 }
            for plane in 0..<width {
                var from = source + plane
                let to = target + plane * count
                for index in 0..<count {
                    to[index] = from.pointee
                    from += width
                }
            }
            return values.count
        }
        return planes
    }
}

/// Delta encoding for a column of integers of at most eight bytes.
enum DeltaEncoding {
    static let widthMax = 8

    /// Whether the deltas need under half of the bits in which the values differ from the first.
    static func isWorthwhile(_ values: UnsafeBufferPointer<UInt8>, _ width: Int, isBigEndian: Bool) -> Bool {
        guard width > 0, width <= widthMax, let base = values.baseAddress, values.count > width else { return false }
        let first = load(base, width, isBigEndian)
        var (last, spread) = (first, UInt64(0))
        var differenceBits = 0
        for offset in stride(from: width, to: values.count, by: width) {
            let value = load(base + offset, width, isBigEndian)
            spread |= value ^ first
            differenceBits += 64 - zigzag(value &- last, width).leadingZeroBitCount
            last = value
        }
        return 2 * differenceBits < (values.count / width - 1) * (64 - spread.leadingZeroBitCount)
    }

    static func encode(_ values: inout GrowableByteBuffer, _ width: Int, isBigEndian: Bool) {
        guard let base = values.bytes else { return }
        var last: UInt64 = 0
        for offset in stride(from: 0, to: values.count, by: width) {
            let value = load(base + offset, width, isBigEndian)
            store(zigzag(value &- last, width), base + offset, width, isBigEndian)
            last = value
        }
    }

    @inline(__always)
    static func load(_ bytes: UnsafePointer<UInt8>, _ width: Int, _ isBigEndian: Bool) -> UInt64 {
        var value: UInt64 = 0
        if isBigEndian {
            for index in 0..<width { value = value << 8 | UInt64(bytes[index]) }
        } else {
            for index in 0..<width { value |= UInt64(bytes[index]) << UInt64(8 * index) }
        }
        return value
    }

    @inline(__always)
    static func store(_ value: UInt64, _ bytes: UnsafeMutablePointer<UInt8>, _ width: Int, _ isBigEndian: Bool) {
        for index in 0..<width {
            let place = isBigEndian ? width - 1 - index : index
            bytes[place] = UInt8(truncatingIfNeeded: value >> UInt64(8 * index))
        }
    }

    /// Zigzag-encodes a delta of `width` bytes: the sign moves to the lowest bit, so small negative deltas stay small.
    @inline(__always)
    static func zigzag(_ difference: UInt64, _ width: Int) -> UInt64 {
        let unused = UInt64(64 - 8 * width)
        let signed = Int64(bitPattern: difference << unused) >> Int64(unused)
        return (UInt64(bitPattern: (signed << 1) ^ (signed >> 63)) << unused) >> unused
    }

    @inline(__always)
    static func unzigzag(_ zigzag: UInt64) -> UInt64 { (zigzag >> 1) ^ (0 &- (zigzag & 1)) }
}

/// A variable-length column with few distinct values (states, cities): each value once, and one index byte per row.
struct DictionaryEncodedColumn {
    static let entriesMax = 256
    /// The minimum average number of occurrences per value for a dictionary to be used.
    private static let repetitionsMin = 4

    /// The distinct values, each with a length prefix.
    private(set) var entries = ByteBuffer()
    private(set) var indices = ByteBuffer()

    /// Builds the dictionary; nil if the column has too many distinct values.
    init?(lengths: UnsafeBufferPointer<UInt8>, _ width: Int, contents: UnsafeBufferPointer<UInt8>) {
        let count = lengths.count / width
        guard count >= Self.repetitionsMin, let lengthBase = lengths.baseAddress else { return nil }
        var table = ColumnDictionaryHashTable(contents)
        indices.reserveCapacity(count)
        var isSmall = true
        indices.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { space in
            var offset = 0
            for index in 0..<count {
                let length = littleEndianInteger(lengthBase + index * width, width)
                guard let place = table.index(offset, length) else {
                    isSmall = false
                    return 0
                }
                space[index] = place
                offset += length
            }
            return count
        }
        guard isSmall, table.values.count * Self.repetitionsMin <= count else { return nil }
        for value in table.values {
            for byte in 0..<width { entries.writeInteger(UInt8(truncatingIfNeeded: value.length >> (8 * byte))) }
            entries.writeBytes(contents[value.offset..<value.offset + value.length])
        }
    }
}

/// An open-addressing hash table of a column's distinct values.
private struct ColumnDictionaryHashTable {
    private static let slots = 1_024
    private let contents: UnsafeBufferPointer<UInt8>
    private(set) var values: [(offset: Int, length: Int)] = []
    /// The hash slots. Each holds a value's index plus one, or 0 if it is free.
    private var places = [UInt16](repeating: 0, count: slots)

    init(_ contents: UnsafeBufferPointer<UInt8>) {
        self.contents = contents
        values.reserveCapacity(DictionaryEncodedColumn.entriesMax)
    }

    /// The dictionary index of a value, which is added if new; nil if the dictionary is full.
    mutating func index(_ offset: Int, _ length: Int) -> UInt8? {
        var slot = hash(offset, length)
        while places[slot] != 0 {
            let index = Int(places[slot]) - 1
            if values[index].length == length, areEqual(values[index].offset, offset, length) {
                return UInt8(truncatingIfNeeded: index)
            }
            slot = (slot + 1) & (Self.slots - 1)
        }
        guard values.count < DictionaryEncodedColumn.entriesMax else { return nil }
        values.append((offset, length))
        places[slot] = UInt16(values.count)
        return UInt8(truncatingIfNeeded: values.count - 1)
    }

    private func areEqual(_ one: Int, _ other: Int, _ length: Int) -> Bool {
        guard length > 0, let base = contents.baseAddress else { return true }
        return memcmp(base + one, base + other, length) == 0
    }

    /// Hashes a value's length and at most 16 bytes from either end.
    private func hash(_ offset: Int, _ length: Int) -> Int {
        var hash = UInt64(truncatingIfNeeded: length) &* 0x9E37_79B9_7F4A_7C15
        func mix(_ range: Range<Int>) {
            for index in range { hash = (hash ^ UInt64(contents[index])) &* 0x0000_0100_0000_01B3 }
        }
        mix(offset..<offset + min(length, 16))
        if length > 16 { mix(offset + max(16, length - 16)..<offset + length) }
        return Int(truncatingIfNeeded: (hash ^ hash >> 29) & UInt64(Self.slots - 1))
    }
}
