import MariaDBWire
import NIOCore

/// Packs the packets for a client into compressed frames.
///
/// A packet of up to 16 MB stays in one frame, small packets share a frame, and a header is never split. Clients rely
/// on this server behaviour although the protocol does not promise it (Connector/Python joins at most two frames). So
/// the compressed bytes of a large packet, 16 MB at most, are buffered until it ends; nothing else is.
struct CompressedPacketEncoder {
    private enum State {
        case header
        case small(left: Int)
        case large(left: Int, LargePacketCompressor)
    }

    private let tools: ZlibStreamPool
    private var state = State.header
    /// The bytes of an incomplete packet header.
    private var header = ByteBuffer()
    /// Uncompressed packets for the next frame. The first ``wholeBytes`` bytes are complete packets.
    private var plain = ByteBuffer()
    private var wholeBytes = 0

    init(tools: ZlibStreamPool) { self.tools = tools }

    var isBetweenPackets: Bool {
        if case .header = state { return header.readableBytes == 0 }
        return false
    }

    /// Appends bytes of a packet stream, and passes each full frame to `emit`.
    mutating func append(_ bytes: ByteBuffer, _ numbers: inout CompressedPacketSequence, emit: (ByteBuffer) -> Void) {
        var bytes = bytes
        while bytes.readableBytes > 0 {
            switch state {
            case .header:
                let missing = PacketFraming.headerBytes - header.readableBytes
                if let part = bytes.readSlice(length: min(missing, bytes.readableBytes)) {
                    header.writeImmutableBuffer(part)
                }
                if header.readableBytes == PacketFraming.headerBytes { begin(&numbers, emit) }
            case .small(let left):
                guard let part = bytes.readSlice(length: min(left, bytes.readableBytes)) else { return }
                plain.writeImmutableBuffer(part)
                become(.small(left: left - part.readableBytes))
            case .large(let left, let frame):
                let count = min(left, bytes.readableBytes, frame.plainLeft)
                guard let part = bytes.readSlice(length: count) else { return }
                frame.append(part)
                if frame.plainLeft == 0 { emit(frame.end(number: numbers.takeNext())) }
                let rest = left - count
                let next = frame.plainLeft > 0 || rest == 0 ? frame : LargePacketCompressor(plainBytes: rest, tools)
                become(.large(left: rest, next))
            }
        }
    }

    /// Emits a frame with all complete packets that are buffered.
    mutating func flush(_ numbers: inout CompressedPacketSequence, emit: (ByteBuffer) -> Void) {
        guard wholeBytes > 0, let packets = plain.readSlice(length: wholeBytes) else { return }
        emit(frame(packets, number: numbers.takeNext()))
        wholeBytes = 0
        // Release the buffer, so that an idle client holds no memory.
        plain = plain.readableBytes == 0 ? ByteBuffer() : ByteBuffer(bytes: plain.readableBytesView)
    }

    private mutating func begin(_ numbers: inout CompressedPacketSequence, _ emit: (ByteBuffer) -> Void) {
        let count =
            Int(header.getInteger(at: header.readerIndex, endianness: .little, as: UInt32.self) ?? 0) & 0xFF_FFFF
        let all = PacketFraming.headerBytes + count
        if plain.readableBytes + all > MySQLCompressedProtocol.plainBytesPerFrame { flush(&numbers, emit: emit) }
        if all > MySQLCompressedProtocol.plainBytesPerFrame {
            let frame = LargePacketCompressor(plainBytes: all, tools)
            frame.append(header)
            become(.large(left: count, frame))
        } else {
            plain.writeImmutableBuffer(header)
            become(.small(left: count))
        }
        header.clear()
    }

    private mutating func become(_ next: State) {
        switch next {
        case .small(left: 0), .large(left: 0, _):
            state = .header
            wholeBytes = plain.readableBytes
        case .small, .large, .header: state = next
        }
    }

    private func frame(_ packets: ByteBuffer, number: UInt8) -> ByteBuffer {
        let count = packets.readableBytes
        let compressed = count >= MySQLCompressedProtocol.compressedBytesMin ? tools.compress(packets) : nil
        let body = compressed ?? packets
        var frame = ByteBufferAllocator().buffer(capacity: MySQLCompressedProtocol.headerBytes + body.readableBytes)
        frame.writeCompressedHeader(
            length: body.readableBytes, number: number, plainBytes: compressed == nil ? 0 : count)
        frame.writeImmutableBuffer(body)
        return frame
    }
}

/// A frame for one large packet, compressed incrementally as the packet arrives.
final class LargePacketCompressor {
    /// The most input for which zlib's worst-case output still fits in a frame.
    static let plainBytesMax = MySQLCompressedProtocol.payloadBytesMax - (64 << 10)

    private let plainBytes: Int
    private(set) var plainLeft: Int
    private let tools: ZlibStreamPool
    private let deflater: Deflater
    private var output = ByteBuffer()

    /// - Parameter plainBytes: The remaining length of the packet. The frame takes at most ``plainBytesMax`` of it.
    init(plainBytes: Int, _ tools: ZlibStreamPool) {
        self.plainBytes = min(plainBytes, Self.plainBytesMax)
        plainLeft = self.plainBytes
        self.tools = tools
        deflater = tools.takeDeflater()
        output.writeCompressedHeader(length: 0, number: 0, plainBytes: 0)
    }

    /// - Parameter part: The next bytes to compress, at most ``plainLeft``.
    func append(_ part: ByteBuffer) {
        plainLeft -= part.readableBytes
        part.withUnsafeReadableBytes { deflater.append($0, isLast: plainLeft == 0, to: &output) }
    }

    func end(number: UInt8) -> ByteBuffer {
        tools.release(deflater)
        var header = ByteBuffer()
        header.writeCompressedHeader(
            length: output.readableBytes - MySQLCompressedProtocol.headerBytes, number: number, plainBytes: plainBytes)
        output.setBuffer(header, at: output.readerIndex)
        return output
    }
}

extension ByteBuffer {
    /// - Parameter plainBytes: the length before compression; 0 for a frame that is not compressed.
    mutating func writeCompressedHeader(length: Int, number: UInt8, plainBytes: Int) {
        writeInteger(UInt32(length) | UInt32(number) << 24, endianness: .little)
        writeInteger(UInt16(truncatingIfNeeded: plainBytes), endianness: .little)
        writeInteger(UInt8(plainBytes >> 16))
    }
}
