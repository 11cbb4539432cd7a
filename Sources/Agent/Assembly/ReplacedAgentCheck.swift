import ClusterCore
import NIOCore
import Platform
import ReplicatedLog
import Replication
import WANLink

/// Keeps the old host of a replaced bridge agent from starting. It would fence the Galera nodes, or make them writable,
/// against the new agent.
struct ReplacedAgentCheck {
    let network: PeerNetwork
    let client: PeerRequestClient

    /// A site must start while its links are down, so the other members get little time to answer.
    private static let timeout: Duration = .seconds(2)

    @NodeLoop
    func run(_ log: LogMetadata) async throws {
        let own = log.identity
        guard let membership = log.membership?.membership, membership[own.number]?.galera != nil else { return }
        network.setIdentity(LocalHandshakeIdentity(clusterID: own.clusterID, number: own.number, id: own.nodeID))
        for member in membership.members where member.number != own.number {
            let result = await client.ask(.baseline(id: own.nodeID), member.address, within: Self.timeout)
            guard case .success(let answer) = result else { continue }
            guard answer.isRefusal(.replaced(id: own.nodeID)) else { return }
            throw AgentError(
                "\(own.nodeID) was replaced by a newer member of that name, and two agents must not manage one Galera cluster. "
                    + "Run `systemctl disable --now wolfscale` on this host. If this host is that member, and was restored from an "
                    + "older snapshot, move node.data_dir aside instead, and run `wolfscale join \(member.address)`")
        }
    }
}
