import ClusterCore
import DataTransfer
import Logging
import MariaDBClient
import Platform
import Probes
import ReplicatedLog
import Replication

/// Chooses the node whose rows an operation takes for those of the whole site. It is never one that an administrator has
/// disabled, or that the agent has quarantined.
@NodeLoop
final class ReferenceNodeChoice: GaleraSiteComponent {
    private let capture: BridgeBinlogCapture

    /// How long the donor of the previous copy may take to catch up.
    private static let donorWait: Duration = .seconds(10)

    init(_ capture: BridgeBinlogCapture) { self.capture = capture }

    var site: GaleraSite { capture.site }

    /// Why a node's rows may not be taken for the site's; nil if they may.
    static func objection(to node: MonitoredGaleraNode, at site: GaleraSite) -> String? {
        if site.service.isOutOfService(node) { return "\(node.name) is out of service" }
        // A quarantine concerns the old cluster, if the node has been bootstrapped anew.
        guard node.observation?.stateID == site.expected?.stateID else { return nil }
        return site.quarantine.reason(for: node).map { "\(node.name) is quarantined: \($0)" }
    }

    /// The synced nodes of a fenced site, starting with the one that is compared and written through.
    static func forWriting(among nodes: [MonitoredGaleraNode], at site: GaleraSite) throws -> [MonitoredGaleraNode] {
        let trusted: [MonitoredGaleraNode] = nodes.filter { objection(to: $0, at: site) == nil }
        guard let best = trusted.max(by: { $0.weight < $1.weight }) else {
            throw ServerControlError.wrongState(
                "no Galera node of this site can serve as the reference: "
                    + nodes.compactMap { objection(to: $0, at: site) }.joined(separator: "; ")
                    + ". Start another node, or run `wolfscale bridge enable` or `wolfscale bridge retry` to release one"
            )
        }
        return [best] + trusted.filter { $0 !== best } + nodes.filter { node in !trusted.contains { $0 === node } }
    }

    /// The node to copy by SQL: the one with the fewest clients. In a tie, prefers one that the bridge does not use.
    ///
    /// A node with fewer tables than another is skipped. A power cut may have taken a `.frm` file from it, and its
    /// snapshot would make the other site drop that table.
    func forSnapshot() async throws -> MonitoredGaleraNode {
        var best: (node: MonitoredGaleraNode, cost: (Int, Int, Int))?
        for node in syncedNodes where knowsPosition(node) {
            let clients: Int = try await node.connection.clientCount()
            let cost: (Int, Int, Int) = (-(try await tableCount(at: node)), clients, node.id == site.inUse ? 1 : 0)
            if best.map({ cost < $0.cost }) ?? true { best = (node, cost) }
        }
        guard let best else {
            throw ServerControlError.wrongState(
                """
                no Galera node of \(identity.nodeID) is synced and has proven GTIDs, so none can be copied; \
                `wolfscale status` there shows each node's state
                """)
        }
        return best.node
    }

    /// The node to copy physically. Load balancers avoid a donor, so the cluster's last synced node is never taken.
    func forStateTransfer() async throws -> MonitoredGaleraNode {
        let hasSpare: Bool = try await clock.wait(upTo: Self.donorWait, pollingEvery: .milliseconds(200)) {
            site.endpoints.count == 1 || syncedNodes.count >= 2
        }
        guard hasSpare else {
            throw DataTransferError(
                "a physical copy needs two synced Galera nodes, so that applications keep one while the other is the donor; start another node"
            )
        }
        return try await forSnapshot()
    }

    private var syncedNodes: [MonitoredGaleraNode] {
        site.endpoints.filter { $0.verdict.isSynced && Self.objection(to: $0, at: site) == nil }
    }

    /// 0 if the node has a table that cannot be read.
    private func tableCount(at node: MonitoredGaleraNode) async throws(SQLError) -> Int {
        do throws(SQLError) { return try await node.connection.contents(withSizes: false).tables } catch {
            // A lost connection to an intact node must not make a damaged one the best.
            guard error.isUnreadableTable else { throw error }
            let message: String = "avoiding \(node.name) for the snapshot: \(error)".addingRemedy(
                """
                That node has a table that cannot be read; see \
                /usr/share/doc/wolfscale/docs/bridge/runbook.md#a-table-is-damaged
                """)
            logger.warning("\(message)")
            return 0
        }
    }

    /// Whether a snapshot of the node would get the right position from its binlog.
    private func knowsPosition(_ node: MonitoredGaleraNode) -> Bool {
        if cluster.isLeader { return continuity.isInStep(node) || capture.isAttached && node.id == site.inUse }
        guard let seen = node.observation, let crash = seen.restarts.last(where: { $0.cause == .crash }) else {
            return true
        }
        return site.otherDomains.allSatisfy { domain in
            seen.logged(since: crash).contains { $0.domain == domain }
                || seen.binlogPosition[domain] == seen.position[domain]
        }
    }
}
