import NIOCore

/// One received frame whose checksum was right.
struct PeerFrame: Equatable, Sendable {
    var type: PeerFrameType
    /// The frame's payload: a slice of the read buffer if it arrived in one read, otherwise a copy.
    var payload: ByteBuffer
}

/// Cuts a byte stream into frames: call ``append(_:)`` with each read, then ``next()`` until it gives nil.
///
/// It holds at most one unfinished frame. Memory follows the bytes that really arrived, not the announced length, and
/// the announced length is checked against ``frameBytesMax`` before anything is reserved. After an error the stream is
/// out of step and the decoder must not be used again.
struct PeerFrameDecoder {
    /// The longest payload accepted. May be changed between frames, as the handshake does.
    var frameBytesMax: Int

    /// The most memory allocated in advance for an incomplete payload. Beyond it the buffer grows as bytes arrive.
    private static let reserveBytesMax = 1 << 20

    private var input = ByteBuffer()
    private var headerBytes = ByteBuffer()
    private var partial: PartialFrame?

    private struct PartialFrame {
        let header: PeerFrameHeader
        var payload: ByteBuffer
        var checksum: UInt32
        var missing: Int { Int(header.length) - payload.readableBytes }
    }

    /// The memory allocated for the incomplete frame's payload.
    var reservedBytes: Int { partial?.payload.capacity ?? 0 }

    init(frameBytesMax: Int) { self.frameBytesMax = frameBytesMax }

    /// - Precondition: ``next()`` has given nil since the last call.
    mutating func append(_ bytes: ByteBuffer) {
        precondition(input.readableBytes == 0, "append before all frames of the last read were taken")
        input = bytes
    }

    mutating func next() throws(PeerFrameError) -> PeerFrame? {
        if partial != nil { return try continuePartial() }
        guard let header = try nextHeader() else { return nil }
        if let payload = input.readSlice(length: Int(header.length)) {
            return try finish(header, payload, checksum: payload.crc32c(seed: header.checksumSeed))
        }
        var payload = ByteBuffer()
        payload.reserveCapacity(min(Int(header.length), PeerFrameDecoder.reserveBytesMax))
        partial = PartialFrame(header: header, payload: payload, checksum: header.checksumSeed)
        return try continuePartial()
    }

    private mutating func nextHeader() throws(PeerFrameError) -> PeerFrameHeader? {
        if headerBytes.readableBytes == 0, input.readableBytes >= PeerFrameHeader.byteCount {
            return try PeerFrameHeader.read(from: &input, frameBytesMax: frameBytesMax)
        }
        let missing = PeerFrameHeader.byteCount - headerBytes.readableBytes
        if var piece = input.readSlice(length: min(missing, input.readableBytes)) { headerBytes.writeBuffer(&piece) }
        guard headerBytes.readableBytes == PeerFrameHeader.byteCount else {
            // An idle connection holds no read buffer.
            input = ByteBuffer()
            return nil
        }
        defer { headerBytes.clear() }
        return try PeerFrameHeader.read(from: &headerBytes, frameBytesMax: frameBytesMax)
    }

    private mutating func continuePartial() throws(PeerFrameError) -> PeerFrame? {
        guard var now = partial.take() else { return nil }
        if var piece = input.readSlice(length: min(now.missing, input.readableBytes)) {
            now.checksum = piece.crc32c(seed: now.checksum)
            now.payload.writeBuffer(&piece)
        }
        guard now.missing == 0 else {
            partial = now
            return nil
        }
        return try finish(now.header, now.payload, checksum: now.checksum)
    }

    private func finish(_ header: PeerFrameHeader, _ payload: ByteBuffer, checksum: UInt32) throws(PeerFrameError)
        -> PeerFrame
    {
        guard checksum == header.checksum else { throw .checksum(type: header.type, length: header.length) }
        return PeerFrame(type: header.type, payload: payload)
    }
}

/// Why a frame from a peer could not be decoded. The connection is then closed.
enum PeerFrameError: Error, Equatable, CustomStringConvertible {
    case truncatedHeader
    case notOurProtocol(magic: UInt16)
    case version(UInt8)
    case unknownType(UInt8)
    case unknownFlags(UInt8)
    case tooLong(length: UInt32, frameBytesMax: Int)
    case checksum(type: PeerFrameType, length: UInt32)

    var description: String {
        switch self {
        case .truncatedHeader: "a frame's header is cut short"
        case .notOurProtocol(let magic):
            "the bytes are not a frame of this protocol (they begin with 0x\(String(magic, radix: 16)))"
        case .version(let version):
            "framing version \(version) is unknown; this release speaks \(PeerFrameHeader.version)"
        case .unknownType(let type): "frame type \(type) is unknown"
        case .unknownFlags(let flags): "a frame has flags that were not agreed on (0x\(String(flags, radix: 16)))"
        case .tooLong(let length, let frameBytesMax):
            "a frame announces \(length) bytes, more than the \(frameBytesMax) allowed here"
        case .checksum(let type, let length): "a \(type) frame of \(length) bytes fails its checksum"
        }
    }
}
