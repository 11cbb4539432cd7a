import APIModel
import ClusterCore
import Probes

extension Problem {
    /// The site works, but some writes do not cross the bridge. Load balancers must keep using it.
    var isAlarm: Bool {
        [
            .twoPrimaries, .splitCluster, .binlogOff, .nodeInconsistent, .replicationFilter, .standbyWrite,
            .unshippedWrites,
        ]
        .contains(code)
    }
    /// The problem may end soon, as with a long statement. Load balancers keep using the site meanwhile.
    var isBrief: Bool { [.applierSlow, .nodeStalled, .commitsStalled].contains(code) }
}

extension ProblemCode {
    /// A reload, a resynchronisation or a switchover would wait for these nodes without end, so status names them instead.
    var blocksOperations: Bool { [.noUsableNode, .nodeStalled, .commitsStalled, .applierStalled].contains(self) }
}

/// Finds why a site of a bridge is unhealthy: applications cannot write there, or their writes do not cross the bridge.
enum SiteProblem {
    /// - Returns: Nil while the site is healthy.
    static func find(_ view: HealthFacts) -> Problem? {
        let retry = "trying again"
        if view.isOrdinaryServer, view.noNodeReason != nil, !view.otherCluster.isEmpty {
            return Problem(
                .clusterUUIDChanged,
                reason: "this site's server has a new id, as after it was rebuilt, so nothing crosses the bridge",
                advice: newClusterAdvice(view))
        }
        if view.noNodeReason != nil, !view.otherCluster.isEmpty {
            return Problem(
                .clusterUUIDChanged,
                reason:
                    "the Galera cluster has a new UUID, as after a bootstrap without grastate.dat, so nothing crosses the bridge",
                advice: newClusterAdvice(view))
        }
        if view.noNodeReason != nil, !view.unprepared.isEmpty { return lostSettings(view) }
        if let noNodeReason = view.noNodeReason { return lostDatabases(noNodeReason, view) }
        // No repair or change of role can finish while a node is stalled.
        if let stall = view.clusterStall, !view.state.isRunning { return stall.problem(atPrimarySite: view.isSource) }
        switch view.state {
        case .sourcing(.running, _):
            if let rival = view.rival { return twoPrimaries(with: rival) }
            if let stall = view.clusterStall, stall.blocksWrites { return stall.problem(atPrimarySite: true) }
            if let stall = view.stall { return stalled(stall, view) }
            if !view.isWritable, view.isLeftReadOnly {
                return Problem(
                    .siteReadOnly, reason: "all Galera nodes of this site are read-only, and repairs are paused",
                    advice: "run `wolfscale resume` when applications may write again")
            }
            return view.isWritable
                ? alarm(view) ?? view.clusterStall?.problem(atPrimarySite: true)
                : Problem(
                    .siteReadOnly, reason: "all Galera nodes of this site are read-only", action: "making them writable"
                )
        case .following(.running):
            guard var problem = view.stall.map({ stalled($0, view) }) else {
                return alarm(view) ?? view.clusterStall?.problem(atPrimarySite: false)
            }
            if [.applierSlow, .applierStalled].contains(problem.code),
                let cause = view.clusterStall?.problem(atPrimarySite: false)
            {
                (problem.reason, problem.advice) = ("\(problem.reason): \(cause.reason)", cause.advice)
            }
            return problem
        case .sourcing where view.lacksBinlogs, .promoting(.connecting, _) where view.lacksBinlogs:
            return lostBinlogs(view)
        case .sourcing(.searching(let reason), _):
            return Problem(
                .captureInterrupted, reason: "what is written at this site does not reach \(view.other): \(reason)",
                action: retry)
        case .following(.searching(let reason)):
            return Problem(.replicationInterrupted, reason: "nothing arrives at this site: \(reason)", action: retry)
        case .following(.faulted(_, let reason)) where view.hasLostRows:
            return Problem(
                .applierStopped, reason: "replication stopped at \(reason)",
                advice:
                    "read in that node's error log why it rolled back, and raise the limit that it hit, such as wsrep_max_ws_rows. Then "
                    + RepairAdvice.resync.text(for: view.member))
        case .following(.faulted(_, let reason)):
            return Problem(
                .applierStopped, reason: "replication stopped at \(reason)",
                advice:
                    RepairAdvice.resync.text(for: view.member)
                    + ". To correct it by hand instead, `wolfscale bridge conflict` shows the transaction. Correct the row, the "
                    + "schema or the setting, then run `wolfscale bridge retry --accept-orphans` there, which repeats the "
                    + "transaction, but skips one that was applied only in part"
            )
        case .fenced:
            return Problem(
                .siteFenced,
                reason: "this site takes no writes, because its agent does not know which site is the primary",
                action: "waiting for the other agents",
                advice: "start the agent \(view.other), or restore the link to it")
        case .diverged(let reason) where view.hasCorrections:
            return Problem(
                .diverged, reason: reason,
                advice: "run `wolfscale bridge retry --accept-orphans` there, to keep your correction at that site")
        case .diverged(let reason):
            return Problem(
                .diverged, reason: reason,
                advice: RepairAdvice.reviewOrphans.text(for: view.member))
        // Without advice here, status names the other site's problem as the next step.
        case .needsCopy(let need) where view.isSource && view.isOtherDown:
            return Problem(
                .needsCopy, reason: need.description, action: "waiting for the site of \(view.other) to come back")
        case .needsCopy(let need) where view.isSource:
            return Problem(
                .needsCopy, reason: need.description,
                advice:
                    "check this site's stopped nodes first. If all nodes run, run `wolfscale switchover \(view.other)`"
            )
        case .needsCopy(let need):
            return Problem(
                .needsCopy, reason: need.description,
                advice: RepairAdvice.resync.text(for: view.member))
        case .sourcing(.connecting, _):
            return Problem(
                .captureInterrupted, reason: "what is written at this site does not reach \(view.other) yet",
                action: "connecting")
        case .drilling: return nil
        case .waiting, .following, .promoting, .draining, .stopped:
            guard let lease = view.awaitedLease else {
                return Problem(
                    .roleChanging,
                    reason: "this site is \(view.state.name)" + (view.lastFailure.map { ": \($0)" } ?? ""))
            }
            return Problem(
                .awaitingLease,
                reason: "this site takes no writes yet, because the site of \(lease.site) may still be writable",
                action: "waiting \(lease.seconds) s for its lease to expire")
        }
    }

    private static func newClusterAdvice(_ view: HealthFacts) -> String {
        RepairAdvice.resume.text(for: view.member) + "; it discards no writes"
    }

    private static func twoPrimaries(with rival: String) -> Problem {
        Problem(
            .twoPrimaries, reason: "this site and the site of \(rival) both claim to be the primary",
            advice: "stop the agent whose host was restored from a snapshot, move its node.data_dir aside, and let it "
                + "join again with `wolfscale join HOST:PORT`")
    }

    /// Finds a cause for which committed writes do not reach the other site although replication runs.
    private static func alarm(_ view: HealthFacts) -> Problem? {
        if !view.otherCluster.isEmpty {
            return Problem(
                .splitCluster,
                reason:
                    "\(view.otherCluster.joined(separator: ", ")) is writable in another Galera cluster, whose writes are not shipped",
                advice: "stop MariaDB there, save what was written, and let it rejoin this cluster")
        }
        if !view.quarantined.isEmpty {
            return Problem(
                .binlogOff, reason: quarantineReason(view), action: "keeping it read-only",
                advice:
                    "free or repair the disk of its binlogs (see its error log), and save those writes. Stop it, delete its grastate.dat and start it, "
                    + "for a full state transfer. Then run `wolfscale bridge retry` at that site")
        }
        if !view.inconsistent.isEmpty {
            return Problem(
                .nodeInconsistent,
                reason:
                    "\(view.inconsistent.joined(separator: ", ")) rejoined after a bootstrap with rows that may differ from "
                    + "those of the cluster, and would pass them on as an SST donor",
                action: "keeping it read-only",
                advice:
                    "stop MariaDB there, and copy the data directory, which may have commits that no other node has. Then "
                    + "delete its grastate.dat and start it, for an SST")
        }
        if let filter = view.filters.first {
            return Problem(
                .replicationFilter, reason: "on \(filter.node), \(filter.setting.effect)",
                advice:
                    "\(filter.setting.remedy). Then run `wolfscale verify`, and if the sites differ, `wolfscale repair`"
            )
        }
        if let gtid = view.strayWrite {
            return Problem(
                .standbyWrite,
                reason:
                    "transaction \(gtid) was written at this site, but only the other site takes writes, and lacks it",
                advice: RepairAdvice.exportWrite.text(for: view.member) + ". read_only does not stop administrators")
        }
        guard !view.unshipped.isEmpty else { return nil }
        return Problem(
            .unshippedWrites,
            reason:
                "the cluster has committed transactions in a GTID domain that the bridge does not ship, and \(view.other) lacks "
                + "them (through \(view.unshipped.map(\.description).joined(separator: ", "))). They come from "
                + "another replica channel; see SHOW ALL SLAVES STATUS on the nodes",
            advice:
                "stop that channel and run `wolfscale bridge reload` at the standby site. To keep the channel, let both sites replicate from its source"
        )
    }

    static func quarantineReason(_ view: HealthFacts) -> String {
        "the binary log of \(view.quarantined.joined(separator: ", ")) turned itself off, so its last writes may have "
            + "reached no other node"
    }

    private static func stalled(_ stall: ReplicationStall, _ view: HealthFacts) -> Problem {
        switch stall {
        case .capture:
            Problem(
                .captureInterrupted,
                reason:
                    "what is written at this site does not reach \(view.other): nothing comes from the binary log of the node",
                action: "reading it again soon")
        case .fullLog(let binlogsLastFor):
            Problem(
                .logFull,
                reason: "the log is full, so what is written at this site waits in the binary logs of its nodes"
                    + (binlogsLastFor.map {
                        ". They may expire in \($0.inWords), and the site of \(view.other) then needs a resynchronisation"
                    } ?? ""),
                action: "waiting until \(view.other) has caught up",
                advice:
                    "restore the link to \(view.other), or start its agent; wal.max_size_mb says how much the log may hold"
            )
        case .fetching(let reason):
            Problem(
                .replicationInterrupted,
                reason: "nothing arrives at this site, because its node cannot fetch the log from the agent: \(reason)",
                action: "trying again", advice: "check `relay.advertise_address`, and that the nodes reach that port")
        case .restarting(let reason):
            Problem(
                .replicationInterrupted, reason: "the replica channel has applied nothing since it stopped: \(reason)",
                action: "restarting it",
                advice: "read the node's error log")
        case .leftStopped(let until):
            Problem(
                .repairsPaused, reason: "nothing arrives at this site, because its replica channel is stopped",
                action: "waiting, because repairs are paused until \(until)", advice: "run `wolfscale resume`")
        case .stateTransfer(let donor):
            Problem(
                .applierSlow, reason: "this site applies nothing, because DDL would damage the node that is joining it",
                action: "waiting until \(donor) has finished its state transfer")
        case .applierPaused:
            Problem(
                .applierSlow, reason: "this site has applied nothing for several seconds, although the log has more",
                action: "waiting for the applier")
        case .applierStalled:
            Problem(
                .applierStalled, reason: "this site has applied nothing for over a minute, although the log has more",
                action: "waiting for the transaction in progress",
                advice: "look for a lock or a long statement by SHOW PROCESSLIST on the node")
        }
    }
}
