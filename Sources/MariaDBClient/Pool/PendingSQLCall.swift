import Synchronization

/// The pending result of work queued for a SQL thread. It is settled by whichever comes first: the thread's result, the
/// deadline, or the caller's cancellation.
final class PendingSQLCall<Value: Sendable>: Sendable {
    private enum Phase {
        case queued
        case running
        case settled
    }
    private struct State {
        var phase = Phase.queued
        var result: Result<Value, SQLError>?
        var continuation: CheckedContinuation<Result<Value, SQLError>, Never>?
    }
    private let state = Mutex(State())

    /// Called by the SQL thread before the work. False if the caller gave up, so that nothing may be executed.
    func begin() -> Bool {
        state.withLock { state in
            guard case .queued = state.phase else { return false }
            state.phase = .running
            return true
        }
    }

    func finish(_ result: Result<Value, SQLError>) {
        let continuation = state.withLock { state -> CheckedContinuation<Result<Value, SQLError>, Never>? in
            guard state.result == nil else { return nil }
            state.phase = .settled
            state.result = result
            return state.continuation.take()
        }
        continuation?.resume(returning: result)
    }

    /// Fails the call with `queued` if the work has not started, otherwise with `running`.
    private func fail(queued: SQLError, running: SQLError) {
        let error = state.withLock { state in
            defer { state.phase = .settled }
            if case .queued = state.phase { return queued }
            return running
        }
        finish(.failure(error))
    }

    /// Waits up to `deadline` for the result. The SQL thread may still be working when this returns.
    func result(within deadline: Duration) async throws(SQLError) -> Value {
        let result = await withTaskGroup(of: Void.self, returning: Result<Value, SQLError>.self) { group in
            group.addTask {
                do {
                    try await Task.sleep(for: deadline)
                    self.fail(
                        queued: SQLError(kind: .busy, message: "no SQL session became free within \(deadline)"),
                        running: SQLError(kind: .timeout, message: "nothing within \(deadline)"))
                } catch {
                    // The timer was cancelled: the result or the caller's cancellation settles the call.
                }
            }
            let result = await self.settled()
            group.cancelAll()
            return result
        }
        return try result.get()
    }

    private func settled() async -> Result<Value, SQLError> {
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let result = state.withLock { state -> Result<Value, SQLError>? in
                    if state.result == nil { state.continuation = continuation }
                    return state.result
                }
                if let result { continuation.resume(returning: result) }
            }
        } onCancel: {
            fail(
                queued: SQLError(kind: .closed, message: "cancelled before the SQL work began"),
                running: SQLError(kind: .cancelled, message: "cancelled while the SQL work was in flight"))
        }
    }
}
