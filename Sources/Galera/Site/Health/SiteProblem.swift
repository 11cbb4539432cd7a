import APIModel
import ClusterCore
import Foundation
import Probes

extension Problem {
    /// The site works, but some writes do not cross the bridge. Load balancers must keep using it.
    var isAlarm: Bool {
        [.splitCluster, .binlogOff, .nodeInconsistent, .replicationFilter, .standbyWrite, .unshippedWrites]
            .contains(code)
    }
    /// The problem may end soon, as with a long statement. Load balancers keep using the site meanwhile.
    var isBrief: Bool { [.applierSlow, .nodeStalled, .commitsStalled].contains(code) }
    /// A reload or a resynchronisation would wait for these nodes without end, so status names them instead.
    var blocksReload: Bool { [.noUsableNode, .nodeStalled, .commitsStalled, .applierStalled].contains(code) }
}

extension GaleraNodeAssessment {
    /// Whether the node runs, but refuses the agent's account.
    var refusesLogin: Bool {
        verdict == .unreachable && ["Access denied", "is not allowed to connect"].contains(where: reason.contains)
    }
}

/// Finds why a site of a bridge is unhealthy: applications cannot write there, or their writes do not cross the bridge.
enum SiteProblem {
    /// The facts about a site from which its problem is diagnosed.
    struct HealthFacts {
        var state: BridgeRoleState
        /// Whether this is the primary site.
        var isSource: Bool
        /// Why no Galera node can be used; nil when one can.
        var noNodeReason: String?
        var hasNonPrimaryNode = false
        /// Whether some node runs in the cluster's primary component, so that a bootstrap would split the cluster.
        var hasPrimaryComponent: Bool = false
        var isLoginRefused: Bool = false
        /// Nodes that run without the settings of `wolfscale bridge prepare`.
        var unprepared: [String] = []
        var bootstrapCandidate: BootstrapCandidate?
        /// Whether some node takes writes.
        var isWritable = true
        var mayTakeUnseenWrites: Bool = false
        /// The stage of replication that makes no progress although it has work.
        var stall: ReplicationStall?
        var clusterStall: GaleraStall?
        /// Running nodes that an administrator has taken out of service.
        var outOfService: [String] = []
        /// Whether an administrator has made a node read-only during a pause.
        var isLeftReadOnly: Bool = false
        /// The `node.id` of the other site's agent.
        var other: String
        /// Whether the other site's agent answers, and its site has the data.
        var canOtherTakeOver: Bool = true
        /// Whether the bridge has a witness, which makes failover automatic.
        var hasWitness = false
        var awaitedLease: (site: String, seconds: Int)?
        /// Why the state machine's last action failed.
        var lastFailure: String?
        /// Nodes that form a cluster with another UUID.
        var otherCluster: [String] = []
        /// Nodes whose binary log turned itself off.
        var quarantined: [String] = []
        /// Running nodes that Galera has admitted although their rows may differ.
        var inconsistent: [String] = []
        var filters: [(node: String, setting: ReplicationFilter)] = []
        /// The last transaction of each GTID domain that the other site does not get.
        var unshipped: [GTID] = []
        /// The last transaction that was written at this site while it was the standby.
        var strayWrite: GTID?
        /// Whether the site's orphans were written while its applier was stopped.
        var hasCorrections = false
        /// Whether the applier has stopped at a transaction whose rows only a resynchronisation can bring.
        var hasLostRows: Bool = false
        /// Whether the site has had the bridge's data, so that comparing is cheaper than copying.
        var hasSharedData: Bool = false
        var isOrdinaryServer: Bool = false
    }

    enum ReplicationStall: Sendable, Equatable {
        /// Nothing arrives from the node's binary log.
        case capture
        /// The log is full, so the agent reads no more.
        case fullLog
        /// The node can't fetch the log from its agent.
        case fetching(reason: String)
        /// The channel was restarted, and has applied nothing since.
        case restarting(reason: String)
        /// The channel runs and has applied nothing for a few seconds.
        case applierPaused
        /// The channel runs and has applied nothing for a minute.
        case applierStalled
        /// The channel is stopped, and repairs are paused until this time.
        case leftStopped(until: String)
    }

    /// - Returns: Nil while the site is healthy.
    static func find(_ view: HealthFacts) -> Problem? {
        let retry = "trying again"
        if view.isOrdinaryServer, view.noNodeReason != nil, !view.otherCluster.isEmpty {
            return Problem(
                .clusterUUIDChanged,
                reason: "this site's server has a new id, as after it was rebuilt, so nothing crosses the bridge",
                advice: "run `wolfscale bridge retry` there; it discards no writes")
        }
        if view.noNodeReason != nil, !view.otherCluster.isEmpty {
            return Problem(
                .clusterUUIDChanged,
                reason:
                    "the Galera cluster has a new UUID, as after a bootstrap without grastate.dat, so nothing crosses the bridge",
                advice: "run `wolfscale bridge retry` there; it discards no writes")
        }
        if view.noNodeReason != nil, !view.unprepared.isEmpty { return lostSettings(view) }
        if let noNodeReason = view.noNodeReason { return lostDatabases(noNodeReason, view) }
        // No repair or change of role can finish while a node is stalled.
        if let stall = view.clusterStall, !view.state.isRunning { return stall.problem(atPrimarySite: view.isSource) }
        switch view.state {
        case .sourcing(.running, _):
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
        case .sourcing(.searching(let reason), _):
            return Problem(
                .captureInterrupted, reason: "what is written at this site does not reach \(view.other): \(reason)",
                action: retry)
        case .following(.searching(let reason)):
            return Problem(.replicationInterrupted, reason: "nothing arrives at this site: \(reason)", action: retry)
        case .following(.faulted(_, let reason)) where view.hasLostRows:
            return Problem(
                .applierStopped, reason: "replication stopped at \(reason)",
                advice: "fix the cause of the rollback, which is in that node's error log. Then run "
                    + "`wolfscale bridge resync` there")
        case .following(.faulted(_, let reason)):
            return Problem(
                .applierStopped, reason: "replication stopped at \(reason)",
                advice:
                    "run `wolfscale bridge conflict` there to see the transaction. Correct the row, the schema or the setting, then "
                    + "run `wolfscale bridge retry --accept-orphans`. It repeats the transaction, but skips one that was applied only in part"
            )
        case .fenced(let reason):
            return Problem(
                .siteFenced, reason: "this site takes no writes, because nobody is known to lead: \(reason)",
                action: "waiting for a leader",
                advice: "start the agent \(view.other), or restore the link to it")
        case .diverged(let reason) where view.hasCorrections:
            return Problem(
                .diverged, reason: reason,
                advice: "run `wolfscale bridge retry --accept-orphans` there, to keep your correction at that site")
        case .diverged(let reason):
            return Problem(
                .diverged, reason: reason,
                advice:
                    "run `wolfscale orphans show` there, then `wolfscale orphans apply` or `wolfscale orphans discard`"
            )
        case .needsCopy(let need) where view.isSource:
            return Problem(
                .needsCopy, reason: need.description,
                advice:
                    "check this site's stopped nodes first. If all nodes run, run `wolfscale switchover --to \(view.other)` there"
            )
        case .needsCopy(let need):
            return Problem(
                .needsCopy, reason: need.description,
                advice: "run `wolfscale bridge \(view.hasSharedData ? "resync" : "reload")` there")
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

    /// Finds a cause for which committed writes do not reach the other site although replication runs.
    private static func alarm(_ view: HealthFacts) -> Problem? {
        let reload = "`wolfscale bridge reload` at the standby site"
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
                    "fix the cause (see its error log) and save those writes. Stop it, delete its grastate.dat and start it, "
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
                advice: "\(filter.setting.remedy). Then run `wolfscale verify`, and if the sites differ, \(reload)")
        }
        if let gtid = view.strayWrite {
            return Problem(
                .standbyWrite,
                reason:
                    "transaction \(gtid) was written at this site, but only the other site takes writes, and lacks it",
                advice:
                    "run `wolfscale bridge retry` there to export it, then `wolfscale orphans show`. read_only does not "
                    + "stop administrators")
        }
        guard !view.unshipped.isEmpty else { return nil }
        return Problem(
            .unshippedWrites,
            reason:
                "the cluster has committed transactions in a GTID domain that the bridge does not ship, and \(view.other) lacks "
                + "them (through \(view.unshipped.map(\.description).joined(separator: ", "))). They come from "
                + "another replica channel; see SHOW ALL SLAVES STATUS on the nodes",
            advice:
                "stop that channel and run \(reload). To keep the channel, let both sites replicate from its source")
    }

    private static func quarantineReason(_ view: HealthFacts) -> String {
        "the binary log of \(view.quarantined.joined(separator: ", ")) turned itself off, so its last writes may have "
            + "reached no other node"
    }

    /// Lists unusable nodes, as in "a1 and a2 are unreachable; a3 is mismatched: …". Connection errors add little, and
    /// are omitted, except a refused login.
    static func list(_ nodes: [(name: String, assessment: GaleraNodeAssessment)]) -> String {
        var (silent, reasons): ([String], [String]) = ([], [])
        for (name, assessment) in nodes {
            if assessment.verdict != .unreachable {
                reasons.append("\(name) is \(assessment.verdict.rawValue): \(assessment.reason)")
            } else if assessment.refusesLogin {
                reasons.append("\(name) runs, but refuses the agent's login: \(assessment.reason)")
            } else {
                silent.append(name)
            }
        }
        guard let last = silent.last else { return reasons.joined(separator: "; ") }
        let names = silent.count == 1 ? "\(last) is" : silent.dropLast().joined(separator: ", ") + " and \(last) are"
        return (["\(names) unreachable"] + reasons).joined(separator: "; ")
    }

    private static func lostSettings(_ view: HealthFacts) -> Problem {
        let effect: String =
            switch (view.isSource, view.isWritable) {
            case (false, _): "nothing arrives at this site"
            case (true, false): "applications cannot write"
            case (true, true): "the nodes take writes that do not reach \(view.other), and the proxy cannot use them"
            }
        return Problem(
            .noUsableNode,
            reason:
                "\(effect), because the bridge's settings are missing on \(view.unprepared.joined(separator: ", ")), "
                + "as after a restart without the option file",
            action: view.isSource && view.hasWitness ? "handing over to \(view.other)" : nil,
            advice: "run `wolfscale bridge prepare` there, and copy its option file to all nodes")
    }

    private static func lostDatabases(_ noNodeReason: String, _ view: HealthFacts) -> Problem {
        let noNodeReason = view.quarantined.isEmpty ? noNodeReason : "\(noNodeReason); \(quarantineReason(view))"
        let repair =
            if let node = view.outOfService.first, view.hasPrimaryComponent {
                "run `wolfscale bridge enable \(node)` there, to put that node back in service"
            } else if !view.inconsistent.isEmpty {
                "stop \(view.inconsistent.joined(separator: ", ")), and bootstrap the other node with the highest "
                    + "seqno. Delete grastate.dat on the stopped node before you start it. If all other nodes are lost, make "
                    + "the remaining one the primary component. Once the other site is the primary, run "
                    + "`wolfscale bridge retry --accept-orphans` at this one"
            } else if view.hasPrimaryComponent, view.quarantined.isEmpty {
                "wait for a joining node, or correct the setting that makes a node reject queries; the cluster is running"
            } else if view.isLoginRefused {
                RefusedAgentLogin.advice
            } else if view.hasNonPrimaryNode {
                "start the nodes that are missing. If they are lost, run `SET GLOBAL wsrep_provider_options = 'pc.bootstrap=YES'` on the "
                    + "node that is furthest ahead. If the wsrep-provider plugin is loaded, as on MariaDB 11.8, run "
                    + "`SET GLOBAL wsrep_provider_pc_bootstrap = ON` instead"
            } else if !view.quarantined.isEmpty {
                "fix the cause (see the error log), restart MariaDB on the nodes, and run `wolfscale bridge retry` at that site. "
                    + "Then run `wolfscale verify`, and if the sites differ, `wolfscale bridge reload` at the standby site"
            } else if view.isOrdinaryServer {
                "start MariaDB on this site's server, or restore the network to it"
            } else {
                bootstrapAdvice(view.bootstrapCandidate)
            }
        guard view.isSource else {
            return Problem(
                .noUsableNode,
                reason:
                    "nothing arrives at this site, because \(view.isOrdinaryServer ? "its server cannot" : "no Galera node can") be used: \(noNodeReason)",
                advice: repair)
        }
        if view.mayTakeUnseenWrites, !view.hasNonPrimaryNode {
            let force: String = "stop the applications there, and run `wolfscale switchover --force` on \(view.other)"
            return Problem(
                .noUsableNode,
                reason:
                    "the Galera nodes of the primary site may still take writes, but none is shipped: \(noNodeReason)",
                action: view.hasWitness && view.canOtherTakeOver ? "handing over to \(view.other)" : nil,
                advice: "check the nodes' hosts, and the network between them and their agent"
                    + (view.hasWitness || !view.canOtherTakeOver ? "" : ". If the nodes are lost, \(force)"))
        }
        let reason =
            "applications cannot write, because \(view.isOrdinaryServer ? "the server of the primary site cannot" : "no Galera node of the primary site can") be used: \(noNodeReason)"
        guard view.canOtherTakeOver else { return Problem(.noUsableNode, reason: reason, advice: repair) }
        if view.hasWitness {
            return Problem(.noUsableNode, reason: reason, action: "handing over to \(view.other)", advice: repair)
        }
        return Problem(
            .noUsableNode, reason: reason,
            advice: repair
                + ". To let the other site take the writes, run `wolfscale switchover --force` on \(view.other)")
    }

    /// An unreachable node may still run, and may have committed more since the last poll. So the advice always has the
    /// nodes confirm the candidate. (I21)
    private static func bootstrapAdvice(_ candidate: BootstrapCandidate?) -> String {
        let lastSeen = candidate.map {
            "\($0.name) (\($0.endpoint)) was last seen furthest ahead, with seqno \($0.seqno) at "
                + "\($0.seenAt.formatted(.iso8601)), but another node may have committed more since. "
        }
        return "bootstrap the cluster if MariaDB is stopped on every node. \(lastSeen ?? "")"
            + "Run `galera_recovery` on each node. On the one with the highest seqno, set `safe_to_bootstrap: 1` in "
            + "grastate.dat and run `galera_new_cluster`. Then start the others. If you could not check a node, "
            + "copy its data directory and delete its grastate.dat before you start it"
    }

    private static func stalled(_ stall: ReplicationStall, _ view: HealthFacts) -> Problem {
        switch stall {
        case .capture:
            Problem(
                .captureInterrupted,
                reason:
                    "what is written at this site does not reach \(view.other): nothing comes from the binary log of the node",
                action: "reading it again soon")
        case .fullLog:
            Problem(
                .logFull,
                reason: "the log is full, so what is written at this site waits in the binary logs of its nodes",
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
