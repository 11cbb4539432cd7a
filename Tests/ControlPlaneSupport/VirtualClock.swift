import ClusterCore
import Foundation
import Platform
import Synchronization

/// A clock that moves only when a test or a simulation advances it. Timers fire in order of deadline, then of creation.
@NodeLoop
package final class VirtualClock: NodeClock {
    private nonisolated let nanoseconds = Atomic<UInt64>(0)
    /// The pending timers, the next one last.
    private var timers: [Timer] = []
    /// Whether time advances automatically, as it does during ``simulate(_:)``.
    package private(set) var isSimulating: Bool = false
    /// The sleepers that are woken but not running yet. They return through the global thread pool, which may be slow.
    private var waking = 0
    /// Bounds the suspensions that a chain of tasks may need between two timers.
    private static let yieldsPerTimer = 8

    @NodeLoop private final class Timer {
        let deadline: UInt64
        /// Nil once the timer has fired or was cancelled.
        var body: (@NodeLoop () -> Void)?

        init(_ deadline: UInt64, _ body: @escaping @NodeLoop () -> Void) {
            (self.deadline, self.body) = (deadline, body)
        }
    }

    package init() {}

    /// Runs `body` deterministically. Time jumps to the next timer whenever all tasks wait, so none of them may use a
    /// real thread or socket.
    package static func simulate<Value: Sendable>(
        _ body: @escaping @NodeLoop (VirtualClock) async throws -> Value
    ) async throws -> Value {
        let clock = VirtualClock()
        clock.isSimulating = true
        defer { while let timer = clock.timers.popLast() { timer.body = nil } }
        return try await DeterministicExecutor.run {
            try await body(clock)
        } whenIdle: {
            clock.fireNextTimer(by: .init(nanoseconds: .max))
        }
    }

    /// Returns false if no timer is due by `limit`.
    private func fireNextTimer(by limit: ClusterCore.Instant) -> Bool {
        while let timer = timers.last, timer.deadline <= limit.nanoseconds {
            timers.removeLast()
            guard let body = timer.body.take() else { continue }
            nanoseconds.store(max(now.nanoseconds, timer.deadline), ordering: .relaxed)
            body()
            return true
        }
        return false
    }

    package nonisolated var now: ClusterCore.Instant { .init(nanoseconds: nanoseconds.load(ordering: .relaxed)) }
    /// Virtual time starts at 2026-01-01 00:00 UTC.
    package nonisolated var date: Date { Date(timeIntervalSince1970: 1_767_225_600 + (now - .zero) / .seconds(1)) }

    @discardableResult
    package func schedule(at deadline: ClusterCore.Instant, _ body: @escaping @NodeLoop () -> Void) -> ScheduledTimer {
        let timer = Timer(deadline.nanoseconds, body)
        var (low, high) = (0, timers.count)
        while low < high {
            let middle = (low + high) / 2
            if timers[middle].deadline > timer.deadline { low = middle + 1 } else { high = middle }
        }
        timers.insert(timer, at: low)
        return ScheduledTimer { timer.body = nil }
    }

    package nonisolated(nonsending) func sleep(for duration: Duration) async throws { try await suspend(for: duration) }

    private func suspend(for duration: Duration) async throws {
        try Task.checkCancellation()
        var sleeper: CheckedContinuation<Void, Never>?
        let wake: @NodeLoop () -> Void = {
            guard let woken = sleeper.take() else { return }
            self.waking += 1
            woken.resume()
        }
        let timer = schedule(at: now + duration, wake)
        defer { timer.cancel() }
        await withTaskCancellationHandler {
            await withCheckedContinuation { sleeper = $0 }
        } onCancel: {
            NodeLoop.enqueue(wake)
        }
        waking -= 1
        try Task.checkCancellation()
    }

    package func run(for duration: Duration) async { await run(for: duration) { false } }

    /// Advances time until `condition` holds, at most by `limit`. Work on other threads is not waited for.
    ///
    /// - Returns: Whether the condition holds.
    @discardableResult
    package func run(for limit: Duration, until condition: @NodeLoop () throws -> Bool) async rethrows
        -> Bool
    {
        let end = now + limit
        if isSimulating {
            while try !condition(), now < end, (try? await sleep(for: min(.milliseconds(10), end - now))) != nil {}
            return try condition()
        }
        while true {
            for _ in 0..<Self.yieldsPerTimer { repeat { await Task.yield() } while waking > 0 }
            if try condition() { return true }
            guard fireNextTimer(by: end) else { break }
            // Sleepers with the same deadline would otherwise race each other through the thread pool.
            repeat { while waking > 0 { await Task.yield() } } while fireNextTimer(by: now)
        }
        nanoseconds.store(end.nanoseconds, ordering: .relaxed)
        return try condition()
    }
}
