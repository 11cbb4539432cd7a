import ClusterCore
import Foundation
import Platform
import Synchronization

/// A clock that moves only when a test advances it. Timers fire in order of deadline, then of creation.
@NodeLoop
package final class VirtualClock: NodeClock {
    private nonisolated let nanoseconds = Atomic<UInt64>(0)
    private var timers: [(id: Int, deadline: ClusterCore.Instant, body: @NodeLoop () -> Void)] = []
    private var lastID = 0
    /// The sleepers that are woken but not running yet. They return through the global thread pool, which may be slow.
    private var waking = 0
    /// Bounds the suspensions that a chain of tasks may need between two timers.
    private static let yieldsPerTimer = 8

    package init() {}

    package nonisolated var now: ClusterCore.Instant { .init(nanoseconds: nanoseconds.load(ordering: .relaxed)) }
    /// Virtual time starts at 2026-01-01 00:00 UTC.
    package nonisolated var date: Date { Date(timeIntervalSince1970: 1_767_225_600 + (now - .zero) / .seconds(1)) }

    @discardableResult
    package func schedule(at deadline: ClusterCore.Instant, _ body: @escaping @NodeLoop () -> Void) -> ScheduledTimer {
        lastID += 1
        timers.insert((lastID, deadline, body), at: timers.firstIndex { $0.deadline > deadline } ?? timers.count)
        return ScheduledTimer { [id = lastID] in self.timers.removeAll { $0.id == id } }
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
        while true {
            for _ in 0..<Self.yieldsPerTimer { repeat { await Task.yield() } while waking > 0 }
            if try condition() { return true }
            guard let next = timers.first?.deadline, next <= end else { break }
            nanoseconds.store(max(now, next).nanoseconds, ordering: .relaxed)
            while let timer = timers.first, timer.deadline <= now {
                timers.removeFirst().body()
                // Sleepers with the same deadline would otherwise race each other through the thread pool.
                while waking > 0 { await Task.yield() }
            }
        }
        nanoseconds.store(end.nanoseconds, ordering: .relaxed)
        return try condition()
    }
}
