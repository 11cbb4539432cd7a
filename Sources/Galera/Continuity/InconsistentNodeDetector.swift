import Probes

/// Finds the nodes that have rejoined their cluster by IST from a position that the cluster never gave them.
/// (Decision 58)
///
/// A bootstrap from a node that is behind uses the following seqnos again. Galera compares only the UUID and the seqno,
/// so it admits a node that was ahead as soon as the cluster has passed it. That node keeps its old transactions, and
/// never gets the new ones that have their seqnos.
struct InconsistentNodeDetector: Codable, Sendable, Equatable {
    private struct Node: Codable, Sendable, Equatable {
        /// The node's last known run as a member. An SST replaces the binlogs that this describes.
        var run: BinlogMark
        /// The highest seqno that the node can have from this cluster; nil until it has left.
        var seqnoMax: UInt64?
        var isInconsistent: Bool = false
    }

    /// By `host:port`.
    private var nodes: [String: Node] = [:]
    /// The newest view that a node has reported, and the ids of its members.
    private var viewID: UInt64 = 0
    private var members: Set<String> = []

    func isInconsistent(_ name: String) -> Bool { nodes[name]?.isInconsistent == true }

    mutating func forget(_ name: String) { nodes[name] = nil }

    /// Call this with each probe of a node that has the site's cluster UUID.
    mutating func observe(_ seen: GaleraObservation, at name: String) {
        let listed: Set<String> = Set(seen.members?.map(\.id) ?? [])
        guard seen.isPrimaryComponent, listed.contains(seen.nodeID), let view = seen.view else { return }
        advance(to: view, with: listed)
        var node: Node = Node(run: BinlogMark(seen, at: 0))
        if let known = nodes[name] {
            if known.run.nodeID == seen.nodeID {
                node.isInconsistent = known.isInconsistent
            } else if known.run.describes(seen) {
                node.isInconsistent = known.isInconsistent || seen.started(after: known.seqnoMax ?? .max)
            }
        }
        nodes[name] = node
    }

    /// Limits the seqno of each node that may have left the cluster since the last known view.
    private mutating func advance(to view: GaleraView, with listed: Set<String>) {
        let isSameCluster: Bool = !members.isDisjoint(with: listed)
        if isSameCluster, view.id <= viewID { return }
        let departed: Set<String> = members.subtracting(listed)
        // Otherwise there was a bootstrap, or any of the absent nodes may have joined and left again.
        let areAllChangesKnown: Bool =
            isSameCluster && view.id - viewID <= members.symmetricDifference(listed).count
            && departed.isSubset(of: nodes.values.compactMap(\.run.nodeID))
        for (name, node) in nodes {
            guard let id = node.run.nodeID, areAllChangesKnown ? departed.contains(id) : !listed.contains(id) else {
                continue
            }
            nodes[name]?.seqnoMax = max(view.seqno, 1) - 1
        }
        (viewID, members) = (view.id, listed)
    }
}

extension GaleraObservation {
    /// Whether the node started with a later seqno of its present cluster UUID.
    fileprivate func started(after seqno: UInt64) -> Bool {
        startPosition.map { $0.stateID == stateID && $0.seqno > seqno } ?? false
    }
}
