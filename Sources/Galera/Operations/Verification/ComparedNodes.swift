import ClusterCore
import Probes
import Replication

/// The two Galera nodes of a comparison: those in use at the primary site and a standby site, or another node in place of
/// one of them. A difference is then that node's.
struct ComparedNodes {
    enum Replacement {
        case primary(MonitoredGaleraNode)
        case standby(String)
    }

    let standby: Member
    var replacement: Replacement?

    /// The address of the node that replaces one in use.
    var endpoint: String? {
        switch replacement {
        case .primary(let node): node.name
        case .standby(let name): name
        case nil: nil
        }
    }

    var primaryNode: MonitoredGaleraNode? { if case .primary(let node) = replacement { node } else { nil } }

    /// The member whose site has the differences.
    func memberID(primary: String) -> String { primaryNode == nil ? standby.id : primary }

    /// Names the compared node, for messages. Nodes at different sites may have the same address.
    func place(primary: String) -> String {
        endpoint.map { "the node \($0) of \(memberID(primary: primary))" } ?? standby.id
    }

    /// Directs a request to the standby site's node in this pair.
    func addressed(_ request: SiteComparisonRequest) -> SiteComparisonRequest {
        if case .standby(let name) = replacement { .atNode(name, request) } else { request }
    }
}

/// Chooses the nodes whose rows a verification compares besides those in use. It is stored, so that restarts do not keep
/// a node from its turn.
struct NodeRotation: Codable, Sendable, Equatable {
    private var last: String = ""
    /// The nodes that differed when they were last compared. Every verification compares them again.
    var differing: Set<String> = []

    /// - Parameter advances: Whether the next node gets its turn.
    mutating func choose(from places: [String], advances: Bool) -> Set<String> {
        guard advances, let next = places.filter({ $0 > last }).min() ?? places.min() else { return differing }
        last = next
        return differing.union([next])
    }
}

extension MonitoredGaleraNode {
    /// Why this node cannot be compared with the one in use; nil if it can.
    var comparisonObstacle: String? {
        if defect?.cause.kind == .misnumbered { return "its GTIDs differ from those of its cluster" }
        return verdict.isSynced ? nil : "it is \(verdict.rawValue)"
    }
}
