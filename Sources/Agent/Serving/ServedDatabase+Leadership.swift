import ClusterCore
import Keeper
import Logging
import NodeRuntime
import Probes
import WANLink

/// When a member gives up the leadership although its agent runs, because another member can do better.
extension ServedDatabase {
    /// Why this member cannot complete commits; nil while it can. (I18)
    var stall: String? {
        let commits = "commits are stalled inside the database server; check the disks of its data and its logs"
        return context.logDisk.fault ?? disk?.fault
            ?? (driver.monitor?.commitsAreStalled == true ? commits : nil)
    }

    func checkLeadership() {
        disk?.check(work: driver.monitor?.observation?.position)
        updateMayLead()
        resignWhenDiskIsFull()
        leaveSlowPromotion()
        handOverWhenDamaged()
    }

    /// A leader that may not lead hands over as soon as another member may, and its server is then fenced. If none may, as
    /// when all disks hang, it keeps its database running.
    func updateMayLead() {
        let leads = consensus.raft.role == .leader
        let isImpaired =
            leads ? stall != nil && !context.pause.isOn : context.logDisk.isSuspect || disk?.isSuspect == true
        let mayLead = databaseCanLead && !isImpaired
        guard mayLead != consensus.raft.mayLead else { return }
        if leads, isImpaired, let stall {
            logger.warning(
                "giving leadership up as soon as another member can take it", metadata: ["reason": "\(stall)"])
            context.record("resigned", stall)
        }
        leadership.setMayLead(mayLead)
    }

    /// Only a follower's database can be replaced by a copy. A switchover loses nothing, and is tried until it succeeds.
    private func handOverWhenDamaged() {
        guard isPrimary, let damage = driver.repairableDamage, !context.pause.isOn, .now >= nextHandoverForDamage,
            let next = leadership.successor
        else { return }
        nextHandoverForDamage = .now + .seconds(30)
        let reason = "\(damage.object) is damaged on this host, and not on \(leadership.nextLeaderID(next))"
        logger.warning("handing leadership on: \(reason)")
        context.record("resigned", reason)
        driver.handle(.stepDown(target: next))
    }

    /// Commits that wait here can't be drained. Their server is fenced, as in a failover.
    private func resignWhenDiskIsFull() {
        guard flow.mustResign(Consensus.now), !context.pause.isOn, consensus.raft.role == .leader,
            consensus.raft.transferTarget == nil, let successor = leadership.successor,
            context.network.linkState(of: successor)?.peerObstacle.isEmpty == true
        else { return }
        leadership.resign("its disk is full, and that of another member is not")
    }

    /// One that was far behind when it was elected needs a while before it can lead. Another may be ready at once, such as the former
    /// leader, whose server runs again.
    private func leaveSlowPromotion() {
        let committed = consensus.raft.committed
        guard consensus.raft.role == .leader, state == .promoting, appliedLSN < committed else {
            return promotingSince = nil
        }
        let since = promotingSince ?? .now
        promotingSince = since
        guard ContinuousClock.now - since > .seconds(2), !context.pause.isOn, consensus.raft.transferTarget == nil,
            let next = leadership.successor, let report = context.recentReport(of: next), report.applied >= committed
        else { return }
        let reason =
            "this host still has earlier writes to apply, and \(leadership.nextLeaderID(next)) can lead at once"
        logger.notice("handing leadership on: \(reason)")
        context.record("resigned", reason)
        driver.handle(.stepDown(target: next))
    }
}
