import MariaDBWire
import NIOCore

/// Implements the compressed protocol after the login. It sits between the socket (or TLS) and the session, which sees
/// ordinary packets.
///
/// Input is decompressed only as fast as the session consumes it: while the channel is not reading, bytes stay
/// compressed.
final class MySQLCompressionHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private var decoder: CompressedPacketDecoder
    private var encoder: CompressedPacketEncoder
    private var numbers = CompressedPacketSequence()
    /// Compressed input that is not decoded yet.
    private var received: ByteBuffer
    private var isDecoding = false
    /// Decoding stopped because of backpressure, so ``received`` may hold more frames.
    private var isPaused = false
    private var isBroken = false

    /// - Parameter rest: Unparsed bytes that the client sent after its login.
    init(tools: ZlibStreamPool, rest: ByteBuffer) {
        decoder = CompressedPacketDecoder(tools: tools)
        encoder = CompressedPacketEncoder(tools: tools)
        received = rest
    }

    /// Call when the session starts a command, to restart the frame sequence numbers for its response.
    func commandBegins() { numbers.commandBegins() }

    // MARK: From the client

    func handlerAdded(context: ChannelHandlerContext) { if received.readableBytes > 0 { decode(context) } }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        if received.readableBytes == 0 { received = bytes } else { received.writeBuffer(&bytes) }
        decode(context)
    }

    func read(context: ChannelHandlerContext) {
        if isPaused, !isDecoding {
            decode(context)
            context.fireChannelReadComplete()
        }
        if !isPaused { context.read() }
    }

    private func decode(_ context: ChannelHandlerContext) {
        guard !isDecoding, !isBroken else { return }
        isDecoding = true
        defer { isDecoding = false }
        isPaused = false
        do throws(CompressedPacketError) {
            while !isBroken {
                guard isWanted(context) else {
                    isPaused = true
                    break
                }
                guard
                    let part = try decoder.next(
                        from: &received, numbers: &numbers, plainBytesMax: MySQLCompressedProtocol.plainBytesPerFrame)
                else { break }
                context.fireChannelRead(wrapInboundOut(part))
            }
        } catch { refuse(error, context) }
        if received.readableBytes == 0 { received = ByteBuffer() } else { received.discardReadBytes() }
    }

    private func isWanted(_ context: ChannelHandlerContext) -> Bool {
        // A channel without the autoRead option always reads; a closed channel never does.
        do { return try context.channel.syncOptions?.getOption(.autoRead) ?? true } catch {
            return context.channel.isActive
        }
    }

    private func refuse(_ error: CompressedPacketError, _ context: ChannelHandlerContext) {
        isBroken = true
        received = ByteBuffer()
        // A client can only parse an ERR packet at a packet boundary.
        if encoder.isBetweenPackets {
            let reply = MySQLErrorPacket(code: error.code, sqlState: "08S01", message: error.message)
            write(context: context, data: wrapOutboundOut(reply.payload.framed(sequence: 1)), promise: nil)
            flush(context: context)
        }
        context.fireErrorCaught(error)
    }

    func channelInactive(context: ChannelHandlerContext) {
        isBroken = true
        received = ByteBuffer()
        context.fireChannelInactive()
    }

    // MARK: To the client

    /// - Parameter promise: Succeeds once the bytes are buffered, not sent. The proxy never passes one.
    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        encoder.append(unwrapOutboundIn(data), &numbers) { context.write(wrapOutboundOut($0), promise: nil) }
        promise?.succeed()
    }

    func flush(context: ChannelHandlerContext) {
        encoder.flush(&numbers) { context.write(wrapOutboundOut($0), promise: nil) }
        context.flush()
    }
}
