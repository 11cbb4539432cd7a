import ClusterCore

extension ClusterStatus {
    /// Tells operators whether the cluster is healthy, how many more hosts may fail and how many members work.
    public var summary: String {
        let working = members.count { $0.isHealthy }
        // A member whose data differs still does its job.
        let differing: Int = members.count { $0.condition?.isDifference == true }
        return health + " \(working + differing) of \(members.count) members work."
    }

    /// The first sentence of the ``summary``.
    public var health: String {
        let working: Int = members.count { $0.isHealthy }
        return bridge == true ? bridgeHealth(working) : clusterHealth(working)
    }

    /// The agent of a bridge's primary site. Without a witness, that is the only voter, also while it is offline.
    public var primarySite: MemberStatus? {
        let voters: [MemberStatus] = members.filter(\.role.votes)
        return members.first { $0.id == primaryID } ?? (voters.count == 1 ? voters.first : nil)
    }

    /// Describes which site is primary and which could take over; nil if there is one site, or voters at several.
    public var sites: String? {
        guard bridge != true, let leader = members.first(where: { $0.id == leaderID }), !leader.site.isEmpty else {
            return nil
        }
        let others = Dictionary(
            grouping: members.filter { $0.role == .learner && !$0.isDelayed && !["", leader.site].contains($0.site) },
            by: \.site)
        guard !others.isEmpty, !members.contains(where: { $0.role == .voter && others[$0.site] != nil }) else {
            return nil
        }
        return "\(leader.site) is primary."
            + others.sorted { $0.key < $1.key }.map { site, hosts in
                let working = hosts.filter(\.isHealthy)
                guard let nearest = working.compactMap(\.appliedLSN).max(), let last = leader.appliedLSN else {
                    return " \(site) cannot take over: no host there works."
                }
                let behind = last.rawValue - min(last.rawValue, nearest.rawValue)
                let some = working.count < hosts.count ? " with \(working.count) of \(hosts.count) hosts" : ""
                let seconds = working.compactMap(\.lagSeconds).min()
                let lag = seconds.map { Duration.seconds($0).inWords } ?? "\(behind) entries"
                let state = behind == 0 && seconds ?? 0 < 2 ? "has everything" : "is \(lag) behind"
                let isAutomatic =
                    members.contains { $0.id == arbiter && $0.state != .offline }
                    && working.count > max(1, hosts.count / 2)
                    && seconds.map { .seconds($0) < Raft.takeoverLagMax } == true
                return " \(site) \(state) and can take over\(some)\(isAutomatic ? ", by itself" : "")."
            }.joined()
    }

    /// Summarizes a bridge, which is healthy if the primary site is writable and the standby site replicates.
    private func bridgeHealth(_ working: Int) -> String {
        guard let leaderID, let primary = members.first(where: { $0.id == primaryID ?? leaderID }) else {
            guard let fenced = members.first(where: { $0.id == primaryID && $0.writable == false }) else {
                return "No primary site: nothing crosses the bridge."
            }
            return "No majority of the agents: writes fail at \(fenced.siteName), the primary site."
        }
        if primary.role == .witness { return "No writes: no site can take over yet." }
        let source = primary.siteName
        if primary.state == .offline { return "No contact with \(source), the primary site: nothing new arrives." }
        // The primary site's agent reports it as writable only while it is the leader, even if its Galera nodes are.
        if primary.id != leaderID { return "No shipping at \(source), the primary site: nothing crosses the bridge." }
        if primary.mayBeWritable == true {
            return "No contact with the Galera nodes of \(source), the primary site: nothing crosses the bridge."
        }
        if primary.writable == false { return "No writes: applications cannot write at \(source), the primary site." }
        if primary.condition?.code == .commitsStalled {
            return "No writes: commits do not complete at \(source), the primary site."
        }
        if members.contains(where: { $0.condition?.code == .twoPrimaries }) {
            return "Degraded: two sites claim to be the primary, and both may take writes."
        }
        if primary.condition?.code == .nodeStalled { return "Degraded: a Galera node of \(source) is stalled." }
        if primary.condition?.isDifference == true {
            return "Degraded: applications write at \(source), but its data may be wrong."
        }
        if !primary.isHealthy {
            return "Degraded: applications write at \(source), but not all writes cross the bridge."
        }
        if let late = members.first(where: { $0.hasDatabase && !$0.isHealthy }) {
            let trouble: String =
                if late.condition?.code == .standbyWrite {
                    "has writes of its own"
                } else if late.condition?.isDifference == true {
                    "has different data"
                } else { "does not follow" }
            return "Degraded: applications write at \(source), but \(late.siteName) \(trouble)."
        }
        let spare = spareHosts
        if working == members.count {
            return spare > 0 ? "Healthy: the bridge can lose 1 site." : "Healthy, without automatic failover."
        }
        return "Degraded: the bridge \(spare > 0 ? "can" : "cannot") lose another site."
    }

    private func clusterHealth(_ working: Int) -> String {
        guard leaderID != nil else {
            if hasLostMajority { return "No leader: too many voters have lost their data." }
            return mayBeCutOff
                ? "No leader: this host reaches no other. If it is cut off, the others continue without it."
                : "No leader: the cluster takes no writes."
        }
        let spare = spareHosts
        guard spare >= 0 else { return "Too few voters work: writes may wait." }
        if let full = members.first(where: { $0.condition?.full == true }) {
            return "Degraded: \(full.id) refuses new clients."
        }
        if let arbiter, members.contains(where: isAtLostSite) {
            return "Degraded: without the other site, writes need the witness \(arbiter)."
        }
        let hosts = spare == 1 ? "host" : "hosts"
        if working == members.count {
            // A healthy cluster that can lose no host has only one or two voters.
            guard spare > 0 else { return "Healthy, without automatic failover." }
            return "Healthy: the cluster can lose \(spare) \(hosts)."
        }
        return "Degraded: the cluster \(spare == 0 ? "cannot lose another host" : "can lose \(spare) more \(hosts)")."
    }

    private func isAtLostSite(_ member: MemberStatus) -> Bool {
        let hosts = members.filter { $0.site == member.site && $0.role.hasDatabase && !$0.isDelayed }
        return hosts.count > 1 && 2 * hosts.count { $0.state == .offline } > hosts.count
    }

    var spareHosts: Int {
        let voters = members.filter(\.role.votes)
        // Writes need a majority of logs and one healthy database. A member with a broken database still stores the
        // log.
        let spareLogs = voters.count { $0.keepsLog } - (voters.count / 2 + 1)
        let spareDatabases = voters.count { $0.role.hasDatabase && $0.isHealthy } - 1
        return min(spareLogs, spareDatabases)
    }
}

extension MemberHealthProblem {
    /// Whether the member does its job, but is known to have other data than it should.
    public var isDifference: Bool { code == .rowsDiffer || code == .definitionsDiffer }
}

extension MemberStatus {
    var siteName: String { site.isEmpty ? id : site.hasPrefix("site") ? site : "site \(site)" }

    /// The name by which commands address the member's site.
    public var siteLabel: String { site.isEmpty ? id : site }

    /// A lagging member counts as healthy. One with a full disk does not: it serves reads but accepts no data.
    var isHealthy: Bool { (state == .active || state == .lagging) && (condition == nil || condition?.full == true) }

    /// Whether the member acknowledges log entries for the quorum, regardless of its database's state.
    var keepsLog: Bool {
        switch state {
        case .active, .lagging: isHealthy
        case .syncing, .diverged, .rebuilding, .stalled, .repairing: condition?.logStalled != true
        case .joining, .offline, .needsProvision: false
        }
    }
}
