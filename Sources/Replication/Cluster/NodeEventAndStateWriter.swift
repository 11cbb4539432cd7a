import ClusterCore
import Dispatch
import Foundation
import Logging
import Platform

/// Records events and other state in the ``NodeStateStore``. Writes run in order on their own thread, so that a slow disk
/// cannot delay heartbeats and commits.
@NodeLoop
package final class NodeEventAndStateWriter {
    package let store: NodeStateStore
    let clock: any NodeClock
    /// The term and commit index with which events are stamped.
    private let position: @NodeLoop () -> RaftLogPosition
    private let logger: Logger
    private let queue = DispatchQueue(label: "history")
    private var pending = 0
    /// The newest events, oldest first. Audit records are left out, so that they cannot displace the timeline.
    package private(set) var recent: [NodeHistoryEvent] = []

    private static let recentMax = 50
    private nonisolated static let auditKind: String = "access"
    /// The limit of queued writes. While the disk is stalled, further writes are dropped.
    private static let pendingMax = 10_000

    init(
        _ store: NodeStateStore, clock: any NodeClock = SystemClock(), logger: Logger,
        position: @escaping @NodeLoop () -> RaftLogPosition = { .zero }
    ) {
        self.clock = clock
        self.position = position
        self.store = store
        self.logger = logger
        recent = read(last: Self.recentMax, excluding: Self.auditKind)
    }

    /// Records who did what, or was refused. The closure may be called from any thread.
    package nonisolated var accessLog: @Sendable (String) -> Void {
        { line in NodeLoop.enqueue { self.record(Self.auditKind, line) } }
    }

    package func record(_ kind: String, _ reason: String, at time: Date? = nil) {
        let event = NodeHistoryEvent(
            time: time ?? clock.date, kind: kind, reason: reason, term: position().term, lsn: position().lsn)
        if kind != Self.auditKind { recent = recent.suffix(Self.recentMax - 1) + [event] }
        later { try $0.record(event) }
    }

    /// Queues a write behind all earlier ones.
    package func later(_ write: @escaping @Sendable (NodeStateStore) throws -> Void) {
        guard pending < Self.pendingMax else { return }
        pending += 1
        queue.async { [self] in
            do { try write(store) } catch { logWriteFailure(error) }
            NodeLoop.enqueue { self.pending -= 1 }
        }
    }

    /// Returns when all earlier writes are done.
    package func drain() async { await withCheckedContinuation { done in queue.async { done.resume() } } }

    /// Blocks until everything is written.
    package func flush() { queue.sync {} }

    /// Reads the latest stored events, oldest first.
    package nonisolated func events(last count: Int, excluding kind: String? = nil) async -> [NodeHistoryEvent] {
        await withCheckedContinuation { answer in
            queue.async { answer.resume(returning: self.read(last: count, excluding: kind)) }
        }
    }

    private nonisolated func read(last count: Int, excluding kind: String?) -> [NodeHistoryEvent] {
        do { return try store.events(last: count, excluding: kind) } catch {
            logger.warning(
                """
                cannot read the event history from \(store.path), so status shows no events. If this repeats, check \
                the disk and the file's owner
                """, metadata: ["error": "\(error)"])
            return []
        }
    }

    package nonisolated func logWriteFailure(_ error: any Error) {
        logger.warning(
            "the agent cannot save its state in \(store.path): free some space there, or check the disk",
            metadata: ["error": "\(error)"])
    }
}
