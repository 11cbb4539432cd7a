import ClusterCore
import NIOCore

/// Shares GTID positions with the proxy's other sessions, for causal reads.
extension ProxySession {
    /// Must be called before the client can see the packet that confirms a commit.
    func publishCommit(at backend: BackendConnection) {
        guard let commit = machine.reads.unpublishedCommit.take(), commit.gtid.map(view.isReplicated) ?? true else {
            return
        }
        worker.shared.writes.update { $0.confirm(commit.gtid, epoch: backend.epoch) }
    }

    /// Notifies other sessions that the leader is unreachable. The cluster view does not show this: a standby site
    /// keeps its leader while the link is down.
    func publishLeaderTimeout() {
        guard machine.current?.isSent == false else { return }
        worker.shared.writes.update { $0.leaderTimedOut(since: machine.reads.confirmed) }
    }

    func publishLeaderLogin(at backend: BackendConnection) {
        guard worker.shared.writes.current.isLeaderLost else { return }
        worker.shared.writes.update { $0.leaderAppeared(epoch: backend.epoch) }
    }

    func requestPosition(of backend: BackendConnection) {
        worker.positionRequests.add(
            LeaderGTIDQueryBatcher.Waiter(connection: backend, isSynced: machine.syncsAtLeader) { [self] in
                leader === backend && machine.leader?.step?.purpose == .readLeaderPosition
            } resume: { [self] position in
                drive { $0.leaderReported(position) }
            })
    }

    /// - Parameter isOwn: The position is the session's own. A client can set any position, so a timeout does not mark
    ///   the replica as lagging.
    func awaitPosition(
        _ position: GTIDPosition, isOwn: Bool, by step: BackendSetupStatement, at backend: BackendConnection
    ) {
        let address = backend.address
        if worker[address].applied.covers(position) { return drive { $0.answered(.value("0"), at: .replica) } }
        let waits = isOwn || worker[address].allowsWait(now: eventLoop.now)
        let step = waits ? step : .awaiting(position, isOwn: isOwn, timeout: .zero)
        backend.run(step.payload, shape: step.shape) { [self] answer in
            if answer == .value("0") {
                worker.counters.readWaitsCaughtUp += 1
                worker[address].reached(position)
            } else {
                worker.counters.readWaitsTimedOut += 1
                if !isOwn, answer == .value("-1") { worker[address].timedOut(now: eventLoop.now) }
            }
            drive { $0.answered(answer, at: .replica) }
        }
    }
}

/// Asks the leader for its position, once for all reads of an event loop that are waiting.
///
/// A read only gets the answer to a request that was sent after it began. Requests overlap, so that a read over a WAN
/// waits for one round trip, not two. Each runs on the connection of one waiting session.
final class LeaderGTIDQueryBatcher {
    struct Waiter {
        let connection: BackendConnection
        /// The connection has `wsrep_sync_wait`, so its position includes the writes on other Galera nodes.
        let isSynced: Bool
        /// Returns false once the session no longer waits for the position on this connection.
        let isWaiting: () -> Bool
        /// Called with the leader's GTID position, or with nil if the query failed.
        let resume: (GTIDPosition?) -> Void
    }

    private unowned let worker: ProxyEventLoopState
    private var queued: [Waiter] = []
    private var inFlight = 0
    private var timer: Scheduled<Void>?

    /// The minimum interval between overlapping position requests.
    private static let spacing = TimeAmount.milliseconds(2)

    init(worker: ProxyEventLoopState) { self.worker = worker }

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
        sender.connection.run(BackendSetupStatement.leaderPosition.payload, shape: .results) { [self] answer in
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

/// What one event loop has learned about a replica from its sessions' waits.
struct ReplicaApplyProgress {
    /// The replica certainly has these transactions.
    private(set) var applied = GTIDPosition()
    /// Set while the replica is lagging: when the next read may wait for it.
    private var nextWait: NIODeadline?

    private static let retryInterval = TimeAmount.seconds(1)

    /// A lagging replica would add the whole timeout to every read, so one read a second waits; the rest only check.
    mutating func allowsWait(now: NIODeadline) -> Bool {
        guard let nextWait else { return true }
        if now >= nextWait { self.nextWait = now + Self.retryInterval }
        return now >= nextWait
    }

    mutating func reached(_ position: GTIDPosition) {
        applied.advance(to: position)
        nextWait = nil
    }

    mutating func timedOut(now: NIODeadline) { nextWait = nextWait ?? now + Self.retryInterval }
}
