import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import MariaDBWire
import NIOCore
import Orphans
import Platform
import Probes
import Reconciler
import Replication
import WANLink

/// Connects an agent to the nodes of a model cluster. Their settings are always correct.
struct ModelSiteConnector: SiteConnector {
    let site: ModelGaleraCluster
    let agent: ProcessClock

    func node(at address: PeerAddress) -> any SiteNode { ModelSiteNode(site.node(at: address), from: agent) }
    func checkSettings(at addresses: [PeerAddress], of cluster: GaleraClusterIdentity?) -> [DiagnosticCheck] {
        site.settingsChecks += 1
        return []
    }
    func readSettings(at address: PeerAddress) -> NodeSettings? { nil }
}

/// Connects the model's replica channels to an agent's production `BinlogRelay`.
@NodeLoop
final class ModelRelayListener: RelayListener, ModelBinlogSource {
    let localPort: Int = 7_656
    var credentials: MariaDBCredentials = MariaDBCredentials(user: "", password: "")
    private let relay: BinlogRelay
    private let agent: ProcessClock
    private var sessions: [ModelReplicaSession] = []

    init(_ node: TestNode) { (relay, agent) = (node.consensus.relay, node.process) }

    func accept(_ replica: ModelReplicaSession, as login: MariaDBCredentials, at position: GTIDPosition) -> Bool {
        guard !agent.isKilled, !agent.isFrozen, login == credentials else { return false }
        sessions.append(replica)
        replica.onClose = { [relay] in relay.end(replica) }
        relay.open(replica, at: position)
        return true
    }

    func disconnectAll() { for session in exchange(&sessions, with: []) { session.disconnect() } }
}

/// How a site has received another site's data.
package enum ModelTransfer: Sendable {
    case reload, resync
}

/// Copies the application's rows from another model site. As in a real copy, the old rows are dropped first, and the
/// cluster logs all of it as its own writes.
@NodeLoop
final class ModelCopyReceiver: SiteCopyReceiver {
    private unowned let bridge: ModelBridge
    private let site: ModelGaleraCluster
    private let agent: ProcessClock

    init(into site: ModelGaleraCluster, of bridge: ModelBridge, in agent: ProcessClock) {
        (self.site, self.bridge, self.agent) = (site, bridge, agent)
    }

    func fill(_ status: inout SiteDataReloadStatus) {}
    func reset() {}
    func prepareAttempt(of job: String?, from source: SiteSummary, into nodes: [PeerAddress]) {}

    func seedPosition(at node: PeerAddress) -> GTIDPosition? { nil }

    func receive(from other: Member, into nodes: [PeerAddress], mayResume: Bool) async throws -> GTIDPosition {
        let (rows, position) = try await snapshot(of: other)
        for contents in [[:], rows] { try await write(contents, at: site.node(at: nodes[0])) }
        record(.reload)
        return position
    }

    /// Compares at the first node, and writes the difference through Galera. Exports every row that it replaces as an
    /// insert, whether it is an orphan or only stale.
    func resync(
        from other: Member, into nodes: [PeerAddress], plan: SiteResyncPlan, didExport: @NodeLoop () throws -> Void
    ) async throws -> GTIDPosition {
        let (rows, position) = try await snapshot(of: other)
        let target: ModelGaleraNode = site.node(at: nodes[0])
        repeat {
            try await agent.sleep(for: site.world.duration(upTo: .seconds(1)))
        } while bridge.sites.contains { $0.galera === site && $0.isComparisonStalled }
        guard target.canCommit, target.catchUp() else { throw AgentError("\(target.name) cannot be compared") }
        try export(target.rows.filter { rows[$0.key] != $0.value }, asOrphans: plan.mayHaveOwnWrites)
        let hasComparedDamage: Bool = target.isDamaged
        try didExport()
        for contents in [target.rows.filter { rows[$0.key] == $0.value }, rows] {
            try await write(contents, at: target, removesDamage: hasComparedDamage)
        }
        record(.resync)
        return position
    }

    private func record(_ transfer: ModelTransfer) {
        bridge.sites.first { $0.galera === site }?.transfers.append(transfer)
    }

    private func export(_ rows: [Int: Int], asOrphans: Bool) throws {
        guard !rows.isEmpty, let node = bridge.sites.first(where: { $0.galera === site })?.node else { return }
        let events: [ByteBuffer] = rows.keys.sorted().map { id in
            ModelTransaction(
                gtid: GTID(domain: 0, server: 0, sequence: 1), changes: [ModelChange(id: id, after: rows[id])]
            ).events
        }
        let folder: OrphanExportFolder = OrphanExportFolder(
            directory: OrphanExportFolder.newDirectory(in: node.orphanDirectory, at: node.clock.date))
        try DurableFile.makeDirectory(folder.directory)
        try DurableFile.write(
            Array(buffer: BinlogFileBuilder.bytes(of: events)), to: folder.directory + "/binlog.000001")
        try folder.setState(asOrphans ? .open : .discarded)
    }

    private func snapshot(of other: Member) async throws -> (rows: [Int: Int], position: GTIDPosition) {
        guard let source = bridge.sites.first(where: { $0.id == other.id }), source.isResponsive
        else { throw AgentError("\(other.id) sends no copy") }
        let address: PeerAddress = try await source.call { [backend = source.backend] in try await backend.copySource()
        }
        try await agent.sleep(for: .zero)
        let donor: ModelGaleraNode = source.galera.node(at: address)
        guard donor.canCommit, donor.catchUp() else { throw AgentError("\(donor.name) sends no copy") }
        return (donor.rows, donor.disk.binlog.state.position)
    }

    /// - Parameter removesDamage: Whether the comparison has seen the node's damage. A full copy reads no old rows.
    private func write(_ contents: [Int: Int], at target: ModelGaleraNode, removesDamage: Bool = false) async throws {
        try await agent.sleep(for: site.world.duration(upTo: .seconds(1)))
        target.catchUp()
        let present: [Int] = target.rows.keys.filter { removesDamage || $0 != ModelGaleraNode.damagedRow }
        let changes: [ModelChange] = Set(contents.keys).union(present).sorted().map {
            ModelChange(id: $0, before: target.rows[$0], after: contents[$0])
        }
        try target.commit(ModelWriteSet(changes.filter { $0.before != $0.after }))
    }
}

extension ModelGaleraCluster {
    package func node(at address: PeerAddress) -> ModelGaleraNode {
        guard let node = nodes.first(where: { $0.address == address }) else {
            preconditionFailure("no node at \(address)")
        }
        return node
    }
}
