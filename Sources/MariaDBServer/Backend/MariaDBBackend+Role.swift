import ClusterCore
import Config
import Jobs
import Logging
import Platform
import Probes
import Reconciler
import Replication
import WANLink

/// Performs the actions that the ``DatabaseRoleMachine`` state machine orders, and reports its notices.
extension MariaDBBackend: RoleActionExecutor {
    package typealias Machine = DatabaseRoleMachine

    package var isPrimary: Bool { driver.isPrimary }
    package func leadershipChanged(to view: LocalLeadershipState) { database.reconciler.leadershipChanged(to: view) }
    package func prepareHandover() async { await verification.accounts.settle() }
    package func stepDown(to target: NodeNumber?, abandoning: Bool) { handle(.stepDown(target: target)) }
    package func handOver(to target: NodeNumber?) { leadership.transfer(to: target) }

    package func willApply(_ effects: DatabaseEffects) {
        switch effects.order?.action {
        case nil: if role.finishedOrderID != nil, role.state == .replica { database.reconciler.cancelAction() }
        case .kill, .shutDown, .rebuild, .unfollow, .holdCommits, .closeWrites:
            copies.cancel("the donor's database is changing its role")
        case .start, .inspect, .exportOrphans, .follow, .awaitApplied, .attachCapture, .openWrites, .settle,
            .releaseCommits, .pause:
            break
        }
    }

    package func perform(_ action: DatabaseAction) async throws -> RoleActionResult {
        if action.needsFullDurability { try await driver.durability.requireFull() }
        switch action {
        case .start: return .started(try await driver.start())
        case .kill:
            try await driver.kill()
            return .killed
        case .shutDown: try await driver.shutDown()
        case .inspect:
            let inspection = try await driver.inspector.inspect()
            if case .orphans(let gtids) = inspection { driver.exporter.found = gtids }
            return .inspected(inspection)
        case .exportOrphans: try await driver.exporter.exportAfterBackoff()
        case .follow: try await transitions.follow()
        case .awaitApplied(let lsn):
            try await transitions.awaitApplied(through: lsn)
            try await leadership.fencing.fenceFormerPrimary()
        case .unfollow(let lsn): try await transitions.unfollow(through: lsn)
        case .holdCommits: try await transitions.holdCommits()
        case .attachCapture: try await transitions.attachCapture()
        case .openWrites: try await transitions.openWrites()
        case .closeWrites: try await transitions.closeWrites()
        case .settle: try await transitions.settle()
        case .releaseCommits: try await transitions.releaseCommits()
        case .rebuild:
            driver.inspector.comparedThrough = nil
            try await rebuild.replaceDatabase(stop: driver.shutDown)
            // Until the rebuild is done, the replica checkpoint is the only evidence of skipped transactions.
            driver.inspector.skips.replicaCheckpoint = nil
            try await driver.health.forgetOldFiles()
        case .pause: try await clock.sleep(for: timeouts.retry)
        }
        return .done
    }

    package func failed(_ action: DatabaseAction, _ error: any Error) -> RoleActionResult {
        let reason = error.readableDescription
        logger.warning(
            "database: \(action) failed: \(reason)",
            metadata: [
                "advice": "the agent retries, or lets another member lead; if this repeats, run `wolfscale status`"
            ])
        if action == .follow { driver.health.followFailure = reason }
        return .failed(reason: reason)
    }

    package func report(_ note: DatabaseNotice) {
        let metadata: Logger.Metadata? = note.advice.map { ["advice": "\($0)"] }
        switch note.kind {
        case .guaranteeBroken, .diverged, .needsProvision: logger.critical("\(note.text)", metadata: metadata)
        case .lost, .fenced, .promotionFailed, .drainFailed, .rebuildFailed:
            logger.warning("\(note.text)", metadata: metadata)
        case .started, .adopted, .following, .promoted, .drained, .repairing, .rebuilding, .rebuilt, .restarting:
            logger.notice("\(note.text)")
        }
        history.record("database.\(note.kind.rawValue)", note.text)
        switch note.kind {
        case .promoted:
            timeline.recordPromotion()
            peers.sendReport()
            completePromotion()
        case .drainFailed: leadership.transferEnded(.notDrained(reason: note.reason))
        case .rebuilt: rebuild.succeeded()
        case .rebuildFailed: rebuild.failed()
        case .following: rebuild.circuitBreaker.follows()
        case .guaranteeBroken:
            guaranteeBroken = note.reason
            // Only a synced binlog could be exported, if the log never gets that commit.
            _ = driver.durability.admits(through: cluster.last)
        case .started, .adopted, .lost, .fenced, .promotionFailed, .drained, .diverged, .needsProvision, .repairing,
            .rebuilding, .restarting:
            break
        }
        cluster.routingChanged()
    }

    /// Enables the scheduled events on a new primary, and creates the application's account and schema if they are
    /// missing. Both need a writable database, and are replicated.
    private func completePromotion() {
        guard let control else { return }
        let database = configuration.database
        promotionJob.start { [self] in
            do {
                if let disabled = records.disabledEvents {
                    try await control.enableEvents(except: Set(disabled.map(\.exact)))
                }
            } catch {
                logger.warning(
                    """
                    cannot enable the events of the cluster here, so scheduled events may not run on this new leader. \
                    Check SHOW EVENTS, and enable them with ALTER EVENT
                    """, metadata: ["error": "\(error)"])
            }
            do {
                guard let password = try configuration.databasePassword() else { return }
                let isNew: Bool = try await control.ensureApplication(
                    user: database.user, password: password, database: database.database)
                if isNew { await verification.accounts.takeNewBaseline() }
            } catch {
                logger.warning(
                    """
                    cannot create the application's account. Fix the logged error, or create database.user and \
                    database.database by hand on this leader
                    """, metadata: ["error": "\(error)"])
            }
        }
    }
}

/// Decides when a running leader hands over to a member that is in better condition.
extension MariaDBBackend {
    /// Why this member cannot complete commits; nil while it can. (I18)
    var stall: String? {
        let commits = "commits are stalled inside the database server; check the disks of its data and its logs"
        return environment.logDisk.fault ?? disk?.fault
            ?? (driver.monitor?.commits.isStalled == true ? commits : nil)
    }

    func checkLeadership() {
        disk?.check(work: driver.monitor?.observation?.position, isInUse: database.serverRole != nil)
        database.reconciler.reconcile()
        resignWhenDiskIsFull()
        handOverWhenPromotionIsSlow()
        handOverWhenDamaged()
    }

    /// Whether a stall or a suspect disk makes this node ineligible. An ineligible leader hands over as soon as another
    /// member is eligible, and its server is then fenced. If none is, as when all disks hang, its database keeps
    /// running.
    package var vetoesLeadership: Bool {
        if applyDelay.isInForce { return true }
        return cluster.isLeader
            ? stall != nil && !cluster.isPaused : environment.logDisk.isSuspect || disk?.isSuspect == true
    }

    package func willBecomeIneligible() {
        guard cluster.isLeader, vetoesLeadership, let stall else { return }
        logger.warning(
            """
            giving leadership up as soon as another member can take it, because commits are stalled here. Check this \
            host's disks and its kernel log (dmesg)
            """, metadata: ["reason": "\(stall)"])
        history.record("resigned", stall)
    }

    /// Switches over from a damaged primary, because only a follower can be rebuilt. A switchover loses nothing, and is
    /// retried until it succeeds.
    private func handOverWhenDamaged() {
        guard isPrimary, let damage = driver.health.repairableDamage, !cluster.isPaused,
            clock.now >= nextHandoverForDamage,
            let next = leadership.successor
        else { return }
        nextHandoverForDamage = clock.now + timeouts.damageHandover
        let reason = "\(damage.object) is damaged on this host, and not on \(leadership.nextLeaderID(next))"
        logger.warning(
            """
            handing leadership on: \(reason). This host then needs a copy; follow that with `wolfscale status`, and \
            check its disk
            """)
        history.record("resigned", reason)
        handle(.stepDown(target: next))
    }

    /// Waiting commits cannot be drained on a full disk, so the server is fenced as in a failover.
    private func resignWhenDiskIsFull() {
        guard flow.mustResign(clock.now), !cluster.isPaused, cluster.isLeader,
            cluster.transferTarget == nil, let successor = leadership.successor,
            peers.linkState(of: successor)?.peerObstacle.isEmpty == true
        else { return }
        leadership.resign("its disk is full, and that of another member is not")
    }

    /// Hands over if this new leader is still applying a backlog while another member, such as the restarted former
    /// leader, is up to date.
    private func handOverWhenPromotionIsSlow() {
        let committed = cluster.committed
        guard cluster.isLeader, state == .promoting, appliedLSN < committed else {
            return promotingSince = nil
        }
        let since = promotingSince ?? clock.now
        promotingSince = since
        guard clock.now - since > timeouts.slowPromotion, !cluster.isPaused, cluster.transferTarget == nil,
            let next = leadership.successor, let report = cluster.recentReport(of: next), report.applied >= committed
        else { return }
        let reason =
            "this host still has earlier writes to apply, and \(leadership.nextLeaderID(next)) can lead at once"
        logger.notice("handing leadership on: \(reason)")
        history.record("resigned", reason)
        handle(.stepDown(target: next))
    }
}

extension DatabaseNotice {
    /// The notice as a log line. docs/reference/messages.md explains these lines.
    package var text: String {
        let event =
            switch kind {
            case .started: "started the database"
            case .adopted: "found the database running"
            case .lost: "the database does not work"
            case .fenced: "killing the database"
            case .following: "the database follows the log"
            case .promoted: "the database takes writes"
            case .promotionFailed: "cannot make the database writable"
            case .drained: "the database takes no more writes"
            case .drainFailed: "cannot hand over to another member"
            case .diverged: "the database has diverged"
            case .needsProvision: "the database needs a copy"
            case .guaranteeBroken: "a guarantee was broken"
            case .repairing: "repairing the database"
            case .rebuilding: "replacing the database by a copy"
            case .rebuilt: "replaced the database"
            case .rebuildFailed: "cannot replace the database by a copy"
            case .restarting: "restarting the database"
            }
        return "\(event): \(reason)"
    }

    /// What the operator should do. It is logged apart from ``text``, whose reason may end with a remedy of its own.
    var advice: String? {
        switch kind {
        case .lost: "the agent restarts the server; if this repeats, read MariaDB's error log (mariadbd.err)"
        case .fenced:
            "no action is needed: the agent starts the server again. A clean stop could confirm waiting commits"
        case .promotionFailed: "the agent retries, or lets another member lead; check with `wolfscale status`"
        case .drainFailed:
            "this member still leads; look for a long transaction with SHOW PROCESSLIST, and repeat `wolfscale switchover`"
        case .diverged: "review the transactions that only this database has with `wolfscale orphans show`"
        case .needsProvision: "`wolfscale status` shows whether the copy starts automatically, or how to start it"
        case .guaranteeBroken: "see /usr/share/doc/wolfscale/docs/cluster/runbook.md#commits-without-a-quorum"
        case .rebuildFailed: "`wolfscale status` shows whether the agent retries"
        case .started, .adopted, .following, .promoted, .drained, .repairing, .rebuilding, .rebuilt, .restarting: nil
        }
    }
}
