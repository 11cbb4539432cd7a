import ClusterCore
import NIOCore

/// Shares GTID positions with the proxy's other sessions, for causal reads.
extension ProxySession {
    /// Must be called before the client can see the packet that confirms a commit.
    func publishCommit(at backend: BackendConnection) {
        guard let commit = machine.unpublishedCommit.take(), commit.gtid.map(view.isReplicated) ?? true else { return }
        worker.shared.writes.update { $0.confirm(commit.gtid, epoch: backend.epoch) }
    }

    /// Notifies other sessions that the leader is unreachable. The cluster view does not show this: a standby site
    /// keeps its leader while the link is down.
    func publishLeaderTimeout() {
        guard machine.current?.isSent == false else { return }
        worker.shared.writes.update { $0.leaderTimedOut(since: machine.confirmed) }
    }

    func publishLeaderLogin(at backend: BackendConnection) {
        guard worker.shared.writes.current.isLeaderLost else { return }
        worker.shared.writes.update { $0.leaderAppeared(epoch: backend.epoch) }
    }

    func requestPosition(of backend: BackendConnection) {
        worker.positionRequests.add(
            LeaderPositionRequests.Waiter(connection: backend, isSynced: machine.syncsAtLeader) { [self] in
                leader === backend && machine.leader?.step?.purpose == .readLeaderPosition
            } resume: { [self] position in
                tell { $0.leaderReported(position) }
            })
    }

    /// - Parameter isOwn: The position is the session's own. A client can set any position, so a timeout does not mark
    ///   the replica as lagging.
    func awaitPosition(_ position: GTIDPosition, isOwn: Bool, by step: SessionStep, at backend: BackendConnection) {
        let address = backend.address
        if worker[address].applied.covers(position) { return tell { $0.answered(.value("0"), at: .replica) } }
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
            tell { $0.answered(answer, at: .replica) }
        }
    }
}
