/// Chooses the next leader, and decides whether a planned switchover may start. (I9)
public struct LeaderSuccessionPolicy {
    /// What another member last reported about its database.
    public struct DatabaseReport {
        let database: DatabaseServingState
        let applied: LSN
        let isRecent: Bool
        let lagSeconds: Double?

        public init(database: DatabaseServingState, applied: LSN, isRecent: Bool, lagSeconds: Double?) {
            self.database = database
            self.applied = applied
            self.isRecent = isRecent
            self.lagSeconds = lagSeconds
        }
    }

    private let node: NodeNumber
    private let last: LSN
    private let membership: Membership
    private let peers: [PeerProgress]
    private let reports: [NodeNumber: DatabaseReport]

    private static let backlogEntriesMax: UInt64 = 100_000
    private static let siteLagSecondsMax = 10.0

    public init(_ raft: some ReadOnlyRaftState, reports: [NodeNumber: DatabaseReport]) {
        node = raft.node
        last = raft.last
        membership = raft.membership
        peers = raft.peers
        self.reports = reports
    }

    // MARK: Choosing

    /// The most caught-up voter whose database could serve; nil if there is none.
    public var voter: NodeNumber? {
        let eligible = peers.filter {
            $0.votes && $0.state == .replicate && $0.mayLead != false && reports[$0.peer]?.database == .replica
        }
        // Among equals, the longest log wins.
        return mostApplied(eligible.sorted { $0.match > $1.match }.compactMap { membership[$0.peer] })?.number
    }

    /// The member that would lead at `site`. Voters are preferred.
    public func host(at site: String?) -> Member? {
        let ready = membership.members.filter {
            $0.site == site && $0.role.hasDatabase && !$0.isDelayed && isRunningReplica($0)
        }
        return mostApplied(ready.filter(\.role.votes)) ?? mostApplied(ready)
    }

    /// The standby site of a bridge that could take writes soonest, or any other site if none is ready.
    public var nextSite: Member? {
        let sites = membership.members.filter { $0.number != node && !$0.isWitness && !membership.isOfWrongKind($0) }
        let undelayed = sites.filter { !$0.isDelayed }
        return mostApplied(undelayed.filter(isRunningReplica)) ?? undelayed.first ?? sites.first
    }

    private func mostApplied(_ members: [Member]) -> Member? {
        members.max { reports[$0.number]?.applied ?? .zero < reports[$1.number]?.applied ?? .zero }
    }

    private func isRunningReplica(_ member: Member) -> Bool {
        reports[member.number].map { $0.isRecent && $0.database == .replica } ?? false
    }

    // MARK: Refusing

    /// Why leadership cannot move to `target`, or to any voter if that is nil. Nil if it can.
    public func obstacle(to target: NodeNumber?) -> String? {
        guard let target else {
            return voter == nil
                ? "no other voter is caught up and has a database that could lead; see `wolfscale members`" : nil
        }
        guard target != node else { return "\(membership[node]?.id ?? "this node") leads already" }
        if let member = membership[target], member.isDelayed { return member.delayObstacle }
        guard let member = membership[target], member.role.mayLead else {
            if let member = membership[target], membership.isStandbySite(member.site) {
                return "\(member.id) has no vote, because another site is primary. To move the leader and all votes: "
                    + "wolfscale switchover --site \(member.site)"
            }
            return "that member has no vote or no database, so it can't lead; choose a voter from `wolfscale members`"
        }
        guard let progress = peers.first(where: { $0.peer == target }), let report = reports[target], report.isRecent
        else { return "\(member.id) has not reported recently; check its agent, and the network to it" }
        guard report.database == .replica else {
            return
                """
                the database of \(member.id) is \(report.database), not a running replica; wait until \
                `wolfscale members` shows it as active, or choose another member
                """
        }
        let behind = last - min(progress.match, report.applied)
        guard behind > Self.backlogEntriesMax else { return nil }
        return "\(member.id) is \(behind) entries behind; wait until it has caught up"
    }

    /// Why this leader cannot make `site` the primary site; nil if it can.
    ///
    /// - Precondition: The site has a member with a database.
    public func obstacle(toSite site: String) -> String? {
        let (hosts, name) = (membership.hosts(at: site), siteName(site))
        guard membership[node]?.site != site else {
            return "\(name) has the leader already; to choose another host there, use --to"
        }
        let voters = membership.members.filter { $0.role == .voter }
        if membership.primarySite == nil, let other = voters.first(where: { $0.site != voters[0].site }) {
            return "--site cannot be used here, because hosts at \(siteName(voters[0].site)) and "
                + "\(siteName(other.site)) vote together. To move only the leader: wolfscale switchover --to "
                + hosts[0].id
        }
        if hosts.count == 1, voters.count > 1, !membership.members.contains(where: { $0.role == .witness }) {
            return "\(hosts[0].id) is the only host at \(name), so if it failed, confirmed writes could be lost. "
                + "Add a second host there first"
        }
        guard hosts.count(where: isRunningReplica) >= min(2, hosts.count), let successor = host(at: site) else {
            let offline = hosts.filter { !isRunningReplica($0) }.map(\.id).joined(separator: ", ")
            return "\(name) could not lose a host: \(offline) has no running replica. See `wolfscale members`"
        }
        guard let lag = reports[successor.number]?.lagSeconds, lag > Self.siteLagSecondsMax else { return nil }
        return "\(name) is \(Int(lag)) s behind, and nobody could write until it has caught up; try again then"
    }
}

/// How messages refer to a site.
public func siteName(_ site: String?) -> String {
    site.map { $0.isEmpty ? "the site without a name" : $0 } ?? "no site"
}
