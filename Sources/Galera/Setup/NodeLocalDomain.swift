import ClusterCore
import Probes

/// The `gtid_domain_id` of a Galera node. It is for the node's local transactions, which Galera does not replicate.
enum NodeLocalDomain {
    private static func preferred(cluster: UInt32, node: Int) -> UInt32 {
        cluster &* 1_000 &+ UInt32(clamping: node + 1)
    }

    static func isLocal(_ domain: UInt32, ofAny clusters: Set<UInt32>) -> Bool {
        domain > 1_000 && clusters.contains(domain / 1_000)
    }

    /// A new `gtid_domain_id`, by node name, for each node that has the default, the cluster's or another node's. A node
    /// may get back a domain that only it has written in.
    static func changes(_ nodes: [SurveyedNode], cluster: UInt32) -> [String: UInt32] {
        var taken = Set(nodes.flatMap { $0.seen.slavePosition.gtids.map(\.domain) + [$0.seen.localDomain] })
        var kept: Set<UInt32> = [0, cluster]
        var changes: [String: UInt32] = [:]
        for (index, node) in nodes.enumerated()
        where !node.seen.isOrdinaryServer && !kept.insert(node.seen.localDomain).inserted {
            let others = nodes.filter { $0.name != node.name }.flatMap { $0.seen.position.gtids.map(\.domain) }
            var domain = preferred(cluster: cluster, node: index)
            while others.contains(domain) || !taken.insert(domain).inserted { domain &+= 1 }
            changes[node.name] = domain
        }
        return changes
    }
}
