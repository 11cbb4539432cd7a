import Glibc
import NIOCore

/// Writes flushed bytes straight to the socket in one system call. For a small packet, going through SwiftNIO's write
/// queue costs more CPU than the system call does.
///
/// Bytes that the socket does not accept go to SwiftNIO's queue, as do later writes until it is empty. SwiftNIO still
/// handles reading, writability, water marks, end of stream and errors.
///
/// This must be the handler nearest to the socket; add handlers that transform bytes (TLS) with
/// ``addNearestToSocket(_:to:)``. On a channel without a socket it forwards everything.
public final class DirectSocketWriter: ChannelOutboundHandler {
    public typealias OutboundIn = ByteBuffer
    public typealias OutboundOut = ByteBuffer

    private struct PendingWrite {
        var bytes: ByteBuffer
        var promise: EventLoopPromise<Void>?
    }

    /// Writes up to this total size are coalesced into one system call.
    static let coalescedBytesMax = 16 << 10

    /// The socket's file descriptor; valid while the channel is active.
    private var socket: NIOBSDSocket.Handle?
    private var context: ChannelHandlerContext?
    /// The writes since the last flush. The first is stored inline, as there is rarely more than one.
    private var first: PendingWrite?
    private var others: [PendingWrite] = []
    /// The number of writes that are pending in SwiftNIO's queue.
    private var queued = 0

    public init() {}

    /// Whether flushed bytes are waiting in SwiftNIO's queue.
    public var hasBacklog: Bool { queued > 0 }

    /// Adds a handler that transforms outgoing bytes, such as TLS, next to the socket, where no write can bypass it.
    public static func addNearestToSocket(
        _ handler: some ChannelHandler, to pipeline: ChannelPipeline.SynchronousOperations
    ) throws {
        do { try pipeline.addHandler(handler, position: .after(pipeline.handler(type: DirectSocketWriter.self))) } catch
        {
            guard case ChannelPipelineError.notFound = error else { throw error }
            try pipeline.addHandler(handler, position: .first)
        }
    }

    public func handlerAdded(context: ChannelHandlerContext) {
        socket = context.socket
        self.context = context
    }

    public func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        for write in [first].compactMap({ $0 }) + others { write.promise?.fail(ChannelError.ioOnClosedChannel) }
        first = nil
        others = []
    }

    public func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let write = PendingWrite(bytes: unwrapOutboundIn(data), promise: promise)
        if first == nil { first = write } else { others.append(write) }
    }

    public func flush(context: ChannelHandlerContext) {
        guard let socket, queued == 0, context.channel.isActive else { return queueAll(context) }
        guard let only = first else { return }
        if !others.isEmpty { return flushSeveral(to: socket, context) }
        first = nil
        send(only, to: socket, context)
    }

    private func flushSeveral(to socket: CInt, _ context: ChannelHandlerContext) {
        guard var together = first else { return }
        let bytes = others.reduce(together.bytes.readableBytes) { $0 + $1.bytes.readableBytes }
        guard bytes <= Self.coalescedBytesMax, others.allSatisfy({ $0.promise == nil }), together.promise == nil else {
            return flushInTurn(to: socket, context)
        }
        for other in others { together.bytes.writeImmutableBuffer(other.bytes) }
        first = nil
        others.removeAll(keepingCapacity: true)
        send(together, to: socket, context)
    }

    private func flushInTurn(to socket: CInt, _ context: ChannelHandlerContext) {
        let writes = [first].compactMap { $0 } + others
        first = nil
        others = []
        let last = writes.lastIndex { $0.bytes.readableBytes > 0 } ?? 0
        // Complete the promises last: their callbacks may write more, which must follow these writes.
        var done: [EventLoopPromise<Void>] = []
        for (index, write) in writes.enumerated() {
            if queued > 0 {
                queue(write, context)
            } else if let rest = sent(write, to: socket, more: index < last) {
                queue(rest, context)
            } else if let promise = write.promise {
                done.append(promise)
            }
        }
        if queued > 0 { context.flush() }
        for promise in done { promise.succeed() }
    }

    private func send(_ write: PendingWrite, to socket: CInt, _ context: ChannelHandlerContext) {
        guard let rest = sent(write, to: socket, more: false) else {
            write.promise?.succeed()
            return
        }
        queue(rest, context)
        context.flush()
    }

    /// - Parameter more: Whether more bytes follow immediately (MSG_MORE).
    /// - Returns: The bytes that the socket did not accept. After an error that is all of them, so SwiftNIO hits the
    ///   error too and closes the channel.
    private func sent(_ write: PendingWrite, to socket: CInt, more: Bool) -> PendingWrite? {
        let flags = CInt(MSG_NOSIGNAL | MSG_DONTWAIT | (more ? MSG_MORE : 0))
        let count = write.bytes.readableBytes
        var sent = 0
        if count > 0 {
            repeat {
                sent = write.bytes.withUnsafeReadableBytes { Glibc.send(socket, $0.baseAddress, $0.count, flags) }
            } while sent < 0 && errno == EINTR
        }
        guard sent < count else { return nil }
        var rest = write
        rest.bytes.moveReaderIndex(forwardBy: max(0, sent))
        return rest
    }

    private func queueAll(_ context: ChannelHandlerContext) {
        if let first { queue(first, context) }
        first = nil
        let rest = others
        others = []
        for write in rest { queue(write, context) }
        context.flush()
    }

    private func queue(_ write: PendingWrite, _ context: ChannelHandlerContext) {
        queued += 1
        let done = context.eventLoop.makePromise(of: Void.self)
        done.futureResult.assumeIsolated().whenComplete { [self] result in
            queued -= 1
            write.promise?.completeWith(result)
        }
        context.write(wrapOutboundOut(write.bytes), promise: done)
    }
}

extension ChannelHandlerContext {
    /// The channel's socket descriptor, valid while the channel is active; nil if it has no socket.
    public var socket: NIOBSDSocket.Handle? {
        do {
            return try pipeline.syncOperations.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) { $0 }
        } catch { return nil }  // closed already
    }
}
