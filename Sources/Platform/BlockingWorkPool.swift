import NIOCore
import NIOPosix

/// Runs blocking work, such as file I/O, away from the ``NodeLoop``. Production uses threads. The simulator runs the
/// work at a moment of its virtual time.
package protocol BlockingWorkPool: Sendable {
    func runIfActive<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value
    func runIfActive<Value: Sendable>(eventLoop: any EventLoop, _ body: @escaping @Sendable () throws -> Value)
        -> EventLoopFuture<Value>
}

extension NIOThreadPool: BlockingWorkPool {}
