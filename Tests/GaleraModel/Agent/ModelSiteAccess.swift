import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import MariaDBWire
import Platform
import Replication
import WANLink

/// Connects an agent to the nodes of a model cluster. Their settings are always correct.
struct ModelSiteConnector: SiteConnector {
    let site: ModelGaleraCluster
    let agent: ProcessClock

    func node(at address: PeerAddress) -> any SiteNode { ModelSiteNode(site.node(at: address), from: agent) }
    func checkSettings(at addresses: [PeerAddress], of cluster: GaleraClusterIdentity?) -> [DiagnosticCheck] { [] }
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

    func receive(from other: Member, into nodes: [PeerAddress]) async throws -> GTIDPosition {
        guard let source = bridge.sites.first(where: { $0.id == other.id }), source.isResponsive,
            let donor = source.galera.nodes.first(where: \.canCommit)
        else { throw AgentError("\(other.id) sends no copy") }
        try await source.backend.skipLostBinlogs()
        donor.catchUp()
        let (rows, position) = (donor.rows, donor.disk.binlog.state.position)
        let target = site.node(at: nodes[0])
        for contents in [[:], rows] {
            try await agent.sleep(for: site.world.duration(upTo: .seconds(1)))
            target.catchUp()
            let changes = Set(contents.keys).union(target.rows.keys).sorted().map {
                ModelChange(id: $0, before: target.rows[$0], after: contents[$0])
            }
            try target.commit(ModelWriteSet(changes))
        }
        return position
    }
}

extension ModelGaleraCluster {
    fileprivate func node(at address: PeerAddress) -> ModelGaleraNode {
        guard let node = nodes.first(where: { $0.address == address }) else {
            preconditionFailure("no node at \(address)")
        }
        return node
    }
}
