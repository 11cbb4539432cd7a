import APIModel
import ClusterCore
import Config
import Foundation
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import Verification

/// Reports why the database is unhealthy, what the agent is doing about it, and what an administrator can do.
extension MariaDBBackend {
    package var state: DatabaseServingState {
        let follows = role.state == .replica || role.state == .recovering
        if follows, driver.health.isBroken || driver.monitor?.applier.isStalled == true { return .stalled }
        if follows || database.serverRole == .primary, driver.health.deviation != nil { return .repairing }
        guard role.state.serving == .replica else { return role.state.serving }
        return stall != nil ? .stalled : earlyStart.isCatchingUp ? .recovering : .replica
    }

    package var lagSeconds: Double? {
        applyDelay.lagSeconds ?? (cluster.committed <= appliedLSN ? 0 : driver.monitor?.channel?.lagSeconds)
    }
    package var details: BackendSpecificStatus {
        var details = BackendSpecificStatus()
        details.isGuaranteeBroken = guaranteeBroken != nil
        details.lockedSeconds = driver.monitor?.lockedSeconds ?? 0
        details.refusesClients = driver.monitor?.observation?.refusesClients == true
        return details
    }

    package var orphans: OrphanExport? { driver.exporter.latest }
    package var comparison: (any DataVerificationBackend)? { verification }
    package var verifyHours: Int { configuration.database.verifyHours }

    package var status: NodeStatus.Database {
        .init(
            mode: configuration.database.managed ? "managed" : "attached", state: state.rawValue,
            endpoint: "\(configuration.database.host):\(configuration.database.port)",
            gtid: driver.monitor?.observation?.position.description, writable: isPrimary,
            durability: driver.durability.current.rawValue)
    }

    package var health: NodeRoleHealth {
        // Reaching `max_connections` is no failure, or a load balancer would remove the only writable host.
        if let problem = fault { return .failing(reason: problem.reason) }
        return !isPrimary && cluster.isLeader ? .failing(reason: "being promoted") : .ok
    }

    package var warnings: [Problem] {
        var warnings: [Problem] = []
        warnings.add(.guaranteeBroken, guaranteeBroken)
        if let problem = passwordMonitor.problem { warnings.append(problem) }
        if driver.health.repairableDamage == nil {
            warnings += driver.health.damages.all.map {
                Problem(
                    .databaseDamaged,
                    reason:
                        "\($0.object) is damaged, and no member that answers is known to have it intact: \($0.reason). Restore it from a backup, or drop it"
                )
            }
        }
        warnings += driver.health.keptDatabases.map {
            Problem(
                .formerDatabaseKept,
                reason:
                    "\($0) is this member's former database. It may hold writes of clients that bypassed the proxy while its binary log was "
                    + "off. Compare it with the cluster, then delete it; see /usr/share/doc/wolfscale/docs/cluster/runbook.md#the-binary-log-was-off"
            )
        }
        if let obstacle = driver.durability.obstacle {
            warnings.add(
                .logDurabilityUnavailable,
                "database.durability is \"log\", but the database syncs every commit: \(obstacle)")
        }
        if let tables = driver.monitor?.foreignTables, !tables.isEmpty {
            warnings.add(
                .nonInnoDBTables,
                "tables outside InnoDB are not held back until the quorum: "
                    + tables.prefix(10).map(\.description).joined(separator: ", ")
                    + ". After a crash, their rows may differ between hosts. To change that: ALTER TABLE … ENGINE = InnoDB"
            )
        }
        return warnings
    }

    /// A global read lock is reported only after this many seconds, because backups hold one briefly.
    private static let lockSecondsMax = 10

    package var problem: Problem? {
        if let fault { return fault }
        guard driver.monitor?.observation?.refusesClients == true else { return nil }
        return Problem(
            .tooManyConnections, reason: "the database has reached max_connections, so new clients get error 1040",
            advice: "make the applications' pools smaller, or raise max_connections in database.server_options")
    }

    private var fault: Problem? {
        if let problem = environment.logProblem(leads: cluster.isLeader) { return problem }
        if let stall, disk?.isEmptied == true {
            return Problem(.filesDeleted, reason: stall, advice: "run `wolfscale rebuild \(identity.nodeID)`")
        }
        if let stall { return Problem(stall: stall, leads: cluster.isLeader) }
        if let requested = rebuild.requested, state != .rebuilding {
            return rebuildable(.needsCopy, requested.reason ?? "an administrator asked for a new copy of the database")
        }
        if cluster.isLeftBehind, state != .rebuilding {
            return rebuildable(.needsCopy, "the log no longer reaches back to what this node has")
        }
        switch role.state {
        case .primary, .replica:
            guard driver.stoppedAt == nil else {
                return rebuildable(.applierStopped, "the database has stopped applying the log: \(driver.damage ?? "")")
            }
            if let damage = driver.health.repairableDamage {
                let reason = "\(damage.object) is damaged: \(damage.reason)"
                return isPrimary
                    ? Problem(.databaseDamaged, reason: reason, action: "handing leadership on, to get a copy")
                    : rebuildable(.databaseDamaged, reason)
            }
            guard let deviation = driver.health.deviation else {
                if let seconds = driver.monitor?.lockedSeconds, seconds >= Self.lockSecondsMax {
                    return Problem(
                        .writesLocked,
                        reason:
                            "writes wait for a lock on the whole server, from FLUSH TABLES WITH READ LOCK or a backup",
                        advice: "find that session by SHOW PROCESSLIST there, and KILL it")
                }
                if earlyStart.isCatchingUp {
                    return Problem(
                        .catchingUp, reason: "the database lacks what was written while this node was offline",
                        action: "fetching and applying it")
                }
                if driver.monitor?.applier.isBlockedForLong == true {
                    let limit = configuration.replication.maxApplyBlockSeconds
                    return Problem(
                        .applierBlocked,
                        reason: "a client's lock keeps the database from applying the log, so reads go to the leader",
                        action: limit > 0 && !cluster.isPaused ? "disconnecting that client after \(limit) s" : nil,
                        advice: "find the session by SHOW PROCESSLIST there, and end its transaction")
                }
                guard driver.monitor?.applier.isStalled == true else { return nil }
                return Problem(
                    .applierStalled,
                    reason: "the database has applied nothing for over a minute, although the log has more",
                    action: "waiting for the transaction in progress",
                    advice:
                        "look for a lock or a long statement by SHOW PROCESSLIST there; if nothing holds it up, run "
                        + "`wolfscale rebuild \(identity.nodeID)`")
            }
            return cluster.isPaused
                ? Problem(
                    .roleDeviation, reason: deviation,
                    action: "waiting, because repairs are paused until \(cluster.pause.until)",
                    advice: "run `wolfscale resume`")
                : Problem(.roleDeviation, reason: deviation, action: "repairing it")
        case .rebuilding(let reason):
            return Problem(
                .rebuilding, reason: "the database is being replaced by a copy, because \(reason)",
                action: rebuild.progress?.description)
        case .down(let reason):
            if driver.damage != nil { return rebuildable(.databaseDamaged, "the database does not start: \(reason)") }
            return Problem(
                .databaseDown, reason: "the database does not start: \(reason)",
                action: "starting it again every second",
                advice:
                    "read the error in \(configuration.node.dataDirectory)/mariadbd.err. If it names an option, change database.server_options; if the database's own files are the cause, "
                    + "run `wolfscale rebuild \(identity.nodeID)`")
        case .restarting(let reason):
            return Problem(
                .databaseRestarting, reason: "the database is being restarted: \(reason)",
                action: "shutting it down cleanly")
        case .fencing(let reason):
            return Problem(
                .databaseRestarting, reason: "the database was killed: \(reason)", action: "starting it again")
        case .diverged(let reason):
            if let failure = driver.exporter.failures?.reason {
                return Problem(
                    .orphanExportFailed,
                    reason: "the database has diverged, and its own transactions cannot be exported: \(failure)",
                    action: "trying again every few minutes",
                    advice:
                        "check the free space and the owner of node.data_dir; or save its binary logs, and run `wolfscale rebuild \(identity.nodeID)`"
                )
            }
            guard driver.hasExported else {
                return Problem(
                    .diverged, reason: "the database has diverged: \(reason)",
                    action: "exporting the transactions that only it has")
            }
            let place = driver.exporter.latest.map { "; they are saved in `\($0.directory)/orphans.sql`" } ?? ""
            return rebuildable(.diverged, "the database has diverged: \(reason)\(place)")
        case .needsProvision(let reason): return rebuildable(.needsCopy, reason)
        case .recovering:
            if let deviation = driver.health.deviation {
                return Problem(.roleDeviation, reason: deviation, action: "repairing it")
            }
            guard driver.stoppedAt == nil else {
                return rebuildable(.applierStopped, "the database has stopped applying the log: \(driver.damage ?? "")")
            }
            if let failure = driver.health.followFailure {
                return Problem(
                    .replicationInterrupted, reason: "the database cannot follow the log: \(failure)",
                    action: "trying again every second")
            }
            return Problem(
                .roleChanging,
                reason: cluster.leader == nil
                    ? "the database waits for a leader" : "the database is being compared with the log")
        case .starting:
            return Problem(
                .databaseStarting, reason: "the database is starting",
                advice: "follow it in \(configuration.node.dataDirectory)/mariadbd.err; after a crash, it can take long"
            )
        case .adopted, .promoting, .draining, .stopped:
            return Problem(.roleChanging, reason: "the database is \(role.state.name)")
        }
    }

    private func rebuildable(_ code: ProblemCode, _ reason: String) -> Problem {
        if let advice = rebuild.adviceOnDoubt {
            return Problem(
                code, reason: reason, action: "waiting, because no member has a database that is known to be complete",
                advice: advice)
        }
        let command = "run `wolfscale rebuild \(identity.nodeID)`"
        guard let obstacle = rebuild.obstacle else {
            return Problem(code, reason: reason, action: "replacing the database by a copy")
        }
        return Problem(
            code, reason: reason, action: "waiting to replace the database by a copy: \(obstacle)", advice: command)
    }
}
