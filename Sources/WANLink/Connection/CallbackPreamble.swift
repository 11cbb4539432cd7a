import Channels
import Glibc
import NIOCore

/// The first bytes on a TCP connection that a node opens because its peer asked for a callback. After them, the two
/// swap roles: the peer starts TLS and sends its hello, as if it had dialled. (Decision 61)
///
/// Layout: 8 bytes of magic, and the 16 random bytes of the peer's request.
struct CallbackPreamble: Hashable, Sendable {
    let token: [UInt8]

    /// Neither a TLS record nor a frame begins like this.
    static let magic: [UInt8] = [0xCB] + Array("WLCALLB".utf8)
    static let tokenByteCount: Int = 16
    static let byteCount: Int = magic.count + tokenByteCount

    static func random() -> CallbackPreamble {
        CallbackPreamble(token: (0..<tokenByteCount).map { _ in .random(in: .min ... .max) })
    }

    var bytes: ByteBuffer { ByteBuffer(bytes: Self.magic + token) }
}

/// Takes the socket from an accepted channel that begins with a ``CallbackPreamble``. On any other channel, it passes
/// the bytes on and removes itself.
final class CallbackDetector: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    private var received: ByteBuffer = ByteBuffer()
    private let found: (CallbackPreamble, _ socket: CInt) -> Void

    /// - Parameter found: Takes ownership of the socket. The channel is closed afterwards.
    init(found: @escaping (CallbackPreamble, _ socket: CInt) -> Void) { self.found = found }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        received.writeImmutableBuffer(unwrapInboundIn(data))
        let bytes: ByteBufferView = received.readableBytesView
        guard zip(bytes, CallbackPreamble.magic).allSatisfy(==), bytes.count <= CallbackPreamble.byteCount else {
            context.fireChannelRead(wrapInboundOut(received))
            return context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
        }
        guard bytes.count == CallbackPreamble.byteCount else { return }
        // A channel cannot move to another event loop, but a duplicate of its socket can.
        if let socket = context.socket.map({ fcntl($0, F_DUPFD_CLOEXEC, 0) }), socket >= 0 {
            found(CallbackPreamble(token: Array(bytes.suffix(CallbackPreamble.tokenByteCount))), socket)
        }
        context.close(promise: nil)
    }
}
