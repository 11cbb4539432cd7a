import ClusterCore
import Logging
import MariaDBClient
import Platform
import Probes
import ReplicatedLog
import Replication

/// The native replication around this site and the others. It is remembered across restarts, because a channel on an
/// offline node, or to a site whose agent is unreachable, still exists.
extension GaleraSite {
    /// Reading the sizes of very many tables takes this long.
    private static let surveyDeadline: Duration = .seconds(120)
    /// A busy node that has missed a few probes counts as reachable again within this time.
    private static let lateMemberWait: Duration = .seconds(5)

    /// Whether the site joined with data or channels of its own, and has been neither adopted nor reloaded since.
    var awaitsAdoption: Bool { cluster.knownMembership[identity.number]?.galera?.awaitsAdoption == true }

    /// This site's native replication, as of the latest probes; nil until the site is a member.
    var topology: SiteTopology? {
        guard let domain = ownDomain else { return nil }
        var topology = SiteTopology(domain: domain, nodes: [], unsurveyed: unreachedMembers.map(\.name))
        for endpoint in managedNodes {
            guard var node = memory.nativeReplication?[endpoint.name] else {
                topology.unsurveyed.append(endpoint.name)
                continue
            }
            if !endpoint.isReachable, isOutside(endpoint) {
                for index in node.channels.indices { node.channels[index].isRunning = false }
            }
            topology.nodes.append(node)
        }
        return topology
    }

    /// The other sites' native replication, as their agents last reported it.
    var otherTopologies: [SiteTopology] { cluster.others.compactMap { memory.otherSites?[$0.id] } }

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
        var nodes = (memory.nativeReplication ?? [:]).filter { name, _ in polled.contains { $0.name == name } }
        nodes[endpoint.name] = seen.native.named(endpoint.name)
        memory.nativeReplication = nodes
    }

    func rememberTopology(_ topology: SiteTopology, of id: String) {
        var sites = (memory.otherSites ?? [:]).filter { cluster.knownMembership[id: $0.key] != nil }
        sites[id] = topology
        memory.otherSites = sites
    }

    /// Surveys all reachable nodes now.
    ///
    /// - Parameter waitsForMembers: Whether to wait briefly for a silent member, whose absence makes most commands refuse.
    func summary(withSizes: Bool = false, waitsForMembers: Bool = true) async throws -> SiteSummary {
        if waitsForMembers { try await clock.wait(upTo: Self.lateMemberWait) { unreachedMembers.isEmpty } }
        var observations: [GaleraObservation] = []
        var reader: MonitoredGaleraNode?
        for endpoint in managedNodes where endpoint.isReachable {
            let seen = try await endpoint.observe(inSync: endpoint.verdict == .healthy)
            rememberReplication(of: endpoint, seen)
            guard seen.isReady else { continue }
            observations.append(seen)
            if reader == nil || endpoint === chosen { reader = endpoint }
        }
        guard let reader, let topology else {
            let reason: String = choice.id == nil ? named(choice.reason) : "the agent is still examining them"
            throw ServerControlError.wrongState("no Galera node of \(identity.nodeID) is ready: \(reason)")
        }
        let contents = try await reader.connection.contents(withSizes: withSizes)
        return SiteSummary(topology, contents: contents, nodes: observations)
    }

    /// Sends a request to the primary site's agent, and returns its survey of that site afterwards.
    @discardableResult
    func askPrimary(_ request: SiteSetupRequest) async throws -> SiteSummary {
        guard let primary = cluster.sourceSite else {
            throw AgentError("there is no other site in this bridge; `wolfscale members` lists the sites")
        }
        let message = PeerRequest.setup(id: identity.nodeID, request)
        let answer = try await peers.client.ask(message, cluster.address(of: primary), within: Self.surveyDeadline)
            .get()
        if case .refused(let reason) = answer { throw AgentError("\(primary.id) answers: \(reason)") }
        guard case .summary(let summary) = answer else {
            throw AgentError(
                """
                \(primary.id) answers: \(answer), which this agent does not expect; run the same release at both \
                sites
                """
            )
        }
        rememberTopology(summary.topology, of: primary.id)
        return summary
    }

    /// The node that has a native channel.
    func node(with channel: NativeChannel) throws(AgentError) -> MonitoredGaleraNode {
        if let node = managedNodes.first(where: { $0.name == channel.node && $0.isReachable }) { return node }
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
