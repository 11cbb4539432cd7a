import CGlobalExecutorHook
import NIOCore
import Platform

/// Runs a task, and all tasks that it starts, one job after another on the thread of the ``NodeLoop``. That includes the
/// jobs that Swift would hand to its thread pool, so every run has the same order.
final class DeterministicExecutor: SimulationExecutor, @unchecked Sendable {  // all state is confined to that thread
    private var queue: [@NodeLoop () -> Void] = []

    /// After this many rounds, other users of the thread get a turn.
    private static let roundsPerTurn: Int = 200

    private static let hook: Void = intercept_global_executor { job in
        guard let executor = NodeLoop.currentSimulation else { return false }
        executor.enqueue(ExecutorJob(unsafeBitCast(job, to: UnownedJob.self)))
        return true
    }

    /// - Parameter whenIdle: Called when every task is suspended. Returns false if it has nothing more to wake.
    @NodeLoop
    static func run<Value: Sendable>(
        _ body: @escaping @NodeLoop () async throws -> Value, whenIdle: @escaping @NodeLoop () -> Bool
    ) async throws -> Value {
        _ = hook
        let executor = DeterministicExecutor()
        var isFinished = false
        let task = executor.whileCurrent {
            Task { @NodeLoop in
                defer { isFinished = true }
                return try await body()
            }
        }
        let turn: @NodeLoop () -> Bool = { executor.whileCurrent { executor.runTurn { !isFinished && whenIdle() } } }
        while try await NodeLoop.eventLoop.submit({ NodeLoop.assumeIsolated(turn) }).get() {}
        guard isFinished else {
            throw AgentError("the simulation is deadlocked: every task waits, and no timer is set")
        }
        return try await task.value
    }

    @NodeLoop private func whileCurrent<Value>(_ body: () -> Value) -> Value {
        NodeLoop.simulation = self
        defer { NodeLoop.simulation = nil }
        return body()
    }

    /// Returns whether there is more to do.
    @NodeLoop private func runTurn(whenIdle: () -> Bool) -> Bool {
        for _ in 0..<Self.roundsPerTurn {
            if queue.isEmpty, !whenIdle() { return false }
            for work in exchange(&queue, with: []) { work() }
        }
        return true
    }

    func enqueue(_ body: @escaping @NodeLoop @Sendable () -> Void) {
        precondition(NodeLoop.eventLoop.inEventLoop, "a simulated task has waited for a real thread or socket")
        queue.append(body)
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        enqueue { job.runSynchronously(on: self.asUnownedSerialExecutor()) }
    }

    func checkIsolated() { NodeLoop.eventLoop.preconditionInEventLoop() }
}
