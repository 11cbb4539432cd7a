import APIModel
import ClusterCore
import Logging
import Platform
import ReplicatedLog
import Replication

/// What the ``LeadershipCoordinator`` needs from the database.
@NodeLoop
package protocol LeadershipBackend: ServingStateSource {
    func start()
    func leadershipChanged(to view: LocalLeadershipState)
    /// Replicates state that only the leader has, before a planned switchover.
    func prepareHandover() async
    /// Stops writes, and then transfers leadership.
    ///
    /// - Parameter abandoning: Does not wait for writes that are missing from the log.
    func stepDown(to target: NodeNumber?, abandoning: Bool)
}

/// Passes changes of leadership from Raft to the backend, and runs planned switchovers.
@NodeLoop
package final class LeadershipCoordinator: NodeComponent, LeaderCandidacy {
    package let environment: NodeEnvironment
    package let consensus: Consensus
    package let drain: ProxyDrain
    package let fencing: FencingHook
    private let timeouts: Timeouts
    private(set) weak var backend: (any LeadershipBackend)?
    /// The view that the backend received last.
    private var view: LocalLeadershipState?
    private var transferWaiters: [CheckedContinuation<LeaderTransferObstacle?, Never>] = []

    package struct Timeouts: Sendable {
        /// How long the successor may take to apply its backlog before writes are stopped.
        package var catchUp = Duration.seconds(10)
        /// How long draining the database and transferring leadership may take.
        package var transfer = Duration.seconds(30)
        /// How long the successor may take to become writable.
        package var promotion = Duration.seconds(15)

        package init() {}
    }

    package init(_ consensus: Consensus, timeouts: Timeouts = Timeouts()) {
        environment = consensus.environment
        self.consensus = consensus
        self.timeouts = timeouts
        drain = ProxyDrain(environment)
        fencing = FencingHook(environment)
    }

    /// Starts `backend`. The node is ineligible to lead until the backend reports otherwise.
    package func start(_ backend: any LeadershipBackend) {
        precondition(self.backend == nil, "two backends would act on one node's leadership")
        self.backend = backend
        cluster.subscribe { [weak self] in self?.handle($0) }
        refresh()
        consensus.setMayLead(false)
        backend.start()
    }

    private func handle(_ event: ClusterEvent) {
        switch event {
        case .committed: refresh()
        case .raft(let notice):
            if case .roleChanged(.leader, _, _, _) = notice { transferEnded(nil) }
            if case .transferAborted(_, let obstacle) = notice { transferEnded(obstacle) }
            refresh()
            cluster.routingChanged()
        case .report(let peer): fencing.received(reportFrom: peer)
        case .tick, .pauseChanged, .routingChanged: break
        }
    }

    package func refresh() {
        let current = cluster.leadership
        guard current != view else { return }
        view = current
        backend?.leadershipChanged(to: current)
    }

    package var mayLead: Bool {
        get { cluster.mayLead }
        set {
            consensus.setMayLead(newValue)
            refresh()
        }
    }

    package func resign(_ reason: String) {
        logger.warning(
            """
            giving leadership up, because this member's database cannot serve writes. Check with `wolfscale status` \
            that another member has taken over, and what this database needs
            """, metadata: ["reason": "\(reason)"])
        history.record("resigned", reason)
        transfer(to: nil)
    }

    /// Transfers leadership without draining, to `target` or else to the best successor.
    package func transfer(to target: NodeNumber?) { consensus.transferLeadership(to: target ?? successor) }

    // MARK: Switchover

    package var isSwitchingOver: Bool { !transferWaiters.isEmpty || drain.announced != nil }
    package var successor: NodeNumber? { cluster.succession.voter }

    /// The id of the member that would lead after a switchover; empty if there is no candidate.
    package func nextLeaderID(_ target: NodeNumber?) -> String {
        (target ?? successor).flatMap { cluster.membership[$0]?.id } ?? ""
    }

    /// Why a switchover could not finish quickly. Nothing is changed. (I9)
    ///
    /// Writes pause until the successor has applied the log, and an `ALTER TABLE` takes as long there as it did here.
    /// So this first waits for the successor to apply what is already committed.
    package func switchoverObstacle(to target: NodeNumber?) async -> String? {
        let goal = cluster.committed
        let isDecided = try? await clock.wait(upTo: timeouts.catchUp, pollingEvery: .milliseconds(50)) {
            guard cluster.succession.obstacle(to: target) == nil,
                let report = (target ?? successor).flatMap({ cluster.reports[$0]?.content })
            else { return true }
            return report.applied >= goal || report.waitsForLock == true
        }
        guard let isDecided else { return "the request was cancelled" }
        if isDecided { return cluster.succession.obstacle(to: target) }
        return "nobody could write for a while: \(nextLeaderID(target)) still has earlier writes to apply, perhaps a "
            + "long ALTER TABLE. Try again when `wolfscale members` shows almost the same number for it under MATCH "
            + "and APPLIED"
    }

    /// Drains the proxies and the database, and then transfers leadership, so that nothing is lost. (I9)
    ///
    /// - Returns: Why this node still leads; nil if it does not.
    package func switchover(to target: NodeNumber?, abandoning: Bool = false) async -> LeaderTransferObstacle? {
        guard cluster.isLeader else { return nil }
        guard let backend, backend.state != .absent else { return .notLeader }
        if backend.isPrimary, !abandoning { await drain.begin() }
        defer { drain.end() }
        guard cluster.isLeader else { return nil }
        let timeout = clock.schedule(at: clock.now + timeouts.transfer) { self.transferEnded(.timedOut) }
        defer { timeout.cancel() }
        return await withCheckedContinuation { continuation in
            transferWaiters.append(continuation)
            backend.stepDown(to: target, abandoning: abandoning)
        }
    }

    /// Runs a switchover for an administrator. Returns when the new leader takes writes.
    package func move(
        to target: NodeNumber?, abandoning: Bool = false
    ) async throws(AdministrationError) -> SwitchoverResult {
        await backend?.prepareHandover()
        let begun = clock.now
        if let obstacle = await switchover(to: target, abandoning: abandoning) {
            let (outcome, check): (String, String) =
                cluster.membership.isBridge
                ? ("the primary site stays as it is", "the sites with `wolfscale status`")
                : ("leadership stays here", "the members with `wolfscale members`")
            throw .refused(reason: "\(outcome): \(obstacle.text)".addingRemedy("Check \(check), and try again"))
        }
        guard let leader = await writableLeader(within: timeouts.promotion) else {
            throw .timedOut(reason: "the leader stepped down, and there is no new one yet; see `wolfscale status`.")
        }
        if let target, leader.number == identity.number {
            throw .refused(
                reason: "leadership has come back here, because \(nextLeaderID(target)) did not take or keep it. "
                    + "`wolfscale status` there says why")
        }
        // An abandoned site took no writes before the switchover, so there is no pause to measure.
        let pause = abandoning ? nil : UInt64((clock.now - begun) / .milliseconds(1))
        return SwitchoverResult(leaderID: leader.id, term: cluster.term, pauseMS: pause)
    }

    package func transferEnded(_ obstacle: LeaderTransferObstacle?) {
        for waiter in exchange(&transferWaiters, with: []) { waiter.resume(returning: obstacle) }
    }

    /// Waits for a leader whose database takes writes.
    func writableLeader(within limit: Duration) async -> Member? {
        _ = try? await clock.wait(upTo: limit, pollingEvery: .milliseconds(10)) { writableLeader != nil }
        return writableLeader
    }

    private var writableLeader: Member? {
        guard let number = cluster.leader else { return nil }
        let isWritable =
            number == identity.number
            ? backend?.isPrimary == true : cluster.reports[number]?.content.database == .primary
        return isWritable ? cluster.membership[number] : nil
    }
}
