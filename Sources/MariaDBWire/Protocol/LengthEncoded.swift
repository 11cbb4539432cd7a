import NIOCore

/// The protocol's length-encoded integers and strings, and NUL-terminated strings. A failed read returns nil and does
/// not move the reader index.
extension ByteBuffer {
    package mutating func readLengthEncodedInteger() -> UInt64? {
        readWithUnsafeReadableBytes { bytes in
            var reader = ByteReader(bytes)
            let value = reader.lengthEncoded()
            return (value == nil ? 0 : reader.position, value)
        }
    }

    package mutating func writeLengthEncodedInteger(_ value: UInt64) {
        switch value {
        case 0..<0xFB: writeInteger(UInt8(value))
        case 0xFB...0xFFFF:
            writeInteger(UInt8(0xFC))
            writeInteger(UInt16(value), endianness: .little)
        case 0x1_0000...0xFF_FFFF:
            writeInteger(UInt32(value) << 8 | 0xFD, endianness: .little)
        default:
            writeInteger(UInt8(0xFE))
            writeInteger(value, endianness: .little)
        }
    }

    package mutating func readLengthEncodedSlice() -> ByteBuffer? {
        let start = readerIndex
        guard let count = readLengthEncodedInteger(), count <= UInt64(readableBytes) else {
            moveReaderIndex(to: start)
            return nil
        }
        return readSlice(length: Int(count))
    }

    package mutating func readLengthEncodedString() -> String? { readLengthEncodedSlice().map { String(buffer: $0) } }

    package mutating func writeLengthEncodedString(_ text: String) {
        writeLengthEncodedInteger(UInt64(text.utf8.count))
        writeString(text)
    }

    /// The bytes before the next NUL, which is consumed too; nil when there is none.
    package mutating func readNullTerminatedSlice() -> ByteBuffer? {
        guard let end = readableBytesView.firstIndex(of: 0) else { return nil }
        let slice = readSlice(length: end - readerIndex)
        moveReaderIndex(forwardBy: 1)
        return slice
    }
}
