import Synchronization

/// Decides the race between a SQL thread that is about to commit and a caller that times out. The first one wins, so
/// the caller knows for certain whether COMMIT can have been sent.
final class CommitGate: Sendable {
    private enum State { case open, committing, abandoned }
    private let state = Mutex(State.open)

    /// Called by the SQL thread before it sends COMMIT. If this returns false, it must roll back.
    func enter() -> Bool { move(to: .committing) }

    /// Called when the caller stops waiting. Returns true if the transaction will never be committed.
    func abandon() -> Bool { move(to: .abandoned) }

    private func move(to next: State) -> Bool {
        state.withLock { state in
            guard state == .open else { return state == next }
            state = next
            return true
        }
    }
}
