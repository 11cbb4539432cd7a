import NIOCore
import NIOEmbedded

/// One direction of a connection: what is sent arrives in its order.
final class SimulatedLine {
    private let world: ProxyWorld
    private var last = NIODeadline.uptimeNanoseconds(0)

    init(_ world: ProxyWorld) { self.world = world }

    func deliver(_ body: @escaping () -> Void) {
        last = max(last, world.loop.now + world.delay())
        world.loop.scheduleTask(deadline: last, body)
    }
}

/// Takes the place of a socket at the head of a pipeline.
final class SimulatedSocket: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer

    private var written = ByteBuffer()
    private let send: (ByteBuffer) -> Void
    private let closed: () -> Void

    init(send: @escaping (ByteBuffer) -> Void, closed: @escaping () -> Void) {
        self.send = send
        self.closed = closed
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        written.writeImmutableBuffer(unwrapOutboundIn(data))
        promise?.succeed()
    }

    func flush(context: ChannelHandlerContext) {
        guard written.readableBytes > 0 else { return }
        let bytes = written
        written = ByteBuffer()
        send(bytes)
    }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        context.close(mode: mode, promise: promise)
        closed()
    }
}
