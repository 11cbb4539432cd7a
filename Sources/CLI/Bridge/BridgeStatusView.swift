import APIModel
import ClusterCore
import Platform

/// A bridge's status for a person at a terminal: the answers, one line for each site, and what needs attention.
struct BridgeStatusView {
    let cluster: ClusterStatus
    let own: NodeStatus

    var text: String {
        var parts: [String] = [cluster.health]
        if var overview = cluster.overview {
            if let id = overview.cause?.member {
                overview.cause?.member = BridgeSites(cluster, local: own.node.id).label(of: id)
            }
            parts.append(OverviewFormatter.render(overview))
        }
        parts.append(table)
        if !notes.isEmpty { parts.append(notes.joined(separator: "\n")) }
        return parts.joined(separator: "\n\n")
    }

    private func site(of member: MemberStatus) -> BridgeSiteStatus? {
        own.bridge?.sites.first { $0.member == member.id }
    }

    private var table: String {
        var table: TextTable = TextTable(["SITE", "ROLE", "STATE", "LAG", "NODES", "GTID", "AGENT"])
        let domain: UInt32? = cluster.primarySite.flatMap(site)?.domain
        for member in cluster.members {
            let isPrimary: Bool = member.id == cluster.primarySite?.id
            // The last report of an agent that is offline says nothing about the present.
            let report: BridgeSiteStatus? = member.state == .offline ? nil : site(of: member)
            let node: GaleraNodeStatus? =
                report?.nodes.first(where: \.inUse) ?? report?.nodes.first { !$0.gtid.isEmpty }
            table.add([
                member.siteLabel, isPrimary ? "primary" : member.hasDatabase ? "standby" : "witness",
                Self.state(of: member, report, isPrimary: isPrimary), isPrimary ? "-" : lag(of: member, report),
                report.map { "\($0.nodes.count { $0.wsrepState == "Synced" })/\($0.nodes.count)" } ?? "-",
                domain.flatMap { GTIDPosition(node?.gtid ?? "")?[$0]?.description } ?? "-", member.address,
            ])
        }
        return table.render()
    }

    static func state(of member: MemberStatus, _ site: BridgeSiteStatus?, isPrimary: Bool) -> String {
        if member.state == .offline { return "offline" }
        guard member.hasDatabase else { return member.state == .joining ? "joining" : "online" }
        if member.writable == true, isPrimary { return "writable" }
        if member.condition?.code == .noUsableNode { return "nodes down" }
        switch site?.state {
        case BridgeRoleState.drillingName?: return "in a drill"
        case "promoting"?: return "taking over"
        case "draining"?: return "handing over"
        case "diverged"?, "faulted"?: return "needs repair"
        case "provisioning"?: return member.condition.map { $0.action == nil } == true ? "needs repair" : "syncing"
        default: break
        }
        if isPrimary { return member.mayBeWritable == true ? "unknown" : "read-only" }
        guard let problem = member.condition else {
            guard [.active, .lagging].contains(member.state) else { return "syncing" }
            return member.isDelayed ? "delayed" : "replicating"
        }
        // A witness has no report of the site's state.
        if [.diverged, .applierStopped, .standbyWrite].contains(problem.code) { return "needs repair" }
        return problem.isDifference ? "needs repair" : "stalled"
    }

    private func lag(of member: MemberStatus, _ site: BridgeSiteStatus?) -> String {
        guard member.hasDatabase else { return "-" }
        guard cluster.primarySite.map({ $0.state != .offline }) == true, member.state != .offline,
            let seconds = site?.channel?.secondsBehind ?? member.lagSeconds.map({ .init($0) })
        else {
            return "unknown"
        }
        return seconds < 120 ? "\(seconds) s" : Duration.seconds(seconds).inWords
    }

    /// What the cause does not cover.
    private var notes: [String] {
        let cause: ClusterOverview.Cause? = cluster.overview?.cause
        var notes: [String] = cluster.members.filter { $0.id != cause?.member }.compactMap { member in
            member.condition.map { "\(member.siteLabel): \($0.reason)" }
        }
        let covered: [ProblemCode?] = [.noLeader, cluster.members.first { $0.id == own.node.id }?.condition?.code]
        notes += (own.problems ?? []).filter { !covered.contains($0.code) && $0.reason != cause?.reason }.map {
            "Warning: \($0.sentence) (\($0.code.rawValue))"
        }
        if let catchUp = own.catchUp ?? own.links.compactMap(\.catchUp).first {
            notes.append("Catching up: \(Int(catchUp.fractionDone * 100)) %")
        }
        if let code = cause?.code {
            notes.append("More: `wolfscale explain \(code.rawValue)`, `wolfscale status --verbose`")
        }
        return notes.map { $0.escapingControlCharacters() }
    }
}
