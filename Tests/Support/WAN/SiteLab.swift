import Foundation
import Glibc

/// Three ordinary servers at each of the sites east and west, and a witness at a third place if wanted.
public struct SiteLab {
    public let cluster: LabCluster

    /// Starts them; east is primary.
    ///
    /// - Parameter wan: With three sites; nil: all on loopback.
    public init(_ cluster: LabCluster, witness: Bool, wan: PacketWAN? = nil) throws {
        self.cluster = cluster
        let places = [("east", "voter", 3), ("west", "learner", 3), ("cloud", "witness", witness ? 1 : 0)]
        for (index, (site, role, count)) in places.enumerated() {
            for _ in 0..<count {
                try cluster.addNode(
                    host: wan?.address(index + 1) ?? "127.0.0.1", prefix: wan?.prefix(index + 1) ?? [],
                    more: [
                        "node": ["site = \"\(site)\"", "role = \"\(role)\""],
                        "cluster": ["site_takeover = \(role == "witness")"],
                    ])
            }
        }
        try cluster.start(cluster.nodes.count)
        try Workload.prepare(cluster)
    }

    public func hosts(_ site: String) -> [LabNode] { Array(cluster.nodes[site == "east" ? 0..<3 : 3..<6]) }

    public func burn(_ site: String) {
        for node in hosts(site) { node.signalAgent(SIGKILL) }
        for node in hosts(site) { node.signalDatabase(SIGKILL) }
        for node in hosts(site) { node.endAgent(SIGKILL) }
    }

    /// Starts its hosts, and agrees that those with writes of their own are replaced by copies.
    public func bringBack(_ site: String) throws {
        for node in hosts(site) { try node.start(.again) }
        for node in hosts(site) {
            try Lab.eventually("\(node.id) stands by", within: .seconds(240), every: .milliseconds(200)) {
                let (status, leader) = (try node.status(), try cluster.leader())
                if status.database.state == "diverged" { try cluster.command(leader, ["rebuild", node.id, "--yes"]) }
                return status.node.role == "learner" && status.database.state == "replica"
            }
        }
        try cluster.waitUntilComplete(allowingLag: true)
    }

    public func requireVoters(at site: String) throws {
        let wanted = Set(hosts(site).map(\.id))
        try Lab.eventually("\(wanted.sorted()) vote") {
            let answer = try cluster.leader().http("GET", "/cluster/nodes")
            let list = try JSONSerialization.jsonObject(with: answer.body) as? [[String: Any]] ?? []
            let voters = Set(list.filter { $0["role"] as? String == "voter" }.compactMap { $0["id"] as? String })
            guard voters == wanted else { throw LabError("\(voters.sorted()) vote") }
            return true
        }
    }

    public func waitUntilTakesOverByItself(_ site: String) throws {
        for node in hosts(site) + cluster.nodes[6...] {
            try Lab.eventually("\(node.id) says that \(site) would take over", every: .milliseconds(200)) {
                try cluster.command(node, ["members"]).contains("can take over, by itself")
            }
        }
    }
}
