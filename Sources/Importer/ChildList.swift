import Glibc
import NodeRuntime
import Synchronization

/// Running children. Whoever stops the work ends them, from another thread.
final class ChildList: Sendable {
    private struct State {
        var children: Set<pid_t> = []
        var isEnded = false
    }

    private let state = Mutex(State())

    func add(_ child: pid_t) throws {
        try state.withLock { state in
            guard !state.isEnded else {
                kill(child, SIGKILL)
                _ = ChildProcess.wait(for: child)
                throw CancellationError()
            }
            state.children.insert(child)
        }
    }

    func remove(_ child: pid_t) { _ = state.withLock { $0.children.remove(child) } }

    func endAll() {
        state.withLock { state in
            state.isEnded = true
            for child in state.children { kill(child, SIGKILL) }
        }
    }
}
