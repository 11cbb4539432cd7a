import NIOCore
import NIOPosix
import Platform

/// Lets long work on the node's loop continue only after the loop has polled its sockets.
///
/// The loop polls only when no task is due, and on a busy host even a delayed task may be due at once. Work that continues
/// through tasks can thus leave heartbeats unread for seconds. So it continues when a byte arrives through a socket pair.
@NodeLoop
enum EventLoopYield {
    private static var waiting: [@NodeLoop () -> Void] = []
    private static var signal: BlockingFileDescriptor?

    static func afterNextPoll(_ body: @escaping @NodeLoop () -> Void) {
        // A simulation has no sockets.
        guard NodeLoop.currentSimulation == nil else { return NodeLoop.enqueue(body) }
        waiting.append(body)
        guard waiting.count == 1 else { return }
        do {
            if signal == nil { try connect() }
            try signal?.write([0])
        } catch { resume() }
    }

    private static func connect() throws {
        let (writer, reader) = try BlockingFileDescriptor.socketPair()
        signal = writer
        ClientBootstrap(group: NodeLoop.eventLoop)
            .channelInitializer { $0.pipeline.addHandler(WakeupHandler()) }
            .withConnectedSocket(reader.number)
            .whenFailure { _ in
                NodeLoop.assumeIsolated { signal.take()?.close() }
                resume()
            }
    }

    /// Uses a task, so that the other sockets of this poll are read first.
    private nonisolated static func resume() {
        NodeLoop.eventLoop.execute {
            NodeLoop.assumeIsolated { for body in exchange(&waiting, with: []) { body() } }
        }
    }

    private final class WakeupHandler: ChannelInboundHandler, Sendable {
        typealias InboundIn = ByteBuffer

        func channelRead(context: ChannelHandlerContext, data: NIOAny) { EventLoopYield.resume() }
    }
}
