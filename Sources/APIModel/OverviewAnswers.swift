import ClusterCore

/// The answers of a ``ClusterOverview`` that depend on the topology, as whole sentences.
protocol OverviewAnswers {
    var primary: MemberStatus? { get }
    var writes: String { get }
    var atRisk: String { get }
    var takeover: String { get }
    var checked: String? { get }
}

/// The answers for a bridge, whose primary site commits without waiting, and keeps running without its agent.
struct BridgeAnswers: OverviewAnswers {
    let cluster: ClusterStatus
    let details: [String: ClusterOverview.MemberDetails]
    let failoverTime: Duration

    var primary: MemberStatus? { cluster.primarySite }
    private var standbys: [MemberStatus] { cluster.members.filter { $0.hasDatabase && $0.id != primary?.id } }
    private var hasWitness: Bool { cluster.members.contains { $0.role == .witness } }

    private var hasMajority: Bool {
        let voters: [MemberStatus] = cluster.members.filter(\.role.votes)
        return 2 * voters.count { $0.state != .offline } > voters.count
    }

    var writes: String {
        guard let primary else {
            return hasMajority || standbys.allSatisfy({ $0.state != .offline })
                ? "Nowhere, until a site has become the primary."
                : "Unknown. This agent knows no primary site, and cannot reach all others."
        }
        let site: String = primary.siteName
        guard primary.state != .offline else {
            return "Unknown, because the agent of \(site) does not answer. "
                + (hasWitness
                    ? "That site becomes read-only when its lease expires."
                    : "If its Galera nodes run, they still take writes.")
        }
        if primary.mayBeWritable == true {
            return "Unknown, because the nodes of \(site) do not answer its agent. If they run, they still take writes"
                + (hasWitness ? " until the lease expires." : ".")
        }
        if let waiting = cluster.members.first(where: { $0.condition?.code == .awaitingFence }) {
            return
                "Not at \(waiting.siteName), which waits for its fencing hook. The former primary may still take writes."
        }
        if primary.condition?.code == .commitsStalled { return "Nowhere. Commits hang at \(site)." }
        let nodes: [String] = (details[primary.id]?.site?.nodes ?? []).filter {
            !$0.readOnly && !["unreachable", "non-primary", "joining"].contains($0.verdict)
        }.map(\.label)
        if primary.writable != false {
            return "At \(site)" + (nodes.isEmpty ? "." : ", on \(nodes.joined(separator: ", ")).")
        }
        guard hasMajority else {
            return
                "Not at \(site): writes fail there, because it has lost its lease. Whether another site has taken over is unknown."
        }
        return "Nowhere. The primary, \(site), takes no writes."
    }

    var atRisk: String {
        guard standbys.contains(where: { $0.state != .needsProvision }) else {
            return "All that is not in a backup, because no other site has the data."
        }
        guard let primary else { return "Unknown, until a site has become the primary." }
        guard primary.state != .offline else {
            let silence: String = primary.lastContactMS.map { ", \(rounded(Double($0) / 1_000)) ago" } ?? ""
            return "All that \(primary.siteName) has committed since its last contact\(silence)."
        }
        if primary.mayBeWritable == true {
            return "All that \(primary.siteName) has committed since its agent lost the nodes."
        }
        guard let seconds = details[primary.id]?.atRiskSeconds else {
            return "Unknown, because \(primary.siteName) is not shipping its writes."
        }
        let lost: String = seconds < 1 ? "At most the last second of writes" : "The last \(rounded(seconds)) of writes"
        let misses: Set<ProblemCode?> = [.splitCluster, .binlogOff, .replicationFilter, .unshippedWrites]
        return "\(lost), if \(primary.siteName) were lost now."
            + (misses.contains(primary.condition?.code) ? " Some older writes have not been shipped either." : "")
    }

    var takeover: String {
        guard let first = standbys.first(where: { !$0.isDelayed }) else {
            guard let delayed = standbys.first else { return "Not possible, because there is no other site." }
            return "Manual, because \(delayed.siteName) is delayed. It must first apply its backlog."
        }
        let candidates: [MemberStatus] = standbys.filter { $0.state != .offline && !$0.isDelayed }
        if candidates.allSatisfy({ details[$0.id]?.excessiveLoss != nil }), let next = candidates.first,
            let loss = details[next.id]?.excessiveLoss
        {
            return "Manual, because \(next.siteName) would lack \(loss)."
        }
        let ready: [MemberStatus] = candidates.filter {
            details[$0.id]?.site?.state == "replica" && details[$0.id]?.excessiveLoss == nil
        }
        guard let next = ready.min(by: { details[$0.id]?.lagSeconds ?? 0 < details[$1.id]?.lagSeconds ?? 0 }) else {
            if let rising = standbys.first(where: { details[$0.id]?.site?.state == "promoting" && $0.state != .offline }
            ) {
                return "In progress at \(rising.siteName)."
            }
            if first.state == .offline { return "Unknown, because \(first.siteName) does not answer." }
            if details[first.id]?.site?.state == BridgeRoleState.drillingName {
                return
                    "\(hasWitness ? "Automatic" : "Manual"), after \(first.siteName) has discarded its drill's writes and applied its backlog."
            }
            return "Not ready: \(first.siteName) is \(details[first.id]?.site?.state ?? first.state.rawValue)."
        }
        // While the primary is offline, the standby's lag only counts the time since then.
        let lag: Double = primary?.state == .offline ? 0 : details[next.id]?.lagSeconds ?? 0
        let backlog: String = lag < 2 ? "" : ", plus the time to apply the last \(rounded(lag)) of writes"
        let others: Int = cluster.members.count { $0.role.votes && $0.state != .offline && $0.id != primary?.id }
        guard 2 * others > cluster.members.count(where: \.role.votes) else {
            return "Manual. Once you start it, \(next.siteName) needs a few seconds\(backlog)."
        }
        return "Automatic, to \(next.siteName), within about \(rounded(failoverTime / .seconds(1)))\(backlog)."
    }

    var checked: String? {
        let answers: [String] = standbys.filter { $0.state != .offline }.compactMap { member in
            details[member.id]?.site?.rows?.summary(of: member.siteName)
        }
        return answers.isEmpty ? nil : answers.joined(separator: " ")
    }
}

/// The answers for a cluster whose commits wait for a majority.
struct QuorumAnswers: OverviewAnswers {
    let cluster: ClusterStatus
    let details: [String: ClusterOverview.MemberDetails]
    let failoverTime: Duration
    let checked: String? = nil

    var primary: MemberStatus? { cluster.members.first { $0.id == cluster.leaderID } }

    var writes: String {
        guard let primary else {
            if cluster.hasLostMajority { return "Nowhere, until you recover the cluster." }
            return cluster.mayBeCutOff
                ? "Not on this host. The other members may have a leader." : "Nowhere, until a leader is elected."
        }
        guard primary.state == .active, primary.role.hasDatabase else {
            return
                "Nowhere. The leader, \(primary.id), is \(primary.role.hasDatabase ? primary.state.rawValue : "a witness")."
        }
        if primary.condition?.code == .tooManyConnections { return "On \(primary.id), but only in open sessions." }
        guard primary.condition == nil, cluster.spareHosts >= 0 else {
            return "On \(primary.id), but they may wait or fail."
        }
        return "On \(primary.id), directly or through any proxy."
    }

    var atRisk: String {
        if cluster.hasLostMajority { return "The confirmed writes that were only on the lost disks." }
        guard cluster.members.count(where: \.role.votes) > 1 else {
            return "All that no other host or backup has, because only one member votes."
        }
        let answer: String = "No confirmed write, if the leader were lost now."
        guard cluster.sites != nil, let primary else { return answer }
        let lags: [Double] = cluster.members.filter { $0.site != primary.site && $0.isHealthy }.compactMap(\.lagSeconds)
        guard let lag = lags.min() else { return answer }
        return answer + " With all of \(primary.siteName), at most the last \(lag < 1 ? "second" : rounded(lag))."
    }

    var takeover: String {
        if cluster.hasLostMajority { return "Not automatic, because an empty member has no vote." }
        guard primary != nil else { return "As soon as more than half of the voters are connected." }
        guard cluster.spareHosts > 0 else { return "Not automatic, because too few other voters work." }
        let lags: [Double] = cluster.members.filter { $0.role == .voter && $0.id != primary?.id && $0.isHealthy }
            .compactMap { details[$0.id]?.lagSeconds }
        let backlog: String =
            lags.min().flatMap { $0 < 2 ? nil : ", plus the time to apply the last \(rounded($0)) of writes" } ?? ""
        return "Automatic, within about \(rounded(failoverTime / .seconds(1)))\(backlog)."
    }
}

/// A duration in whole seconds or a larger unit, such as `17 s` or `12 min`.
private func rounded(_ seconds: Double) -> String {
    let whole: Int = Int(min(max(seconds, 1), 1e9).rounded())
    return whole < 120 ? "\(whole) s" : Duration.seconds(whole).inWords
}
