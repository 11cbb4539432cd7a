import NIOCore

/// How the values of one column are encoded. The raw values are part of the wire format.
enum ColumnCoding: UInt8 {
    /// One stream: the values' first bytes, then their second bytes, and so on.
    case planes = 0
    /// Byte planes of the zigzag-encoded deltas between consecutive values.
    case differencePlanes = 1
    /// Two streams: the byte planes of the values' lengths, then the concatenated values.
    case contents = 2
    /// Two streams: the distinct values, each with a length prefix, then a one-byte dictionary index per value.
    case dictionary = 3

    var isForVariableLength: Bool { self == .contents || self == .dictionary }
}

/// Collects the values of one column, for one kind of row image, and chooses their encoding.
struct CollectedColumn {
    let form: ColumnForm
    /// The values of a fixed-width column, or the lengths of a variable-length one.
    var fixed = ByteSink()
    var contents = ByteSink()

    init(_ form: ColumnForm) { self.form = form }

    mutating func free() {
        fixed.free()
        contents.free()
    }

    /// Appends the column's streams to `output` in the encoding likely to compress best, and empties the column.
    mutating func write(to output: inout ColumnStreams) -> ColumnCoding {
        defer { free() }
        let width = Int(form.width)
        guard form.kind == .variable else {
            if ColumnDifferences.pay(fixed.all, width, isBig: form.kind == .big) {
                ColumnDifferences.take(&fixed, width, isBig: form.kind == .big)
                output.add(ColumnPlanes.of(fixed.all, width))
                return .differencePlanes
            }
            output.add(ColumnPlanes.of(fixed.all, width))
            return .planes
        }
        if let dictionary = ValueDictionary(lengths: fixed.all, width, contents: contents.all) {
            output.add(dictionary.entries)
            output.add(dictionary.indices)
            return .dictionary
        }
        output.add(ColumnPlanes.of(fixed.all, width))
        output.add(ByteBuffer(bytes: contents.all))
        return .contents
    }
}

/// Transposes fixed-width values into byte planes, because bytes at the same offset are more alike than adjacent ones.
enum ColumnPlanes {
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
enum ColumnDifferences {
    static let widthMax = 8

    /// Whether delta encoding is worthwhile: the deltas need under half of the bits in which the values differ from the
    /// first.
    static func pay(_ values: UnsafeBufferPointer<UInt8>, _ width: Int, isBig: Bool) -> Bool {
        guard width > 0, width <= widthMax, let base = values.baseAddress, values.count > width else { return false }
        let first = load(base, width, isBig)
        var (last, spread) = (first, UInt64(0))
        var differenceBits = 0
        for offset in stride(from: width, to: values.count, by: width) {
            let value = load(base + offset, width, isBig)
            spread |= value ^ first
            differenceBits += 64 - folded(value &- last, width).leadingZeroBitCount
            last = value
        }
        return 2 * differenceBits < (values.count / width - 1) * (64 - spread.leadingZeroBitCount)
    }

    static func take(_ values: inout ByteSink, _ width: Int, isBig: Bool) {
        guard let base = values.bytes else { return }
        var last: UInt64 = 0
        for offset in stride(from: 0, to: values.count, by: width) {
            let value = load(base + offset, width, isBig)
            store(folded(value &- last, width), base + offset, width, isBig)
            last = value
        }
    }

    @inline(__always)
    static func load(_ bytes: UnsafePointer<UInt8>, _ width: Int, _ isBig: Bool) -> UInt64 {
        var value: UInt64 = 0
        if isBig {
            for index in 0..<width { value = value << 8 | UInt64(bytes[index]) }
        } else {
            for index in 0..<width { value |= UInt64(bytes[index]) << UInt64(8 * index) }
        }
        return value
    }

    @inline(__always)
    static func store(_ value: UInt64, _ bytes: UnsafeMutablePointer<UInt8>, _ width: Int, _ isBig: Bool) {
        for index in 0..<width {
            let place = isBig ? width - 1 - index : index
            bytes[place] = UInt8(truncatingIfNeeded: value >> UInt64(8 * index))
        }
    }

    /// Zigzag-encodes a delta of `width` bytes: the sign moves to the lowest bit, so small negative deltas stay small.
    @inline(__always)
    static func folded(_ difference: UInt64, _ width: Int) -> UInt64 {
        let unused = UInt64(64 - 8 * width)
        let signed = Int64(bitPattern: difference << unused) >> Int64(unused)
        return (UInt64(bitPattern: (signed << 1) ^ (signed >> 63)) << unused) >> unused
    }

    @inline(__always)
    static func unfolded(_ folded: UInt64) -> UInt64 { (folded >> 1) ^ (0 &- (folded & 1)) }
}
