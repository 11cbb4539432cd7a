import Foundation
import Glibc
import Synchronization

/// Runs blocking work on a new thread, for a caller that blocks too.
package final class OneShotThread<Value: Sendable>: Sendable {
    private let running = DispatchGroup()
    private let outcome = Mutex<Result<Value, any Error>>(.failure(CancellationError()))

    @discardableResult
    package init(_ name: String, _ body: @escaping @Sendable () throws -> Value) {
        running.enter()
        let thread = Thread { [self] in
            let result = Result(catching: body)
            outcome.withLock { $0 = result }
            running.leave()
        }
        thread.name = name
        thread.start()
    }

    package func isFinished(within limit: DispatchTimeInterval = .seconds(0)) -> Bool {
        running.wait(timeout: .now() + limit) == .success
    }

    /// Waits for the thread, and returns its result or throws its error.
    package func join() throws -> Value {
        running.wait()
        return try outcome.withLock { $0 }.get()
    }
}
