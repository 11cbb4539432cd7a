import APIModel
import ClusterCore
import Logging
import NIOCore
import NodeRuntime
import ReplicatedLog
import WANLink

/// What takes writes while this node leads.
@NodeLoop
protocol Leadable: LogApplier {
    var isPrimary: Bool { get }
    func leadershipChanged(to view: LeadershipView)
    /// Passes on what only the leader knows.
    func prepareHandover() async
    /// Stops the writes, and then hands leadership over.
    ///
    /// - Parameter abandoning: Of a bridge: what is not in the log yet is given up.
    func stepDown(to target: NodeNumber?, abandoning: Bool)
}

/// Who leads is decided in ``Raft``. Here the node's database hears of it, and leadership moves by plan.
@NodeLoop
final class Leadership: NodePart {
    let context: NodeContext
    /// Nil on a witness.
    weak var writer: (any Leadable)?
    let drain: ProxyDrain
    var counters = RaftCounters()
    /// Why an election that was due did not bring a leader.
    var lastElectionObstacle: String?
    /// As the database was told it last.
    private var view: LeadershipView?
    private var transferWaiters: [CheckedContinuation<TransferObstacle?, Never>] = []

    init(_ context: NodeContext) {
        self.context = context
        drain = ProxyDrain(context)
    }

    var isSwitchingOver: Bool { !transferWaiters.isEmpty || drain.announced != nil }

    func setMayLead(_ able: Bool) {
        consensus.handle(.mayLead(able))
        refresh()
    }

    func resign(_ reason: String) {
        logger.warning("giving leadership up", metadata: ["reason": "\(reason)"])
        context.record("resigned", reason)
        consensus.handle(.transferLeadership(to: successor))
    }

    func refresh() {
        let raft = consensus.raft
        let now: LeadershipView =
            if raft.role == .leader, let noOp = raft.termStart {
                .leader(term: raft.term, noOp: noOp, settled: mayServe)
            } else if raft.leader != nil {
                .follower(term: raft.term, settled: raft.isSettled)
            } else {
                .unknown(term: raft.term)
            }
        guard now != view else { return }
        view = now
        writer?.leadershipChanged(to: now)
    }

    /// Whether what this leader has is all there is, and it is not about to give leadership away.
    private var mayServe: Bool {
        let raft = consensus.raft
        return raft.noOpCommitted && !raft.isCaretaker && raft.transferTarget == nil && !context.isStopping
    }

    // MARK: Handing over

    /// The voter to hand leadership to: the most caught-up one whose database could serve. Nil leaves it to Raft.
    var successor: NodeNumber? {
        consensus.raft.peers
            .filter {
                $0.votes && $0.state == .replicate && $0.mayLead != false
                    && context.reports[$0.peer]?.content.database == .replica
            }
            .max { (applied(by: $0.peer), $0.match) < (applied(by: $1.peer), $1.match) }?.peer
    }

    private func applied(by peer: NodeNumber) -> LSN { context.reports[peer]?.content.applied ?? .zero }

    /// Why a switchover could not finish soon, asked before anything is touched. (I9)
    ///
    /// Nobody can write until the next leader has applied what this one wrote, and an ALTER TABLE takes as long there as it took here. So
    /// it gets some time to apply what is committed now.
    func switchoverObstacle(to target: NodeNumber?) async -> String? {
        let goal = consensus.raft.committed
        let deadline = ContinuousClock.now + .seconds(10)
        while true {
            if let reason = lastingObstacle(to: target) { return reason }
            guard let next = target ?? successor, let report = context.reports[next]?.content,
                report.applied < goal, report.waitsForLock != true
            else { return nil }
            guard ContinuousClock.now < deadline else {
                let id = nextLeaderID(next)
                return
                    "nobody could write for a while: \(id) still has earlier writes to apply, perhaps a long ALTER TABLE. Try again when "
                    + "`wolfscale members` shows almost the same number for it under MATCH and APPLIED"
            }
            do { try await Task.sleep(for: .milliseconds(50)) } catch { return "the request was given up" }
        }
    }

    /// Who would lead after a switchover; empty when Raft decides.
    func nextLeaderID(_ target: NodeNumber?) -> String {
        (target ?? successor).flatMap { consensus.raft.membership[$0]?.id } ?? ""
    }

    private func lastingObstacle(to target: NodeNumber?) -> String? {
        let raft = consensus.raft
        guard let target else {
            return successor == nil ? "no other voter is caught up and has a database that could lead" : nil
        }
        guard target != identity.number else { return "\(identity.nodeID) leads already" }
        guard let member = raft.membership[target], member.role.mayLead else {
            if let member = raft.membership[target], raft.membership.standsBy(member.site) {
                return
                    "\(member.id) has no vote, because another site is primary. To move the leader and all votes: wolfscale switchover --site "
                    + member.site
            }
            return "that member has no vote or no database, so it can't lead"
        }
        guard let progress = raft.progress(of: target), let report = context.recentReport(of: target) else {
            return "\(member.id) has not been heard of lately"
        }
        guard report.database == .replica else {
            return "the database of \(member.id) is \(report.database), not a running replica"
        }
        let behind = raft.last - min(progress.match, report.applied)
        return behind > 100_000 ? "\(member.id) is \(behind) entries behind; wait until it has caught up" : nil
    }

    /// Hands leadership over by plan: the proxies and the database are drained first, so nothing is lost. (I9)
    ///
    /// - Parameter abandoning: Of a bridge: what is not in the log yet is given up.
    /// - Returns: nil when another node leads, else why it stayed.
    func switchover(to target: NodeNumber?, abandoning: Bool = false) async -> TransferObstacle? {
        guard consensus.raft.role == .leader else { return nil }
        guard let writer else { return .notLeader }
        if writer.isPrimary, !abandoning { await drain.begin() }
        defer { drain.end() }
        guard consensus.raft.role == .leader else { return nil }
        let deadline = NodeLoop.eventLoop.scheduleTask(in: .seconds(30)) { [weak self] in
            NodeLoop.assumeIsolated { self?.transferEnded(.timedOut) }
        }
        defer { deadline.cancel() }
        return await withCheckedContinuation { continuation in
            transferWaiters.append(continuation)
            writer.stepDown(to: target, abandoning: abandoning)
        }
    }

    /// The same by request: returns when the next leader takes writes.
    func move(to target: NodeNumber?, abandoning: Bool = false) async throws(AdministrationError) -> SwitchoverResult {
        await writer?.prepareHandover()
        let begun = ContinuousClock.now
        if let obstacle = await switchover(to: target, abandoning: abandoning) {
            throw .refused(reason: "leadership stays here: \(obstacle.text)")
        }
        guard let leader = await nextLeader(within: .seconds(15)) else {
            throw .timedOut(reason: "the leader stepped down, and there is no new one yet; see `wolfscale status`.")
        }
        if let target, leader.number == identity.number {
            throw .refused(
                reason: "leadership has come back here, because \(nextLeaderID(target)) did not take or keep it. "
                    + "`wolfscale status` there says why")
        }
        // Without its databases, an abandoned site took no writes before.
        let pause = abandoning ? nil : UInt64((ContinuousClock.now - begun) / .milliseconds(1))
        return SwitchoverResult(leaderID: leader.id, term: consensus.raft.term, pauseMS: pause)
    }

    func transferEnded(_ obstacle: TransferObstacle?) {
        let waiters = transferWaiters
        transferWaiters = []
        for waiter in waiters { waiter.resume(returning: obstacle) }
    }

    /// Who leads after this node, once it is known and its database serves.
    func nextLeader(within limit: Duration) async -> Member? {
        let deadline = ContinuousClock.now + limit
        while ContinuousClock.now < deadline {
            if let number = consensus.raft.leader, let member = consensus.raft.membership[number] {
                if number == identity.number {
                    if writer?.isPrimary == true { return member }
                } else if context.reports[number]?.content.database == .primary {
                    return member
                }
            }
            do { try await Task.sleep(for: .milliseconds(10)) } catch { return nil }
        }
        return nil
    }
}

/// What Raft has said since the agent started.
struct RaftCounters: Sendable {
    private(set) var elections: UInt64 = 0
    private(set) var preVotes: UInt64 = 0
    private(set) var leaderChanges: UInt64 = 0
    private(set) var leaderships: UInt64 = 0

    mutating func count(_ notice: RaftNotice) {
        switch notice {
        case .electionStarted(_, let isPreVote): if isPreVote { preVotes += 1 } else { elections += 1 }
        case .leaderChanged(let leader, _): if leader != nil { leaderChanges += 1 }
        case .roleChanged(_, let to, _, _): if to == .leader { leaderships += 1 }
        case .electionNotStarted, .electionStalled, .transferStarted, .transferAborted, .termEstablished,
            .membershipChanged, .membershipCommitted, .membershipRolledBack, .needsProvision, .provisioned, .diverged,
            .confirmedEntriesMissing, .malformed:
            break
        }
    }
}
