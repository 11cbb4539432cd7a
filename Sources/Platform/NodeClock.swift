import ClusterCore
import Foundation
import NIOCore

/// The control plane's source of time. Production uses ``SystemClock``; tests use virtual time.
package protocol NodeClock: Sendable {
    /// Monotonic time, for deadlines and leases.
    var now: ClusterCore.Instant { get }
    /// Wall-clock time, for schedules and for what is shown or stored.
    var date: Date { get }
    /// Throws `CancellationError` if the task is cancelled.
    nonisolated(nonsending) func sleep(for duration: Duration) async throws
    /// Calls `body` once at `deadline`, without the cost of a task.
    @NodeLoop @discardableResult
    func schedule(at deadline: ClusterCore.Instant, _ body: @escaping @NodeLoop () -> Void) -> ScheduledTimer
}

/// The handle with which a pending timer is cancelled.
package struct ScheduledTimer: Sendable {
    package let cancel: @NodeLoop () -> Void

    package init(cancel: @escaping @NodeLoop () -> Void) { self.cancel = cancel }
}

extension NodeClock {
    /// Polls `condition` until it holds. Returns false if it still does not hold after `timeout`.
    @NodeLoop @discardableResult
    package func wait(
        upTo timeout: Duration, pollingEvery interval: Duration = .milliseconds(20),
        until condition: @NodeLoop () async throws -> Bool
    ) async throws -> Bool {
        let deadline = now + timeout
        while try await !condition() {
            guard now < deadline else { return false }
            try await sleep(for: interval)
        }
        return true
    }

    /// Calls `body` after each `interval` until the timer is cancelled.
    @NodeLoop
    package func schedule(every interval: Duration, _ body: @escaping @NodeLoop () -> Void) -> ScheduledTimer {
        var pending: ScheduledTimer?
        @NodeLoop func arm() {
            pending = schedule(at: now + interval) {
                body()
                if pending != nil { arm() }
            }
        }
        arm()
        return ScheduledTimer { pending.take()?.cancel() }
    }
}

package struct SystemClock: NodeClock {
    package init() {}

    package var now: ClusterCore.Instant { .init(nanoseconds: DispatchTime.now().uptimeNanoseconds) }
    package var date: Date { Date() }

    package nonisolated(nonsending) func sleep(for duration: Duration) async throws {
        try await Task.sleep(for: duration)
    }

    @NodeLoop @discardableResult
    package func schedule(at deadline: ClusterCore.Instant, _ body: @escaping @NodeLoop () -> Void) -> ScheduledTimer {
        let task = NodeLoop.eventLoop.scheduleTask(deadline: .uptimeNanoseconds(deadline.nanoseconds)) {
            NodeLoop.assumeIsolated(body)
        }
        return ScheduledTimer { task.cancel() }
    }
}
