import ClusterCore

/// Decides what status says about a table that differs. No advice moves the writes to a site that differs. (I21)
struct DifferenceAdvice {
    var doubt: DifferenceLedger.Doubt
    /// The `node.id` of the site's agent.
    var member: String
    var isPrimary: Bool = false
    var affectsAllNodes: Bool = false
    var hasAcceptedOrphans: Bool = false
    var isRepairedAutomatically: Bool = true
    var obstacle: AutomaticRepairObstacle?

    private static let manual: String = "/usr/share/doc/wolfscale/docs/bridge/row-check.md#decide-which-site-is-right"
    private static let stateTransfer: String = "stop it, remove its grastate.dat, and start it"

    /// What the agent is doing, and what an administrator can do.
    var nextStep: (action: String?, advice: String?) {
        if isPrimary { return (nil, adviceAtPrimary) }
        if obstacle == .delayed {
            return (
                "keeping its older data, because it is delayed",
                "run `wolfscale delay suspend` on \(member) when you no longer need that data, so that the table can be "
                    + "repaired; run `wolfscale delay resume` afterwards"
            )
        }
        if doubt.isDefinition {
            let advice: String =
                affectsAllNodes
                ? RepairAdvice.resync.text(for: member)
                : "give each of those nodes an SST: \(Self.stateTransfer)"
            return (nil, advice)
        }
        if hasAcceptedOrphans {
            return (nil, "\(repairCommand). A repair also removes the orphans that you have accepted in this table")
        }
        guard isRepairedAutomatically else { return (nil, repairCommand) }
        if doubt.failure != nil { return (obstacle == nil ? "trying again from time to time" : nil, repairCommand) }
        switch obstacle {
        case .paused?: return ("waiting, because repairs are paused", "run `wolfscale resume`")
        case .nodeIsNotSynced?: return ("waiting to repair the table until all its nodes are Synced", nil)
        case .noProvenPrimary?: return ("waiting to repair the table until the primary site ships its writes", nil)
        case .siteIsBusy?, .delayed?: return ("waiting to repair the table until the site replicates again", nil)
        case nil: return ("repairing the table", nil)
        }
    }

    /// A repair gives the standby site the primary site's rows, which may be the wrong ones.
    private var repairCommand: String {
        "find out which site is right: `wolfscale verify --table \(doubt.table) --all-nodes` shows the difference. Only if "
            + "the primary site is right, run `wolfscale repair \(member)`; otherwise see \(Self.manual)"
    }

    private var adviceAtPrimary: String {
        let verify: String = "`wolfscale verify --table \(doubt.table) --all-nodes`"
        guard affectsAllNodes else {
            return
                "run \(verify). If a node of this site still differs, save the table from that node with mariadb-dump, "
                + "and then give that node an SST: \(Self.stateTransfer)"
        }
        return
            "run \(verify): this site became the primary although the sites differed, and the standby site may have the "
            + "right rows. Only if this site is right, add --repair; otherwise see \(Self.manual)"
    }
}
