import CZlib
import NIOCore

/// The CRC32 trailer of an event: zlib's polynomial over everything before it.
struct EventChecksum {
    private(set) var value: UInt32 = 0

    mutating func update(_ bytes: UnsafeRawBufferPointer) {
        guard let base = bytes.bindMemory(to: UInt8.self).baseAddress, bytes.count > 0 else { return }
        value = UInt32(truncatingIfNeeded: crc32_z(UInt(value), base, bytes.count))
    }

    static func of(_ bytes: Slice<UnsafeRawBufferPointer>) -> UInt32 {
        var checksum = EventChecksum()
        checksum.update(UnsafeRawBufferPointer(rebasing: bytes))
        return checksum.value
    }

    /// Whether a complete event ends with the checksum of its other bytes.
    static func isValid(in event: UnsafeRawBufferPointer) -> Bool {
        let end = event.count - BinlogEventHeader.checksumBytes
        return of(event[..<end]) == UInt32(littleEndian: event.loadUnaligned(fromByteOffset: end, as: UInt32.self))
    }
}
