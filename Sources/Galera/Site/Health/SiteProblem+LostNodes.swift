import APIModel
import ClusterCore
import Foundation
import Probes

extension GaleraNodeAssessment {
    /// Whether the node runs, but refuses the agent's account.
    var refusesLogin: Bool {
        verdict == .unreachable && ["Access denied", "is not allowed to connect"].contains(where: reason.contains)
    }
}

/// The problems of a site that has lost its nodes, their settings or their binlogs.
extension SiteProblem {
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

    static func lostSettings(_ view: HealthFacts) -> Problem {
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

    static func lostDatabases(_ noNodeReason: String, _ view: HealthFacts) -> Problem {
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
                "search each node's error log for \"Turning logging off\", and free or repair the disk that holds its binlogs. "
                    + "Then restart MariaDB on the nodes, and run `wolfscale bridge retry` at that site. "
                    + "Finally run `wolfscale verify`, and if the sites differ, `wolfscale repair`"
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
            let force: String = "stop the applications there, and run `wolfscale failover` on \(view.other)"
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
                + ". To let the other site take the writes, run `wolfscale failover` on \(view.other)")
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

    static func lostBinlogs(_ view: HealthFacts) -> Problem {
        let resync: String = RepairAdvice.resync.text(for: view.other)
        return Problem(
            .captureInterrupted,
            reason: "what is written at this site does not reach \(view.other)"
                + (view.lastFailure.map { ": \($0)" } ?? ""),
            action: "trying again",
            advice: view.unreachable.isEmpty
                ? resync
                : "start MariaDB on \(view.unreachable.joined(separator: ", ")), which may have the missing binlogs. "
                    + "If that is impossible, \(resync)")
    }
}
