import NIOCore

/// Concatenates column streams into chunks. A long stream gets its own chunk, so that the compressor knows where a
/// different kind of data starts.
struct ColumnStreams {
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
