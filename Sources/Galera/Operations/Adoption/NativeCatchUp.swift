import APIModel
import ClusterCore
import MariaDBClient
import MariaDBWire
import Platform
import Probes
import Replication
import WANLink

/// Lets a native channel bring a standby site into the range of the bridge's log.
///
/// The primary site writes a marker transaction. Once the channel has applied it, the standby site has everything
/// before it, and an exact GTID position, whether the channel replicates by GTID or by file and position.
@NodeLoop
struct NativeCatchUp {
    let site: GaleraSite
    let plan: SiteAdoptionPlan
    /// Receives the progress, for status output.
    let report: @NodeLoop (String) -> Void

    private static let pollInterval: Duration = .milliseconds(200)
    /// How long a channel may be disconnected, or idle without having delivered the marker.
    private static let idleMax: Duration = .seconds(20)
    private static let stopDeadline: Duration = .seconds(60)

    /// Uses an existing channel. One that was stopped is stopped again if it fails.
    func run(_ channel: NativeChannel) async throws {
        let node = try site.native.node(with: channel)
        do { try await awaitMarker(channel.name, at: node) } catch {
            if !channel.isRunning { try await node.connection.stopChannel(channel.name, deadline: Self.stopDeadline) }
            throw AgentError(
                "\(channel) does not deliver the primary site's writes: \(error). Restart or stop that channel, and run `wolfscale bridge "
                    + "adopt` again, or name another source with --from. If its binlogs are purged, run `wolfscale "
                    + "bridge reload`")
        }
    }

    /// Uses a temporary channel, on the node that has replicated furthest.
    func run(from source: SiteAdoptionRequest.Source) async throws {
        let (node, start) = try await startingPoint()
        let name = SiteAdoptionPlan.temporaryChannel
        var channel = ChannelSource(
            address: PeerAddress(host: source.host, port: source.port),
            login: MariaDBCredentials(user: source.user, password: source.password))
        channel.ignoredDomain = plan.standby.topology.domain
        if source.tls == true { channel.encryption = .tls(authority: "", verifiesServer: false) }
        try await node.connection.setReplicaPosition(start)
        try await node.connection.createChannel(name, from: channel)
        do { try await awaitMarker(name, at: node) } catch {
            try await node.connection.stopChannel(name, deadline: Self.stopDeadline)
            try await node.connection.deleteChannel(name, deadline: Self.stopDeadline)
            throw AgentError(
                "cannot catch up from \(source.host):\(source.port): \(error). Correct --from; if the binlogs are "
                    + "purged, run `wolfscale bridge reload`, which replaces this site's data")
        }
    }

    /// Without `wsrep_gtid_mode`, only the node that had the channel knows its position. A node of a former stretched
    /// cluster has it in its binlog.
    private func startingPoint() async throws -> (MonitoredGaleraNode, GTIDPosition) {
        let furthest = plan.standby.replicated.position
        for node in site.managedNodes where node.verdict.isSynced {
            let seen = try await site.observe(node, inSync: true)
            guard seen.slavePosition.covers(furthest) || plan.received != nil else { continue }
            let shared = seen.binlogPosition.gtids.filter {
                furthest[$0.domain] == nil && plan.primary.logged.gtids.contains($0)
            }
            return (node, GTIDPosition(furthest.gtids + shared + [plan.received].compactMap(\.self)))
        }
        throw AgentError(
            "the nodes of this site disagree about gtid_slave_pos. Create the native channel again on the node that had "
                + "it last, and run `wolfscale bridge adopt` without --from")
    }

    private func awaitMarker(_ name: String, at node: MonitoredGaleraNode) async throws {
        let domain = plan.primary.topology.domain
        let marked = try await site.askPrimary(.mark(above: plan.standby.position[domain]?.sequence ?? 0))
        guard let marker = marked.logged.position[domain] else {
            throw AgentError("the primary site did not log the marker transaction that ends the catch-up")
        }
        try await node.connection.startChannel(name)
        var lastBusy = site.clock.now
        while try await !site.observe(node, inSync: false).slavePosition.covers(marker) {
            guard let status = try await node.connection.channelStatus(name, deadline: Self.stopDeadline) else {
                throw AgentError("the channel was removed")
            }
            if let behind = status.secondsBehind, behind > 0 { lastBusy = site.clock.now }
            let hasStopped = !status.isApplying || status.io == .stopped
            if hasStopped || site.clock.now - lastBusy > Self.idleMax {
                let failure = (status.sqlFailure ?? status.ioFailure)?.description
                throw AgentError(
                    failure
                        ?? (hasStopped
                            ? "the channel was stopped"
                            : "the channel is idle, and the marker transaction \(marker) has not arrived"))
            }
            report("catching up by native replication, \(status.secondsBehind ?? 0) s behind")
            try await site.clock.sleep(for: Self.pollInterval)
        }
    }
}
