import Foundation
import Glibc

/// State behind a lock that a thread can also wait on: `Synchronization.Mutex` has no condition variable.
///
/// `@unchecked Sendable`: `state` is touched only with the lock held.
package final class MutexWithCondition<State>: @unchecked Sendable {
    private let condition = NSCondition()
    private var state: State

    package init(_ state: State) { self.state = state }

    package func withLock<Result, Failure: Error>(
        _ body: (inout State) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        condition.lock()
        defer { condition.unlock() }
        return try body(&state)
    }

    /// Waits on the condition variable until `isReady` is true, then runs `body` with the lock held.
    package func withLock<Result, Failure: Error>(
        when isReady: (State) -> Bool, _ body: (inout State) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        condition.lock()
        defer { condition.unlock() }
        while !isReady(state) { condition.wait() }
        return try body(&state)
    }

    /// Wakes all waiting threads. Call it without the lock held, so that they do not immediately block on it.
    package func wakeAll() { condition.broadcast() }
}

/// A thread for work that blocks in system calls. Unlike Foundation's, it can be joined and reports a failed start.
struct JoinableThread: Sendable {
    private var handle = pthread_t()

    private final class ClosureBox {
        let body: @Sendable () -> Void
        init(_ body: @escaping @Sendable () -> Void) { self.body = body }
    }

    /// Starts the thread. Fails if `pthread_create` does.
    init?(_ body: @escaping @Sendable () -> Void) {
        let box = Unmanaged.passRetained(ClosureBox(body))
        let result = pthread_create(
            &handle, nil,
            { context in
                if let context { Unmanaged<ClosureBox>.fromOpaque(context).takeRetainedValue().body() }
                return nil
            }, box.toOpaque())
        guard result == 0 else {
            box.release()
            return nil
        }
    }

    /// Waits for the thread to exit. Call it only once.
    func join() { pthread_join(handle, nil) }

    /// Lets the thread free its stack when it exits, in place of ``join()``.
    func detach() { pthread_detach(handle) }
}
