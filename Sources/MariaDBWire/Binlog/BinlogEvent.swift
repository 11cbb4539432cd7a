import NIOCore

/// One complete binlog event: common header, body and CRC32 trailer.
struct BinlogEvent {
    /// The length of an event with an empty body.
    static let bytesMin = BinlogEventHeader.bytes + BinlogEventHeader.checksumBytes

    let header: BinlogEventHeader
    /// The whole event; at least ``bytesMin`` long.
    var bytes: ByteBuffer

    /// The event without header and checksum.
    var body: ByteBuffer {
        let start = bytes.readerIndex + BinlogEventHeader.bytes
        return bytes.getSlice(at: start, length: bytes.readableBytes - Self.bytesMin) ?? ByteBuffer()
    }

    var hasValidChecksum: Bool { bytes.withUnsafeReadableBytes { EventChecksum.isValid(in: $0) } }
}

extension ByteBuffer {
    /// Consumes the next binlog event. Returns nil, and consumes nothing, if it is truncated or its length is invalid.
    mutating func readEvent() -> BinlogEvent? {
        guard let header = BinlogEventHeader(self, at: readerIndex), header.length >= BinlogEvent.bytesMin,
            let bytes = readSlice(length: Int(header.length))
        else { return nil }
        return BinlogEvent(header: header, bytes: bytes)
    }

    /// Appends a binlog event, computing its length and checksum.
    mutating func writeEvent(_ header: BinlogEventHeader, body: ByteBuffer) {
        let start = readableBytes
        var header = header
        header.length = UInt32(BinlogEvent.bytesMin + body.readableBytes)
        header.write(to: &self)
        writeImmutableBuffer(body)
        writeInteger(withUnsafeReadableBytes { EventChecksum.of($0[start...]) }, endianness: .little)
    }
}
