import APIModel
import ClusterCore
import Config
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Keeps a standby site from taking over automatically if that would lose too many writes. (Decision 75)
@NodeLoop
final class FailoverLossLimit: GaleraSiteComponent {
    unowned let site: GaleraSite

    init(_ site: GaleraSite) { self.site = site }

    /// The other site that holds the lease, unless an administrator or a new agent has settled who is the primary.
    private var primary: Member? {
        guard cluster.authority != .sole, cluster.resumingPrimary == nil else { return nil }
        return cluster.otherSites.first { $0.lease != nil }
    }

    /// The writes that this site would lack as the primary; nil if it may take over automatically.
    var excessiveLoss: String? {
        guard let primary else { return nil }
        if cluster.lacksPurgedEntries {
            return "all writes since its long outage, which no running agent's log has any more"
        }
        let limit: Int = configuration.galera.failoverLossLimitSeconds
        guard let loss = cluster.failoverLoss, loss.member == primary.number, loss.term.era == cluster.term.era,
            loss.seconds > Double(limit)
        else { return nil }
        return "the last \(Duration.seconds(loss.seconds.rounded()).inWords) of writes, which is above the limit of "
            + "\(limit) s (galera.failover_loss_limit_seconds)"
    }

    /// Whether the primary site takes no writes, and only an administrator may let this site take over.
    var awaitsDecision: Bool {
        guard let primary, excessiveLoss != nil, !site.lease.awaitsRestart else { return false }
        guard let report = cluster.recentReport(of: primary.number) else {
            // If only the link to this site is down, the other voters still follow the primary site.
            return cluster.leader != nil && cluster.leader != primary.number
        }
        return !report.mayLead
    }

    var problem: Problem? {
        guard awaitsDecision, let primary, let loss = excessiveLoss else { return nil }
        return Problem(
            .failoverLossLimit, reason: "this site does not take over automatically, because it would lack \(loss)",
            advice:
                "bring the site of \(primary.id) back, by starting its agent and its nodes. It then resumes with all "
                + "its writes. To continue without them, run `wolfscale failover` on \(identity.nodeID)")
    }

    /// Returns when a majority has reported, and this site may take over. An election can overtake the reports.
    func awaitClearance() async throws {
        while primary != nil {
            let answering: Set<NodeNumber> = cluster.answeringMembers
            let hasMajority: Bool =
                cluster.membership.voters.count { answering.contains($0.number) } >= cluster.membership.quorum
            if hasMajority, excessiveLoss == nil { return }
            try await clock.sleep(for: .milliseconds(20))
        }
    }
}
