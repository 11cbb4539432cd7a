import NIOCore

/// The compressed protocol, which wraps ordinary packets in frames: payload length (3 bytes), sequence number (1),
/// uncompressed length (3; 0 if not compressed), then a self-contained zlib stream. Packet and frame boundaries are
/// independent. (MariaDB knowledge base, "0 - Packet", compressed packets.)
enum MySQLCompressedProtocol {
    static let headerBytes = 7
    /// The largest value of a 3-byte length field.
    static let payloadBytesMax = 0xFF_FFFF
    /// Shorter payloads are sent uncompressed, because they would grow (MariaDB's MIN_COMPRESS_LENGTH).
    static let compressedBytesMin = 50
    /// The uncompressed size limit of a frame that several packets share. A larger packet gets its own frame.
    static let plainBytesPerFrame = 64 << 10
}

/// An invalid compressed frame from a client, with the error code and message that MariaDB would send.
struct CompressedPacketError: Error, Equatable {
    var code: UInt16
    var message: String
    /// What was wrong, for tests and the log.
    var reason: String

    static func damaged(_ reason: String) -> CompressedPacketError {
        CompressedPacketError(code: 1157, message: "Couldn't uncompress communication packet", reason: reason)
    }

    static func outOfOrder(_ number: UInt8) -> CompressedPacketError {
        CompressedPacketError(code: 1156, message: "Got packets out of order", reason: "frame \(number)")
    }
}

/// The sequence numbers of compressed frames, shared by both directions: a command starts at 0, and a response
/// continues after the peer's last number.
///
/// A client may pipeline commands, so frames of two commands can be in flight. ``commandBegins()`` marks where the next
/// response starts.
struct CompressedPacketSequence: Equatable {
    private var next: UInt8 = 0
    private var lastReceived: UInt8 = 0

    mutating func received(_ number: UInt8) throws(CompressedPacketError) {
        guard number == next || number == 0 || number == lastReceived &+ 1 else { throw .outOfOrder(number) }
        if number == next { next &+= 1 }
        lastReceived = number
    }

    /// Numbers the following frames as the response to the last command received.
    mutating func commandBegins() { next = lastReceived &+ 1 }

    /// Returns the sequence number for the next frame to the client.
    mutating func takeNext() -> UInt8 {
        defer { next &+= 1 }
        return next
    }
}

/// Decompresses a client's frames in bounded chunks, whatever uncompressed length a frame declares.
struct CompressedPacketDecoder {
    private enum State {
        case header
        case plain(left: Int)
        /// Inside a compressed frame. `claimed` is the remainder of the uncompressed length that its header declares.
        case deflated(left: Int, claimed: Int, Inflater)
    }

    private let tools: ZlibStreamPool
    private var state = State.header

    init(tools: ZlibStreamPool) { self.tools = tools }

    /// Consumes input and returns up to `plainBytesMax` uncompressed bytes; nil when more input is needed.
    mutating func next(
        from bytes: inout ByteBuffer, numbers: inout CompressedPacketSequence, plainBytesMax: Int
    ) throws(CompressedPacketError) -> ByteBuffer? {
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
        _ bytes: inout ByteBuffer, _ numbers: inout CompressedPacketSequence
    ) throws(CompressedPacketError) -> Bool {
        guard bytes.readableBytes >= MySQLCompressedProtocol.headerBytes,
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
            guard length > 0 else { throw .damaged("an empty frame that declares \(claimed) bytes") }
            state = .deflated(left: length, claimed: claimed, tools.takeInflater())
        }
        return true
    }

    private mutating func inflate(
        _ bytes: inout ByteBuffer, _ left: Int, _ claimed: Int, _ inflater: Inflater, _ plainBytesMax: Int
    ) throws(CompressedPacketError) -> ByteBuffer {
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
            tools.release(inflater)
            state = .header
        } else {
            guard left > 0 || progress.produced > 0 else { throw .damaged("a truncated zlib stream") }
            state = .deflated(left: left, claimed: claimed, inflater)
        }
        return plain
    }
}
