import NIOCore

/// A bounds-checked sequential reader of raw bytes. Reading past the end returns nil.
///
/// It is inlinable, because the proxy parses every OK packet with it.
@usableFromInline package struct ByteReader {
    @usableFromInline let bytes: UnsafeRawBufferPointer
    @usableFromInline package var position = 0

    @inlinable package init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    @inlinable package var left: Int { bytes.count - position }

    /// Consumes `count` bytes and returns their offsets.
    @inlinable package mutating func range(_ count: Int) -> Range<Int>? {
        guard count >= 0, count <= left else { return nil }
        position += count
        return position - count..<position
    }

    mutating func skip(_ count: Int) -> Bool { range(count) != nil }

    mutating func take(_ count: Int) -> UnsafeRawBufferPointer? {
        range(count).map { UnsafeRawBufferPointer(rebasing: bytes[$0]) }
    }

    @inlinable package mutating func byte() -> UInt8? { range(1).map { bytes[$0.lowerBound] } }

    /// Reads a little-endian integer of at most eight bytes.
    @inlinable package mutating func integer(bytes count: Int) -> UInt64? {
        guard let start = range(count)?.lowerBound else { return nil }
        var value: UInt64 = 0
        for index in 0..<count { value |= UInt64(bytes[start + index]) << UInt64(8 * index) }
        return value
    }

    @inlinable package mutating func lengthEncoded() -> UInt64? {
        switch byte() {
        case nil, 0xFB, 0xFF: nil
        case 0xFC: integer(bytes: 2)
        case 0xFD: integer(bytes: 3)
        case 0xFE: integer(bytes: 8)
        case let small?: UInt64(small)
        }
    }

    /// Consumes a length-encoded string and returns the offsets of its content.
    @inlinable package mutating func lengthEncodedRange() -> Range<Int>? {
        lengthEncoded().flatMap { range(Int(clamping: $0)) }
    }

    package mutating func lengthEncodedText() -> String? {
        lengthEncodedRange().map { String(decoding: bytes[$0], as: UTF8.self) }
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
