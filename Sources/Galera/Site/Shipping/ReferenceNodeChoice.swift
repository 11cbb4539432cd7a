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
    private struct Candidate {
        let node: MonitoredGaleraNode
        let tables: Int
        let clients: Int
        let isInUse: Bool
        /// Whether the node is known to have wrong rows.
        let differs: Bool

        var cost: (Int, Int, Int, Int) { (differs ? 1 : 0, -tables, clients, isInUse ? 1 : 0) }
    }

    private let capture: BridgeBinlogCapture

    /// How long a node may take to catch up after an SST, and to have its GTIDs proven.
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
    /// snapshot would make the other site drop that table. So is a node with wrong rows, unless all have them.
    func forSnapshot() async throws -> MonitoredGaleraNode {
        try await awaitNodes { syncedNodes.contains(where: knowsPosition) }
        return try await candidates()[0].node
    }

    /// The nodes that can be copied, the best first; never empty.
    private func candidates() async throws -> [Candidate] {
        var candidates: [Candidate] = []
        for node in syncedNodes where knowsPosition(node) {
            let clients: Int = try await node.connection.clientCount()
            let tables: Int = try await tableCount(at: node)
            let differs: Bool = site.memory.differences?.known.contains { $0.differing.contains(node.name) } == true
            candidates.append(
                Candidate(
                    node: node, tables: tables, clients: clients, isInUse: node.id == site.inUse, differs: differs))
        }
        guard !candidates.isEmpty else {
            throw ServerControlError.wrongState(
                """
                no Galera node of \(identity.nodeID) is synced and has proven GTIDs, so none can be copied; \
                `wolfscale status` there shows each node's state
                """)
        }
        return candidates.sorted { $0.cost < $1.cost }
    }

    /// The node to copy physically. Load balancers avoid a donor, so the cluster's last synced node is never taken.
    func forStateTransfer() async throws -> MonitoredGaleraNode {
        // A node that has just become synced may be the only one without clients.
        try await awaitNodes { hasSpare && !syncedNodes.isEmpty && syncedNodes.allSatisfy(knowsPosition) }
        guard hasSpare else {
            throw DataTransferError(
                "a physical copy needs two synced Galera nodes, so that applications keep one while the other is the donor; start another node"
            )
        }
        return try selectableDonor(among: try await candidates())
    }

    /// The best node that Galera selects when it is asked for it by name. A donor pauses its writes, so a node with
    /// clients never stands in for one without.
    private func selectableDonor(among candidates: [Candidate]) throws -> MonitoredGaleraNode {
        let best: Candidate = candidates[0]
        guard let other = best.node.observation?.donorSelectedInstead else { return best.node }
        let substitute: Candidate? = candidates.first {
            $0.node.observation?.donorSelectedInstead == nil && $0.tables == best.tables && $0.differs == best.differs
                && ($0.clients == 0 || best.clients > 0)
        }
        if let substitute { return substitute.node }
        throw DataTransferError(
            """
            \(best.node.label) cannot be the donor, because Galera takes the first node whose name begins with the \
            requested one, and that is \(other.name) (\(other.address)). Give each node a wsrep_node_name with which no \
            other node's begins, and restart the renamed nodes
            """)
    }

    /// Returns when the condition holds, or after ``donorWait``.
    private func awaitNodes(until condition: @NodeLoop () -> Bool) async throws {
        _ = try await clock.wait(upTo: Self.donorWait, pollingEvery: .milliseconds(200), until: condition)
    }

    private var hasSpare: Bool { site.endpoints.count == 1 || syncedNodes.count >= 2 }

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

extension GaleraObservation {
    /// The member that Galera would make the donor if it were asked for this node; nil if that is this node. Galera takes
    /// the first member, in the order of their ids, whose name begins with the requested one.
    var donorSelectedInstead: GaleraMember? {
        let first: GaleraMember? = members?.filter { $0.name.utf8.starts(with: nodeName.utf8) }.min { $0.id < $1.id }
        return first?.id == nodeID ? nil : first
    }
}
