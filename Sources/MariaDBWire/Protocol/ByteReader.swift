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
