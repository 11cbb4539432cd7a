import APIModel
import ControlPlaneSupport
import Galera
import Orphans
import Platform
import Replication
import WANLink

/// Keeps the application's rows during a drill, on the disk of a site's agent. A restore takes two transactions.
@NodeLoop
final class ModelDrillSnapshotStore: DrillSnapshotStore {
    private unowned let site: ModelSite
    private let agent: ProcessClock
    let secondsLeft: Int? = nil

    init(of site: ModelSite, in agent: ProcessClock) { (self.site, self.agent) = (site, agent) }

    func save(from node: PeerAddress) async throws {
        site.drillSnapshot = try await reach(node).rows
    }

    func restore(into nodes: [PeerAddress], binlog: TemporaryBinlog?) async throws -> (
        counts: DrillStatus.Discarded, notes: [String]
    ) {
        guard let saved = site.drillSnapshot else { throw AgentError("the snapshot is missing") }
        for isLast in [false, true] {
            let node = try await reach(nodes[0])
            let changes = Set(saved.keys).union(node.rows.keys).sorted().filter { isLast || $0.isMultiple(of: 2) }
                .map { ModelChange(id: $0, before: node.rows[$0], after: saved[$0]) }.filter { $0.before != $0.after }
            if !changes.isEmpty { try node.commit(ModelWriteSet(changes)) }
        }
        return (DrillStatus.Discarded(), [])
    }

    func remove() { if !agent.isKilled { site.drillSnapshot = nil } }

    private func reach(_ address: PeerAddress) async throws -> ModelGaleraNode {
        try await agent.sleep(for: site.galera.world.duration(upTo: .seconds(1)))
        guard let node = site.nodes.first(where: { $0.address == address }), node.canCommit, node.catchUp() else {
            throw AgentError("\(address) does not answer")
        }
        return node
    }
}
