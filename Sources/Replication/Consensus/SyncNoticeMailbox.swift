import ReplicatedLog
import Synchronization

/// Passes the log writer's notices to the node's loop, and wakes the loop only if it waits for one. A notice covers
/// all earlier ones.
final class SyncNoticeMailbox: Sendable {
    private let state = Mutex((notice: nil as WALSyncNotice?, isAwaited: true))

    /// - Returns: Whether the loop must be woken. A failure always wakes it.
    func put(_ notice: WALSyncNotice) -> Bool {
        state.withLock { state in
            state.notice = notice
            if case .failure = notice.result { return true }
            return state.isAwaited
        }
    }

    /// - Returns: Whether a notice that is awaited has already arrived.
    func setAwaited(_ isAwaited: Bool) -> Bool {
        state.withLock { state in
            defer { state.isAwaited = isAwaited }
            // A notice that was awaited has a wake-up on its way.
            return isAwaited && !state.isAwaited && state.notice != nil
        }
    }

    func take() -> WALSyncNotice? { state.withLock { $0.notice.take() } }
}
