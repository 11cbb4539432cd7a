import ClusterCore
import NIOCore
import NIOPosix
import Platform
import WANLink

/// The links to the other members: `PeerNetwork` in production, an in-memory network in tests.
@NodeLoop
package protocol PeerTransport: Sendable {
    var localPort: Int { get }
    var isSecured: Bool { get }
    func setPeers(_ addresses: [NodeNumber: String])
    func linkState(of peer: NodeNumber) -> LinkState?
    func sendControl(_ payload: ByteBuffer, to peer: NodeNumber)
    func sendBulk(_ parts: [ByteBuffer], to peer: NodeNumber) -> Bool
    func bulkCapacity(to peer: NodeNumber) -> Int
    func setBulk(heldBytes: Int, obstacle: String?)
    func call(_ address: String, with payload: ByteBuffer, timeout: Duration) async throws -> ByteBuffer
    /// Opens a connection on which `peer` sends a copy of its database to `handler`.
    func openCopy(from peer: NodeNumber, handler: any ChannelHandler & Sendable) async throws -> any Channel
}

extension PeerNetwork: PeerTransport {
    package func call(_ address: String, with payload: ByteBuffer, timeout: Duration) async throws -> ByteBuffer {
        try await eventLoop.flatSubmit { self.request(payload, address: address, timeout: timeout) }.get()
    }

    package func openCopy(from peer: NodeNumber, handler: any ChannelHandler & Sendable) async throws -> any Channel {
        try await openTunnel(
            to: peer, on: MultiThreadedEventLoopGroup.singleton.next(), for: .copy,
            initializer: { $0.pipeline.addHandler(handler) }, opened: { _, _ in }
        ).get()
    }
}
