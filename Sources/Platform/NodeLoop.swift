import NIOCore
import NIOPosix

/// The single thread for a node's latency-sensitive and ordered work: binlog capture, Raft, peer links and the relay.
/// Disk I/O, SQL sessions and HTTP run on other threads and deliver their results here.
@globalActor
package actor NodeLoop {
    package static let shared = NodeLoop()
    static let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    package static let eventLoop: any EventLoop = group.next()

    /// Takes the loop's place while a simulation runs on its thread. Only that thread may access it.
    package nonisolated(unsafe) static var simulation: (any SimulationExecutor)?

    /// The simulation that the caller is part of; always nil in production.
    package static var currentSimulation: (any SimulationExecutor)? { eventLoop.inEventLoop ? simulation : nil }

    package nonisolated var unownedExecutor: UnownedSerialExecutor {
        Self.currentSimulation?.asUnownedSerialExecutor() ?? Self.eventLoop.executor.asUnownedSerialExecutor()
    }

    /// Runs `body` synchronously, for NIO callbacks that already run on the node's event loop.
    ///
    /// - Precondition: The caller is on that loop.
    package nonisolated static func assumeIsolated<T: Sendable>(_ body: @NodeLoop () throws -> T) rethrows -> T {
        eventLoop.preconditionInEventLoop()
        return try withoutActuallyEscaping(body) { body in
            // The cast is safe because the isolation was just checked. MainActor.assumeIsolated does the same.
            try unsafeBitCast(body, to: (() throws -> T).self)()
        }
    }

    package nonisolated static func run<T: Sendable>(_ body: @NodeLoop @Sendable () throws -> T) async rethrows -> T {
        try await body()
    }

    /// Schedules `body` on the node's event loop without waiting for it.
    package nonisolated static func enqueue(_ body: @escaping @NodeLoop @Sendable () -> Void) {
        if let currentSimulation { return currentSimulation.enqueue(body) }
        eventLoop.execute { assumeIsolated(body) }
    }
}

/// Runs the work of the ``NodeLoop`` in an order that a seed can replay.
package protocol SimulationExecutor: SerialExecutor {
    func enqueue(_ body: @escaping @NodeLoop @Sendable () -> Void)
}
