import ClusterCore
import Config
import Platform
import Probes
import Replication
import ServerSettings
import WANLink

/// What `wolfscale bridge create` and `bridge join` learn about a site before they change it. (I22)
package struct SiteSetupSurvey {
    /// How a joining site gets the primary site's data.
    package enum DataSource: Equatable {
        /// The site is empty, and its agent copies the data.
        case copy
        /// The site is empty, but there is so much data that a physical copy is better.
        case seed
        /// The site was seeded, and continues where its copy ends.
        case seeded
        /// The site replicates from the primary site, or once did.
        case adoption
        /// The site has other data, which stays until an administrator has it replaced.
        case otherData
        /// The site is in the bridge already, and gets a new agent.
        case kept
    }

    /// The nodes' addresses, beginning with those that were given.
    package let nodes: [PeerAddress]
    /// `wsrep_cluster_name`; nil for an ordinary server, and for Galera's default.
    package let clusterName: String?
    package let isOrdinaryServer: Bool
    private let summary: SiteSummary
    private let isSeeded: Bool
    private let stateID: String

    /// A copy by SQL of this much data takes hours.
    private static let seedBytesMin: UInt64 = 50 << 30

    /// Surveys the cluster of the given nodes. Changes nothing. Blocks.
    ///
    /// - Parameter isJoining: Also watches the cluster for a moment, to see whether it is in production.
    package init(from addresses: [PeerAddress], administrator: SQLLogin, isJoining: Bool) throws {
        let survey: GaleraSurvey = try GaleraSurvey(ofAllNodesAt: addresses, administrator: administrator)
        defer { survey.close() }
        let seen: GaleraObservation = survey.nodes[0].seen
        nodes = survey.sessions.nodes.map(\.address)
        stateID = seen.stateID
        isOrdinaryServer = seen.isOrdinaryServer
        clusterName = isOrdinaryServer || seen.clusterName == "my_wsrep_cluster" ? nil : seen.clusterName
        summary = try survey.summary(watchingForWrites: isJoining)
        isSeeded = try SeedRecord.read(survey.sessions.nodes[0].session) != nil
    }

    /// Whether `login` works on every node, so that no administrator's password is needed.
    package static func admits(_ login: SQLLogin, at addresses: [PeerAddress]) -> Bool {
        guard let survey = try? GaleraSurvey(ofAllNodesAt: addresses, administrator: login) else { return false }
        survey.close()
        return true
    }

    /// The site's GTID domain in the bridge, and whether that must replace the one that its cluster has.
    package func numbering(in bridge: BridgeInvitation) -> (number: UInt32, renumbers: Bool) {
        Self.numbering(of: summary, in: bridge)
    }

    static func numbering(of site: SiteSummary, in bridge: BridgeInvitation) -> (number: UInt32, renumbers: Bool) {
        let own: UInt32 = site.topology.domain
        if let domain = bridge.replaced?.domain { return (domain, own != 0 && own != domain) }
        let members: Set<UInt32> = Set(bridge.agents.compactMap(\.domain))
        // A former site that returns with its data keeps its domain, so that its orphans are found.
        let taken: Set<UInt32> = site.contents.isEmpty ? members.union(bridge.domains) : members
        if own != 0, !taken.contains(own) { return (own, false) }
        let logged: [GTID] = site.position.gtids + (bridge.summary?.position.gtids ?? [])
        let used: Set<UInt32> = members.union(bridge.domains).union(logged.map(\.domain))
        var number: UInt32 = 2
        while used.contains(number) { number += 1 }
        return (number, own != 0)
    }

    /// Why the bridge would refuse this site; nil if nothing is known against it.
    package func obstacle(toJoining bridge: BridgeInvitation) -> String? {
        if let same = bridge.agents.first(where: { $0.stateID == stateID && $0.id != bridge.invited }) {
            return
                "\(nodes[0]) belongs to \(same.site.isEmpty ? same.id : same.site), which is in the bridge already, so "
                + "nothing was changed. Name a node of the cluster that is to join"
        }
        guard bridge.replaced == nil, !isSeeded, let host = bridge.summary else { return nil }
        if let own = summary.settings, let theirs = host.settings,
            let mismatch = SiteSafetyRules.obstacle(toAdmitting: ComparedSettings(own), to: ComparedSettings(theirs))
        {
            return mismatch
        }
        return bridge.isHostPrimary ? SiteSafetyRules.obstacle(toAdmitting: summary, to: host, of: bridge.host) : nil
    }

    package func dataSource(in bridge: BridgeInvitation) -> DataSource {
        isSeeded ? .seeded : Self.dataSource(of: summary, in: bridge)
    }

    static func dataSource(of site: SiteSummary, in bridge: BridgeInvitation) -> DataSource {
        if bridge.replaced != nil, !site.contents.isEmpty { return .kept }
        if site.contents.isEmpty, site.topology.channels.isEmpty {
            return bridge.summary?.contents.bytes ?? 0 >= seedBytesMin ? .seed : .copy
        }
        let hasReplicated: Bool = site.replicated.gtids.contains { bridge.summary?.logged.position[$0.domain] != nil }
        let wasMember: Bool = site.logged.gtids.contains { gtid in bridge.agents.contains { $0.domain == gtid.domain } }
        return !site.topology.channels.isEmpty || hasReplicated || wasMember ? .adoption : .otherData
    }
}
