import NIOCore

/// Defers inbound events during a flush, so that channel handlers are not re-entered.
///
/// When a write fails, SwiftNIO drains the socket and closes it inside the call to `flush`. That would re-enter the
/// flushing handler and all above it. Such events, including `channelInactive`, are delivered afterwards, in order.
public final class FlushReentrancyGuard: ChannelDuplexHandler {
    public typealias InboundIn = ByteBuffer
    public typealias InboundOut = ByteBuffer
    public typealias OutboundIn = ByteBuffer
    public typealias OutboundOut = ByteBuffer

    private enum InboundEvent {
        case read(NIOAny)
        case readComplete
        case failure(any Error)
        case inactive
    }

    /// The nesting depth of flushes, as one can trigger another.
    private var flushes = 0
    private var isReleasing = false
    /// The rare deferred events. An empty `CircularBuffer` would take half a kilobyte per connection.
    private var held: [InboundEvent] = []

    public init() {}

    public func flush(context: ChannelHandlerContext) {
        flushes += 1
        context.flush()
        flushes -= 1
    }

    public func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isOpen { context.fireChannelRead(data) } else { hold(.read(data), context) }
    }

    public func channelReadComplete(context: ChannelHandlerContext) {
        if isOpen { context.fireChannelReadComplete() } else { hold(.readComplete, context) }
    }

    public func errorCaught(context: ChannelHandlerContext, error: any Error) { deliver(.failure(error), context) }

    public func channelInactive(context: ChannelHandlerContext) { deliver(.inactive, context) }

    /// Whether inbound events can be forwarded immediately.
    private var isOpen: Bool { flushes == 0 && !isReleasing && held.isEmpty }

    private func deliver(_ event: InboundEvent, _ context: ChannelHandlerContext) {
        if isOpen { fire(event, context) } else { hold(event, context) }
    }

    private func hold(_ event: InboundEvent, _ context: ChannelHandlerContext) {
        held.append(event)
        guard held.count == 1, !isReleasing else { return }
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        context.eventLoop.execute { bound.value.0.release(bound.value.1) }
    }

    private func release(_ context: ChannelHandlerContext) {
        guard !isReleasing else { return }
        isReleasing = true
        // More events may be deferred while these are delivered.
        var next = 0
        while next < held.count {
            let event = held[next]
            next += 1
            fire(event, context)
        }
        held = []
        isReleasing = false
    }

    private func fire(_ event: InboundEvent, _ context: ChannelHandlerContext) {
        switch event {
        case .read(let data): context.fireChannelRead(data)
        case .readComplete: context.fireChannelReadComplete()
        case .failure(let error): context.fireErrorCaught(error)
        case .inactive: context.fireChannelInactive()
        }
    }
}
