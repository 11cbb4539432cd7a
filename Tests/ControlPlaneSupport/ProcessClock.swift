import ClusterCore
import Foundation
import NIOCore
import Platform

/// Virtual time as one process experiences it. The clock may drift, and the process can be frozen or killed.
@NodeLoop
package final class ProcessClock: NodeClock {
    private let base: VirtualClock
    /// How many nanoseconds this clock counts in a thousand true ones.
    private let ratePerMille: UInt64
    /// The timers that have expired while the process was frozen.
    private var overdue: [@NodeLoop () -> Void] = []
    package private(set) var isKilled: Bool = false

    /// While this is set, time passes but the process does nothing, as after SIGSTOP.
    package var isFrozen: Bool = false {
        didSet { if !isFrozen { for body in exchange(&overdue, with: []) { body() } } }
    }

    package init(_ base: VirtualClock, ratePerMille: UInt64 = 1_000) {
        self.base = base
        self.ratePerMille = ratePerMille
    }

    /// From now on, no timer fires, and every sleep throws.
    package func kill() { (isKilled, isFrozen) = (true, false) }

    package nonisolated var now: ClusterCore.Instant { .init(nanoseconds: base.now.nanoseconds * ratePerMille / 1_000) }
    package nonisolated var date: Date { base.date }

    @discardableResult
    package func schedule(at deadline: ClusterCore.Instant, _ body: @escaping @NodeLoop () -> Void) -> ScheduledTimer {
        var pending: (@NodeLoop () -> Void)? = body
        let fire: @NodeLoop () -> Void = { if let body = pending.take(), !self.isKilled { body() } }
        let timer = base.schedule(at: trueTime(of: deadline)) {
            if self.isFrozen { self.overdue.append(fire) } else { fire() }
        }
        return ScheduledTimer {
            pending = nil
            timer.cancel()
        }
    }

    package nonisolated(nonsending) func sleep(for duration: Duration) async throws { try await suspend(for: duration) }

    private func suspend(for duration: Duration) async throws {
        if !isKilled { try await base.sleep(for: trueTime(of: now + duration) - base.now) }
        if isFrozen { await withCheckedContinuation { thawed in overdue.append { thawed.resume() } } }
        if isKilled { throw CancellationError() }
    }

    private func trueTime(of instant: ClusterCore.Instant) -> ClusterCore.Instant {
        .init(nanoseconds: (min(instant.nanoseconds, .max / 2_000) * 1_000 + ratePerMille - 1) / ratePerMille)
    }
}

/// Blocking work takes a moment of virtual time, in which other tasks run.
extension ProcessClock: BlockingWorkPool {
    private nonisolated static let workTime: Duration = .microseconds(200)

    package func runIfActive<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value {
        try await sleep(for: Self.workTime)
        return try body()
    }

    package nonisolated func runIfActive<Value: Sendable>(
        eventLoop: any EventLoop, _ body: @escaping @Sendable () throws -> Value
    ) -> EventLoopFuture<Value> {
        let promise = eventLoop.makePromise(of: Value.self)
        promise.completeWithTask { try await self.runIfActive(body) }
        return promise.futureResult
    }
}

extension NodeClock {
    @NodeLoop @discardableResult
    package func schedule(after delay: Duration, _ body: @escaping @NodeLoop () -> Void) -> ScheduledTimer {
        schedule(at: now + delay, body)
    }
}
