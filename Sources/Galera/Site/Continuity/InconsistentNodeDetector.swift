import Probes

/// Finds the nodes that have rejoined their cluster by IST from a position that the cluster never gave them.
/// (Decision 58)
///
/// A bootstrap from a node that is behind uses the following seqnos again. Galera compares only the UUID and the seqno,
/// so it admits a node that was ahead as soon as the cluster has passed it. That node keeps its old transactions, and
/// never gets the new ones that have their seqnos.
struct InconsistentNodeDetector: Codable, Sendable, Equatable {
    private struct Node: Codable, Sendable, Equatable {
        /// The node's binlogs when it was last seen as a member. An SST replaces the binlogs that this describes.
        var lastSeen: BinlogSyncPoint
        /// The highest seqno that the node can have from this cluster; nil until it has left.
        var seqnoMax: UInt64?
        var isInconsistent: Bool = false

        private enum CodingKeys: String, CodingKey {
            case seqnoMax, isInconsistent
            case lastSeen = "run"
        }

        /// Whether the node has restarted with its old data, and with a seqno that the cluster has not given it.
        func startedAhead(_ seen: GaleraObservation) -> Bool {
            guard lastSeen.nodeID != seen.nodeID, lastSeen.describes(seen), let start = seen.startPosition, let seqnoMax
            else {
                return false
            }
            return start.stateID == seen.stateID && start.seqno > seqnoMax
        }
    }

    /// By `host:port`.
    private var nodes: [String: Node] = [:]
    /// The newest view that a node has reported, and the ids of its members.
    private var viewID: UInt64 = 0
    private var members: Set<String> = []
    /// The members that were joining while an inconsistent node was a donor, and may have got its rows.
    private var suspectJoiners: Set<String> = []
    /// The nodes that have run in the cluster while it lacked its own logged writes. Status then advises a bootstrap from
    /// another node.
    private var setBackNodes: Set<String> = []

    func isInconsistent(_ name: String) -> Bool { nodes[name]?.isInconsistent == true }

    /// Takes a node's rows for those of the cluster, so that all others need an SST.
    mutating func trustOnly(_ name: String) {
        for other in nodes.keys { nodes[other]?.isInconsistent = other != name }
    }

    /// Call this with each probe of a node that has the site's cluster UUID.
    mutating func observe(_ seen: GaleraObservation, at name: String) {
        let listed: Set<String> = Set(seen.members?.map(\.id) ?? [])
        guard seen.isPrimaryComponent, listed.contains(seen.nodeID), let view = seen.view else { return }
        if members.isDisjoint(with: listed), !setBackNodes.contains(name), nodes[name]?.startedAhead(seen) == true {
            // The right node is bootstrapped now. The others have used up its seqnos, if only for changes of membership.
            for other in exchange(&setBackNodes, with: []) { nodes[other]?.isInconsistent = true }
        }
        advance(to: view, with: listed)
        var node: Node = Node(lastSeen: BinlogSyncPoint(seen, at: 0))
        if let known = nodes[name], known.lastSeen.nodeID == seen.nodeID || known.lastSeen.describes(seen) {
            node.isInconsistent = known.isInconsistent || known.startedAhead(seen)
        } else {
            node.isInconsistent = suspectJoiners.contains(seen.nodeID)
        }
        nodes[name] = node
        if node.isInconsistent, seen.isDonor {
            suspectJoiners.formUnion(listed.subtracting(nodes.values.compactMap(\.lastSeen.nodeID)))
        }
    }

    /// Records whether the running cluster lacks its own logged writes.
    mutating func noteCluster(isSetBack: Bool) {
        let running: [String] = nodes.filter { $1.lastSeen.nodeID.map(members.contains) == true }.map(\.key)
        setBackNodes = isSetBack ? setBackNodes.union(running) : []
    }

    /// Limits the seqno of each node that may have left the cluster since the last known view.
    private mutating func advance(to view: GaleraView, with listed: Set<String>) {
        let isSameCluster: Bool = !members.isDisjoint(with: listed)
        if isSameCluster, view.id <= viewID { return }
        let departed: Set<String> = members.subtracting(listed)
        // Otherwise there was a bootstrap, or any of the absent nodes may have joined and left again.
        let areAllChangesKnown: Bool =
            isSameCluster && view.id - viewID <= members.symmetricDifference(listed).count
            && departed.isSubset(of: nodes.values.compactMap(\.lastSeen.nodeID))
        for (name, node) in nodes {
            guard let id = node.lastSeen.nodeID, areAllChangesKnown ? departed.contains(id) : !listed.contains(id)
            else {
                continue
            }
            nodes[name]?.seqnoMax = max(view.seqno, 1) - 1
        }
        (viewID, members) = (view.id, listed)
        suspectJoiners.formIntersection(listed)
    }
}
