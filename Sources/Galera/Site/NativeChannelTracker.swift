import ClusterCore
import Logging
import MariaDBClient
import Platform
import Probes
import ReplicatedLog
import Replication

/// The native replication around this site and the others. It is remembered across restarts, because a channel on an
/// offline node, or to a site whose agent is unreachable, still exists.
@NodeLoop
final class NativeChannelTracker: GaleraSiteComponent {
    let site: GaleraSite

    init(_ site: GaleraSite) { self.site = site }

    /// Reading the sizes of very many tables takes this long.
    static let surveyDeadline: Duration = .seconds(120)

    /// This site's native replication, as of the latest probes; nil until the site is a member.
    var topology: SiteTopology? {
        guard let domain = site.ownDomain else { return nil }
        var topology = SiteTopology(domain: domain, nodes: [], unsurveyed: site.discovery.unreachedMembers.map(\.name))
        for endpoint in site.managedNodes {
            guard var node = site.memory.nativeReplication?[endpoint.name] else {
                topology.unsurveyed.append(endpoint.name)
                continue
            }
            if !endpoint.isReachable, site.discovery.isOutside(endpoint) {
                for index in node.channels.indices { node.channels[index].isRunning = false }
            }
            topology.nodes.append(node)
        }
        return topology
    }

    /// The other sites' native replication, as their agents last reported it.
    var otherTopologies: [SiteTopology] { cluster.others.compactMap { site.memory.otherSites?[$0.id] } }

    /// The native channels that are known to bring another site's transactions here.
    var channelsFromOtherSites: [NativeChannel] {
        otherTopologies.flatMap { topology?.channels(from: $0, by: [.direct, .relayed]) ?? [] }
    }

    /// Why the bridge must not apply at this site: a native channel does the same. Nil if there is none. (B1)
    var competingChannel: String? {
        channelsFromOtherSites.first(where: \.isRunning).map {
            "\($0) also receives the other site's writes, so the bridge applies none. Run `wolfscale bridge adopt` at this "
                + "site, or \($0.removalAdvice)"
        }
    }

    func rememberReplication(of endpoint: MonitoredGaleraNode, _ seen: GaleraObservation) {
        let names: [String] = site.polled.map(\.name)
        var nodes = (site.memory.nativeReplication ?? [:]).filter { names.contains($0.key) }
        nodes[endpoint.name] = seen.native.named(endpoint.name)
        site.memory.nativeReplication = nodes
    }

    func rememberTopology(_ topology: SiteTopology, of id: String) {
        var sites = (site.memory.otherSites ?? [:]).filter { cluster.knownMembership[id: $0.key] != nil }
        sites[id] = topology
        site.memory.otherSites = sites
    }

    /// The node that has a native channel.
    func node(with channel: NativeChannel) throws(AgentError) -> MonitoredGaleraNode {
        if let node = site.managedNodes.first(where: { $0.name == channel.node && $0.isReachable }) { return node }
        throw AgentError("\(channel.node) has a native channel from \(channel.source), but does not answer; start it")
    }

    /// Stops and deletes a native channel. Its source and position are logged first, so that it can be created again.
    func retire(_ channel: NativeChannel) async throws {
        let endpoint = try node(with: channel)
        let (connection, deadline) = (endpoint.connection, Self.surveyDeadline)
        try await connection.stopChannel(channel.name, deadline: deadline)
        if let status = try await connection.channelStatus(channel.name, deadline: deadline) {
            let text =
                "removing \(channel): Master_User=\(status.user), Using_Gtid=\(status.gtidMode), "
                + "Relay_Master_Log_File=\(status.appliedFile), Exec_Master_Log_Pos=\(status.appliedOffset)"
            logger.notice("\(text)")
            history.record("site.adoption", text)
        }
        try await connection.deleteChannel(channel.name, deadline: deadline)
        rememberReplication(of: endpoint, try await endpoint.observe(inSync: false))
    }
}
