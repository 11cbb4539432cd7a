import APIModel
import ClusterCore
import Config
import MariaDBClient
import MariaDBWire
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import Verification
import WANLink

/// The ``DatabaseBackend`` for the Galera cluster at one site of a bridge.
@NodeLoop
package final class GaleraBackend: DatabaseBackend, BridgeComponent {
    package let environment: NodeEnvironment
    let bridge: BridgeDriver
    let verification: BridgeVerification
    /// Loads the other site's data.
    let reload: SiteReload
    /// Sends this site's data to a site that reloads.
    private lazy var copies = SiteCopyServer(bridge) { [weak self] in try await self?.skipLostBinlogs() }

    var exporter: SiteOrphanExporter { bridge.exporter }

    package init(_ leadership: Leadership, relayServer: BinlogServer) throws {
        environment = leadership.environment
        bridge = try BridgeDriver(leadership, relayServer: relayServer)
        verification = BridgeVerification(bridge)
        reload = SiteReload(bridge)
        cluster.subscribe { [weak self] in self?.handle($0) }
    }

    package var traits: BackendTraits {
        var traits = BackendTraits()
        traits.outlivesAgent = true
        traits.rebuildsAutomatically = false
        traits.gatewayRefusal = (
            write: "this node bridges a Galera cluster; write to the cluster itself",
            read: "This node bridges a Galera cluster; read from the cluster itself."
        )
        return traits
    }

    package func start() { bridge.start() }

    package func reconcile() {
        bridge.reconcile()
        reload.runIfNeeded()
        bridge.switchover.returnLentVote()
    }

    /// Keeps this site the primary while its agent restarts.
    package func prepareToStop() async { await site.lease.extendForRestart() }

    package func stop() {
        verification.stop()
        bridge.stop()
        copies.stop()
        reload.stop()
    }

    package var appliedLSN: LSN { site.isSource ? cluster.committed : bridge.channel.applied }
    package var orphans: OrphanExport? { exporter.latest }
    package var comparison: (any VerificationBackend)? { verification }

    // MARK: Leadership

    package func leadershipChanged(to view: LeadershipView) { site.reconciler.leadershipChanged(to: view) }

    package func stepDown(to target: NodeNumber?, abandoning: Bool) {
        bridge.switchover.stepDown(to: target, abandoning: abandoning)
    }

    package func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult? {
        try await bridge.switchover.run(request)
    }

    /// Removing the lease holder would remove its lease record too, so no site would wait for the expiry.
    package func obstacle(toRemoving id: String) -> String? {
        guard let lease = site.lease.awaited, lease.site == id else { return nil }
        return "the site of \(id) may be writable for another \(lease.seconds) s; try again when its lease has expired"
    }

    /// Roles must not change during a switchover: it lends a vote, and a sole voter counts as the last primary site.
    package var roleChangeObstacle: String? {
        guard !isPrimary || cluster.membership.members.contains(where: { $0.voteIsLent == true }) else { return nil }
        return "a bridge's roles change only while its primary site takes writes and no switchover runs"
    }

    // MARK: Other members

    private func handle(_ event: ClusterEvent) {
        bridge.switchover.handle(event)
        guard case .report(let peer) = event, let report = cluster.reports[peer]?.content else { return }
        bridge.monitor.readReports()
        guard peer == cluster.leader else { return }
        bridge.channel.primarySiteCommitted(through: report.applied)
        verification.adopt(report.verification)
        if let events = report.siteEvents { site.events = events }
    }

    package func fill(_ report: inout PeerReport) {
        report.sql = writableNode?.description
        report.site = siteStatus
        report.replicated =
            GTIDPosition(site.endpoints.flatMap { $0.observation?.slavePosition.gtids ?? [] }).description
        report.nodeTLS = configuration.proxy.databaseTLS != .off
        report.siteEvents = site.isSource ? site.events : nil
    }

    package func answer(_ request: PeerRequest) async -> PeerAnswer? {
        guard case .site(_, let request) = request else { return nil }
        return await verification.standby.answer(request)
    }

    package func openCopy(for id: String) -> CopyStream { copies.open(for: id) }

    package var tunnelTarget: TunnelTarget {
        site.chosen.map { .database($0.address) }
            ?? .refused("\(identity.nodeID) has no healthy Galera node at the moment")
    }

    // MARK: Clients

    package var administration: SQLConfiguration? { site.chosen?.login }
    package var remoteDomains: Set<UInt32>? { site.otherDomains }

    /// Until when this host's proxy may send commands to the primary site; nil if no other site can take over automatically.
    package var leaseExpiry: ClusterCore.Instant? {
        switch site.lease.status {
        case .notRequired: return nil
        case .held(let expiry): return expiry
        case .heldBy: return .zero
        case .missing:
            guard let leader = cluster.leader, let heard = cluster.lastHeard[leader] else { return .zero }
            return leader == identity.number ? .zero : heard + site.lease.duration
        }
    }

    /// All sessions write at one node, so that they wait for each other's locks instead of failing certification.
    private var writableNode: PeerAddress? { site.isSource && site.policy.takesWrites ? site.chosen?.address : nil }

    /// The standby site reads at the node with the replica channel, since only it knows the replicated position.
    private var readableNode: SiteEndpoint? {
        if case .following(.running(let id)) = site.state { site[id] } else { nil }
    }

    package var resultSettings: QueryResultSettings? { (readableNode ?? site.chosen)?.observation?.resultSettings }
    package var writableAddress: BackendAddress? { writableNode.map { .tcp(host: $0.host, port: $0.port) } }

    package var readableAddress: (address: BackendAddress, secondsBehind: Int)? {
        (readableNode?.address).map {
            (.tcp(host: $0.host, port: $0.port), Int(bridge.channel.status?.secondsBehind ?? 0))
        }
    }
}
