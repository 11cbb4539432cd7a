import ClusterCore
import NIOCore
import Proxy
import ReplicatedLog
import WANLink

/// Reaches other members' databases through their agents, and all others directly.
struct TunnelDialler: BackendDialler {
    let network: PeerNetwork
    private let direct = DirectDialler()

    init(network: PeerNetwork) { self.network = network }

    func connect(
        to address: BackendAddress, on eventLoop: any EventLoop,
        initializer: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>
    ) -> EventLoopFuture<any Channel> {
        guard case .member(let number) = address, let member = NodeNumber(rawValue: number) else {
            return direct.connect(to: address, on: eventLoop, initializer: initializer)
        }
        return network.openTunnel(to: member, on: eventLoop, initializer: initializer) { channel, seen in
            channel.pipeline.fireUserInboundEventTriggered(DatabaseVisibleAddress(address: seen))
        }
    }
}
