import ClusterCore
import NIOCore

/// Asks the leader for its position, once for all reads of an event loop that are waiting.
///
/// A read only gets the answer to a request that was sent after it began. Requests overlap, so that a read over a WAN waits
/// for one round trip, not two. Each runs on the connection of one waiting session.
final class LeaderPositionRequests {
    struct Waiter {
        let connection: BackendConnection
        /// The connection has `wsrep_sync_wait`, so its position includes the writes on other Galera nodes.
        let isSynced: Bool
        /// Returns false once the session no longer waits for the position on this connection.
        let isWaiting: () -> Bool
        /// Called with the leader's GTID position, or with nil if the query failed.
        let resume: (GTIDPosition?) -> Void
    }

    private unowned let worker: ProxyWorker
    private var queued: [Waiter] = []
    private var inFlight = 0
    private var timer: Scheduled<Void>?

    /// The minimum interval between overlapping position requests.
    private static let spacing = TimeAmount.milliseconds(2)

    init(worker: ProxyWorker) { self.worker = worker }

    func add(_ waiter: Waiter) {
        queued.append(waiter)
        if timer == nil { schedule() }
    }

    private func schedule() {
        timer?.cancel()
        timer = worker.eventLoop.assumeIsolated().scheduleTask(in: inFlight == 0 ? .zero : Self.spacing) {
            [weak self] in
            self?.send()
        }
    }

    private func send() {
        timer = nil
        queued.removeAll { !$0.isWaiting() }
        while let sender = queued.first(where: \.isSynced) ?? queued.first {
            let epoch = sender.connection.epoch
            let others = queued.filter { $0.connection.epoch == epoch && $0.connection !== sender.connection }
            queued.removeAll { $0.connection.epoch == epoch }
            request(by: sender, for: others)
        }
    }

    private func request(by sender: Waiter, for others: [Waiter]) {
        inFlight += 1
        worker.counters.positionRequests += 1
        let gaps = worker.shared.writes.current.gaps
        sender.connection.run(SessionStep.leaderPosition.payload, shape: .results) { [self] answer in
            guard case .value(let text?) = answer, let whole = GTIDPosition(text) else {
                finish(retrying: others)
                if sender.isWaiting() { sender.resume(nil) }
                return
            }
            let position = GTIDPosition(whole.gtids.filter(worker.view.isReplicated))
            worker.shared.writes.update {
                $0.closeGaps(through: gaps, leaderPosition: position, epoch: sender.connection.epoch)
            }
            finish(retrying: [])
            for waiter in [sender] + others where waiter.isWaiting() { waiter.resume(position) }
        } ifLost: { [self] in
            finish(retrying: others)
        }
    }

    private func finish(retrying waiters: [Waiter]) {
        inFlight -= 1
        queued += waiters
        if !queued.isEmpty, timer == nil || inFlight == 0 { schedule() }
    }
}
