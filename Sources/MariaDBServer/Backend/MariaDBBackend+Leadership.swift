import ClusterCore
import Logging
import Platform
import Probes
import Reconciler
import Replication
import WANLink

/// When a member gives up the leadership although its agent runs, because another member can do better.
extension MariaDBBackend {
    /// Why this member cannot complete commits; nil while it can. (I18)
    var stall: String? {
        let commits = "commits are stalled inside the database server; check the disks of its data and its logs"
        return environment.logDisk.fault ?? disk?.fault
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
    package var vetoesLeadership: Bool {
        cluster.isLeader ? stall != nil && !cluster.isPaused : environment.logDisk.isSuspect || disk?.isSuspect == true
    }

    private func updateMayLead() {
        if cluster.isLeader, cluster.mayLead, vetoesLeadership, let stall {
            logger.warning(
                "giving leadership up as soon as another member can take it", metadata: ["reason": "\(stall)"])
            history.record("resigned", stall)
        }
        driver.reconciler.reconcile()
    }

    /// Only a follower's database can be replaced by a copy. A switchover loses nothing, and is tried until it succeeds.
    private func handOverWhenDamaged() {
        guard isPrimary, let damage = driver.repairableDamage, !cluster.isPaused, .now >= nextHandoverForDamage,
            let next = leadership.successor
        else { return }
        nextHandoverForDamage = .now + .seconds(30)
        let reason = "\(damage.object) is damaged on this host, and not on \(leadership.nextLeaderID(next))"
        logger.warning("handing leadership on: \(reason)")
        history.record("resigned", reason)
        driver.handle(.stepDown(target: next))
    }

    /// Commits that wait here can't be drained. Their server is fenced, as in a failover.
    private func resignWhenDiskIsFull() {
        guard flow.mustResign(clock.now), !cluster.isPaused, cluster.isLeader,
            cluster.transferTarget == nil, let successor = leadership.successor,
            peers.linkState(of: successor)?.peerObstacle.isEmpty == true
        else { return }
        leadership.resign("its disk is full, and that of another member is not")
    }

    /// One that was far behind when it was elected needs a while before it can lead. Another may be ready at once, such as the former
    /// leader, whose server runs again.
    private func leaveSlowPromotion() {
        let committed = cluster.committed
        guard cluster.isLeader, state == .promoting, appliedLSN < committed else {
            return promotingSince = nil
        }
        let since = promotingSince ?? .now
        promotingSince = since
        guard ContinuousClock.now - since > .seconds(2), !cluster.isPaused, cluster.transferTarget == nil,
            let next = leadership.successor, let report = cluster.recentReport(of: next), report.applied >= committed
        else { return }
        let reason =
            "this host still has earlier writes to apply, and \(leadership.nextLeaderID(next)) can lead at once"
        logger.notice("handing leadership on: \(reason)")
        history.record("resigned", reason)
        driver.handle(.stepDown(target: next))
    }
}
