import NIOCore

/// The encoding of a batch on compressed links. Entries differ from ``LogEntryCoding`` in two ways. A binlog offset is
/// stored relative to the previous offset plus the body's length. Each body is preceded by a byte: 0 if it is
/// unchanged, 1 if it is transformed.
enum LogBatchWireCoding {
    /// Appends the header of the uncompressed batch and then its entries to `bytes`.
    /// - Parameter change: Appends a transformed body, or returns false and appends nothing to leave it unchanged.
    static func write(
        _ batch: LogBatch, to bytes: inout ByteBuffer, change: (ByteBuffer, inout ByteBuffer) -> Bool
    ) throws(LogBatchDecodingError) {
        var input = try batch.rawPayload()
        var header = batch.header
        header.codec = .none
        header.setPayload(input)
        header.write(to: &bytes)
        var offsets = BinlogOffsetDeltaCoder()
        for _ in 0..<header.count {
            let prefix = try LogEntryHeader(from: &input)
            guard let body = input.readSlice(length: prefix.bodyBytes) else {
                throw .payload("an entry reaches beyond the end")
            }
            prefix.write(to: &bytes, offset: offsets.difference(prefix))
            let mark = bytes.writerIndex
            bytes.writeInteger(UInt8(1))
            if !change(body, &bytes) {
                bytes.setInteger(UInt8(0), at: mark)
                bytes.writeImmutableBuffer(body)
            }
        }
    }

    /// Decodes one batch from the front of `input` and verifies its payload checksum.
    /// - Parameter reserveBytesMax: The most memory to allocate in advance. Beyond it the buffer grows with the decoded
    ///   data.
    /// - Parameter restore: Reads a transformed body and appends the original of the given length. Returns false if the
    ///   input is malformed.
    static func read(
        _ input: inout ByteBuffer, bytesMax: Int, reserveBytesMax: Int = .max,
        restore: (Int, inout ByteBuffer, inout ByteBuffer) -> Bool
    ) throws(LogBatchDecodingError) -> LogBatch {
        let header = try LogBatchHeader(peeking: input, at: input.readerIndex)
        guard header.codec == .none else { throw .invalidHeader("a trimmed or grouped batch is compressed") }
        guard header.batchBytes <= bytesMax else { throw .tooLarge(bytes: header.batchBytes, limit: bytesMax) }
        input.moveReaderIndex(forwardBy: header.headerBytes)
        var output = ByteBufferAllocator().buffer(capacity: min(header.batchBytes, reserveBytesMax))
        header.write(to: &output)
        var offsets = BinlogOffsetDeltaCoder()
        for _ in 0..<header.count {
            let prefix = try LogEntryHeader(from: &input)
            prefix.write(to: &output, offset: offsets.offset(prefix))
            guard output.readableBytes + prefix.bodyBytes <= header.batchBytes,
                let form = input.readInteger(as: UInt8.self)
            else { throw .payload("an entry reaches beyond the end") }
            switch form {
            case 0:
                guard let body = input.readSlice(length: prefix.bodyBytes) else { throw .payload("a body is cut off") }
                output.writeImmutableBuffer(body)
            case 1:
                guard restore(prefix.bodyBytes, &input, &output) else {
                    throw .payload("a transformed entry body is malformed")
                }
            default: throw .payload("form \(form) of a body")
            }
        }
        guard output.readableBytes == header.batchBytes,
            output.checksum(at: header.headerBytes, length: header.rawBytes) == header.payloadChecksum
        else { throw .payloadChecksum }
        return LogBatch(header: header, bytes: output)
    }
}

/// Delta-encodes binlog offsets, which usually grow by the length of the entry's body.
private struct BinlogOffsetDeltaCoder {
    private var last: UInt64 = 0

    mutating func difference(_ prefix: LogEntryHeader) -> UInt64? {
        guard let offset = prefix.offset else { return nil }
        defer { last = offset }
        return offset &- last &- UInt64(prefix.bodyBytes)
    }

    mutating func offset(_ prefix: LogEntryHeader) -> UInt64? {
        guard let difference = prefix.offset else { return nil }
        last = last &+ difference &+ UInt64(prefix.bodyBytes)
        return last
    }
}
