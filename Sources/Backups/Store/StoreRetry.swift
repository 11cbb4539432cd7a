import Foundation
import Synchronization

/// Writes the parts of a copy to a store that may not answer for a while. What is stored by then stays, so hours of copying are not lost.
final class StoreRetry: Sendable {
    private let deadline: ContinuousClock.Instant
    private let firstPause: Duration
    private let state = Mutex((isCancelled: false, problem: String?.none))

    private static let pauseMax = Duration.seconds(60)

    /// - Parameter deadline: When it is given up; usually when the next copy is due.
    init(until deadline: ContinuousClock.Instant, firstPause: Duration = .seconds(1)) {
        self.deadline = deadline
        self.firstPause = firstPause
    }

    /// Why it waits now.
    var problem: String? { state.withLock { $0.problem } }
    func cancel() { state.withLock { $0.isCancelled = true } }

    /// Tries again after longer and longer pauses.
    func run(_ body: () throws -> Void) throws {
        var pause = firstPause
        while true {
            do {
                try body()
                return state.withLock { $0.problem = nil }
            } catch {
                guard ContinuousClock.now + pause < deadline else { throw error }
                state.withLock { $0.problem = "\(error)" }
                try wait(pause)
                pause = min(pause * 2, Self.pauseMax)
            }
        }
    }

    private func wait(_ pause: Duration) throws {
        let end = ContinuousClock.now + pause
        while ContinuousClock.now < end {
            if state.withLock({ $0.isCancelled }) { throw CancellationError() }
            Thread.sleep(forTimeInterval: 0.1)
        }
    }
}
