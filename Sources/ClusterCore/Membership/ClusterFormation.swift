/// Decides whether a node without a log joins a cluster, creates one, or waits (`cluster.auto_bootstrap`).
///
/// The node polls all other peers in rounds that do not overlap, and joins as soon as one of them is a member. Only the
/// first peer in the list may create a cluster. A majority is not enough for that: members can lose their disks, and
/// the one silent peer may hold the data. So every peer must be empty.
///
/// One round is not enough either, because its answers are from different moments: a peer can join after it has
/// answered, through a member that loses its disk before it answers. So two consecutive rounds must return the same
/// reports. A peer changes its ``Report/epoch`` whenever it restarts or tries to join, so equal reports prove that
/// between the two rounds no peer had a log, and no request to join was in flight.
///
/// A bridge is created by the only site with tables, or else by the first site. Tables come and go, so two sites can
/// each find that it is their turn. A node therefore reports ``Report/isCreating`` before its second round, and yields
/// to any peer that does. Of two such nodes, the later one sees the other's report.
public struct ClusterFormation: Sendable {
    /// What a node without a log tells its peers.
    public struct Report: Sendable, Hashable, Codable {
        /// The address at which the other members reach the node.
        public var address: String
        /// The node's `cluster.peers`.
        public var peers: [String]
        /// A random number that identifies one uninterrupted period in which the node has not tried to join.
        public var epoch: UInt64
        public var isJoining = false
        /// Whether the node's database holds data, which an empty cluster must not replace.
        public var holdsData = false
        /// On a bridge, the GTID domain of the node's Galera cluster.
        public var ownDomain: UInt32?
        /// On a bridge, all domains in the GTID position of that cluster.
        public var domains: Set<UInt32> = []
        /// Whether the node serves a Galera cluster that has tables; nil from an earlier release.
        public var siteHasTables: Bool? = false
        /// True while the node will create the cluster if its current round confirms the previous one.
        public var isCreating: Bool?

        public init(address: String, peers: [String], epoch: UInt64) {
            self.address = address
            self.peers = peers
            self.epoch = epoch
        }
    }

    public enum Answer: Sendable, Hashable {
        case member
        case nonMember(Report)
        case unreachable(reason: String)
    }

    public enum Decision: Sendable, Hashable {
        /// Ask these members to admit this node. If that fails, start over with a new value and a new epoch.
        case join(through: [String])
        case bootstrap
        /// Poll again at once.
        case confirm
        case wait(Obstacle)
    }

    public enum Obstacle: Sendable, Hashable {
        case unreachable(peer: String, reason: String)
        case joining(peer: String)
        /// This node's address is not among the peers, so it can only join.
        case notListed(address: String)
        case wrongAddress(peer: String, advertised: String)
        case differentPeers(peer: String, peers: [String])
        case holdsData(peer: String)
        /// One Galera cluster has replicated from another, so either may be the primary site.
        case replicatedBefore(peer: String)
        case notFirst(first: String)
        /// Another peer creates the cluster.
        case createdBy(peer: String)
        case severalSitesHaveData(peers: [String])
        /// A site's agent is of an earlier release, and does not report whether it has tables.
        case unknownData(peer: String)
    }

    public private(set) var report: Report
    /// The reports of the previous round, if it found every peer empty.
    private var unconfirmed: [Report]?

    public init(_ report: Report) { self.report = report }

    /// Starts over with `current`, which has a new epoch, if the Galera cluster has changed. Call it between rounds.
    public mutating func update(_ current: Report) {
        var comparable: Report = current
        (comparable.epoch, comparable.isCreating) = (report.epoch, report.isCreating)
        if comparable != report { self = ClusterFormation(current) }
    }

    /// The peers to poll in each round.
    public var others: [String] { report.peers.filter { $0 != report.address } }

    /// - Parameter answers: The results of one complete round, in the order of ``others``.
    public mutating func decide(_ answers: [Answer]) -> Decision {
        precondition(answers.count == others.count && !report.isJoining, "unexpected round \(answers) in \(self)")
        let previous = unconfirmed.take()
        report.isCreating = nil
        let members = zip(others, answers).filter { $1 == .member }.map(\.0)
        if !members.isEmpty {
            report.isJoining = true
            return .join(through: members)
        }
        var reports = [report]
        for (peer, answer) in zip(others, answers) {
            if case .unreachable(let reason) = answer { return .wait(.unreachable(peer: peer, reason: reason)) }
            guard case .nonMember(let other) = answer else { continue }
            if let obstacle = obstacle(in: other, of: peer) { return .wait(obstacle) }
            reports.append(other)
        }
        if let obstacle = obstacleToBootstrap(reports) { return .wait(obstacle) }
        report.isCreating = true
        guard reports == previous else {
            unconfirmed = reports
            return .confirm
        }
        return .bootstrap
    }

    private func obstacle(in other: Report, of peer: String) -> Obstacle? {
        if other.address != peer { return .wrongAddress(peer: peer, advertised: other.address) }
        if other.peers != report.peers { return .differentPeers(peer: peer, peers: other.peers) }
        return other.isJoining ? .joining(peer: peer) : nil
    }

    private func obstacleToBootstrap(_ reports: [Report]) -> Obstacle? {
        if let holder = reports.first(where: \.holdsData) { return .holdsData(peer: holder.address) }
        let siteDomains = Set(reports.compactMap(\.ownDomain))
        for site in reports where site.domains.contains(where: { $0 != site.ownDomain && siteDomains.contains($0) }) {
            return .replicatedBefore(peer: site.address)
        }
        guard let first = report.peers.first, report.peers.contains(report.address) else {
            return .notListed(address: report.address)
        }
        let sites: [Report] = report.peers.compactMap { peer in
            reports.first { $0.address == peer && $0.ownDomain != nil }
        }
        // In an earlier release, the first peer creates the cluster whatever the others report.
        guard let firstSite = sites.first, firstSite.address != first || firstSite.siteHasTables != nil else {
            return first == report.address ? rival(in: reports) : .notFirst(first: first)
        }
        let holders: [String] = sites.filter { $0.siteHasTables == true }.map(\.address)
        if Set(holders).count > 1 { return .severalSitesHaveData(peers: holders) }
        if holders != [first], let unknown = sites.first(where: { $0.siteHasTables == nil }) {
            return .unknownData(peer: unknown.address)
        }
        let creator: String = holders.first ?? firstSite.address
        return creator == report.address ? rival(in: reports) : .createdBy(peer: creator)
    }

    private func rival(in reports: [Report]) -> Obstacle? {
        reports.first { $0.isCreating == true }.map { .createdBy(peer: $0.address) }
    }
}

extension ClusterFormation.Obstacle: CustomStringConvertible {
    /// Why no cluster is created yet, and what to do about it.
    public var description: String {
        switch self {
        case .unreachable(let peer, let reason):
            "\(peer) does not answer (\(reason)). A new cluster needs all of cluster.peers running, with the same secret"
        case .joining(let peer): "\(peer) has found a cluster, and is joining it"
        case .notListed(let address):
            "this node's address, \(address), is not in cluster.peers. Add it on all hosts, or set node.advertise_address"
        case .wrongAddress(let peer, let advertised):
            "the node at \(peer) advertises \(advertised). Set its node.advertise_address to its entry in cluster.peers"
        case .differentPeers(let peer, let peers):
            "\(peer) has other cluster.peers (\(peers.joined(separator: ", "))). Use the same list, in the same order, "
                + "on all hosts"
        case .holdsData(let peer):
            "\(peer) has a database with data, but no peer has a log. See \"Data without a log\" in "
                + "/usr/share/doc/wolfscale/docs/cluster/formation.md"
        case .replicatedBefore(let peer):
            "the Galera cluster of \(peer) has replicated from another site, so it is not clear which site is the "
                + "primary. Run `wolfscale start --bootstrap` once, at the site that takes the writes"
        case .notFirst(let first): "\(first) is first in cluster.peers, so it creates the cluster"
        case .createdBy(let peer): "\(peer) creates the bridge, and its site becomes the primary"
        case .severalSitesHaveData(let peers):
            "the Galera clusters of \(peers.joined(separator: " and ")) each have tables, so it is not clear which "
                + "site is the primary. At the site that takes the writes, stop the agent and run "
                + "`wolfscale start --bootstrap` once"
        case .unknownData(let peer):
            "\(peer) runs an earlier release, which does not report whether its site has data. Upgrade it, or run "
                + "`wolfscale start --bootstrap` once at the site that takes the writes"
        }
    }
}
