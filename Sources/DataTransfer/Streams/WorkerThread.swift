import Foundation
import Glibc
import Platform
import Synchronization

/// Runs blocking work on a new thread, for a caller that blocks too.
package final class WorkerThread<Value: Sendable>: Sendable {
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

extension ChildProcess {
    package static func killAndReap(_ child: pid_t) {
        Glibc.kill(child, SIGKILL)
        _ = wait(for: child)
    }

    /// The line in the log file of a MariaDB tool that best explains its failure.
    package static func lastError(in log: String) -> String {
        let text = FileManager.default.contents(atPath: log).map { String(decoding: $0.suffix(4_096), as: UTF8.self) }
        let lines = (text ?? "").split(separator: "\n")
        // The first error is the cause, if the tool marks it; what follows are consequences.
        let line =
            lines.first { $0.contains("[ERROR]") } ?? lines.last { $0.contains("rror") } ?? lines.last
            ?? "it printed nothing"
        return "\(line) (see \(log))"
    }
}
