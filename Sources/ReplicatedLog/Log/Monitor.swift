import Foundation

/// State behind a lock that a thread can also wait on: `Synchronization.Mutex` has no condition variable.
///
/// `@unchecked Sendable`: `state` is touched only with the lock held.
package final class Monitor<State>: @unchecked Sendable {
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
