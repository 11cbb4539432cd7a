import NIOCore

/// Decompresses a client's frames in bounded chunks, whatever uncompressed length a frame declares.
struct CompressedFrameDecoder {
    private enum State {
        case header
        case plain(left: Int)
        /// Inside a compressed frame. `claimed` is the remainder of the uncompressed length that its header declares.
        case deflated(left: Int, claimed: Int, Inflater)
    }

    private let tools: CompressionTools
    private var state = State.header

    init(tools: CompressionTools) { self.tools = tools }

    /// Consumes input and returns up to `plainBytesMax` uncompressed bytes; nil when more input is needed.
    mutating func next(
        from bytes: inout ByteBuffer, numbers: inout FrameNumbers, plainBytesMax: Int
    ) throws(CompressionError) -> ByteBuffer? {
        while true {
            switch state {
            case .header: guard try readHeader(&bytes, &numbers) else { return nil }
            case .plain(let left):
                guard let part = bytes.readSlice(length: min(left, bytes.readableBytes, plainBytesMax)),
                    part.readableBytes > 0
                else { return nil }
                state = left == part.readableBytes ? .header : .plain(left: left - part.readableBytes)
                return part
            case .deflated(let left, let claimed, let inflater):
                guard bytes.readableBytes > 0 || left == 0 else { return nil }
                let part = try inflate(&bytes, left, claimed, inflater, plainBytesMax)
                if part.readableBytes > 0 { return part }
            }
        }
    }

    private mutating func readHeader(
        _ bytes: inout ByteBuffer, _ numbers: inout FrameNumbers
    ) throws(CompressionError) -> Bool {
        guard bytes.readableBytes >= CompressedFraming.headerBytes,
            let first = bytes.readInteger(endianness: .little, as: UInt32.self),
            let low = bytes.readInteger(endianness: .little, as: UInt16.self),
            let high = bytes.readInteger(as: UInt8.self)
        else { return false }
        try numbers.received(UInt8(first >> 24))
        let length = Int(first & 0xFF_FFFF)
        let claimed = Int(low) | Int(high) << 16
        if claimed == 0 {
            state = length > 0 ? .plain(left: length) : .header
        } else {
            guard length > 0 else { throw .damaged("nothing that claims to be \(claimed) bytes") }
            state = .deflated(left: length, claimed: claimed, tools.takeInflater())
        }
        return true
    }

    private mutating func inflate(
        _ bytes: inout ByteBuffer, _ left: Int, _ claimed: Int, _ inflater: Inflater, _ plainBytesMax: Int
    ) throws(CompressionError) -> ByteBuffer {
        // One spare output byte detects a zlib stream that is longer than declared, and lets a correct one reach its
        // end marker.
        let roomBytes = min(claimed + 1, plainBytesMax)
        var plain = ByteBuffer()
        let progress = try inflater.inflate(bytes, inputBytesMax: left, to: &plain, outputBytesMax: roomBytes)
        guard progress.produced <= claimed else { throw .damaged("more than the \(claimed) bytes that were claimed") }
        bytes.moveReaderIndex(forwardBy: progress.consumed)
        let (left, claimed) = (left - progress.consumed, claimed - progress.produced)
        if progress.isEnded {
            guard left == 0, claimed == 0 else {
                throw .damaged("a stream that ends with \(left) bytes to come and \(claimed) more claimed")
            }
            tools.giveBack(inflater)
            state = .header
        } else {
            guard left > 0 || progress.produced > 0 else { throw .damaged("a stream without an end") }
            state = .deflated(left: left, claimed: claimed, inflater)
        }
        return plain
    }
}
