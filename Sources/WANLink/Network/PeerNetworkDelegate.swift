import ClusterCore
import NIOCore

/// Callbacks from a ``PeerNetwork``, all on its event loop.
///
/// The network retains its delegate until ``PeerNetwork/close()`` completes. Without one it refuses callers as still
/// starting.
public protocol PeerNetworkDelegate: AnyObject, Sendable {
    func peerNetwork(_ network: PeerNetwork, control payload: ByteBuffer, from peer: NodeNumber)

    /// Delivers a bulk payload. It may be a slice of a large read buffer, so copy small parts that are kept for long.
    func peerNetwork(_ network: PeerNetwork, bulk payload: ByteBuffer, from peer: NodeNumber)

    /// The control connection and the bulk session to the peer are both up.
    func peerNetwork(_ network: PeerNetwork, connected peer: NodeNumber)

    /// The control connection or bulk session to a connected peer broke, so unacknowledged payloads may be lost.
    /// Control payloads still flow if only the bulk session broke.
    func peerNetwork(_ network: PeerNetwork, disconnected peer: NodeNumber, reason: String)

    /// All connections with the peer are closed and its port refuses new ones: its process has exited, or a firewall
    /// rejects them. Called again after each failed dial.
    func peerNetwork(_ network: PeerNetwork, processEnded peer: NodeNumber)

    /// More than half of the peer's bulk queue is free again. Also called when the link comes up.
    func peerNetwork(_ network: PeerNetwork, bulkWritable peer: NodeNumber)

    /// Authorizes a connection from a member. The hello's cluster id and target have been checked; its number and id
    /// are the caller's claims.
    ///
    /// - Returns: nil to accept, or the reason for refusal, which both sides log.
    func peerNetwork(_ network: PeerNetwork, authorize hello: PeerHello) -> String?

    /// The `node.id` of a member, if known. Its TLS certificate must carry that name.
    func peerNetwork(_ network: PeerNetwork, idOf peer: NodeNumber) -> String?

    /// The local endpoint, database or HTTP API, to which an authorized member's tunnel should connect.
    func peerNetwork(_ network: PeerNetwork, tunnelFor hello: PeerHello) -> TunnelTarget

    /// Opens a stream with a copy of this node's database for an authorized member.
    func peerNetwork(_ network: PeerNetwork, copyFor hello: PeerHello) -> DatabaseCopyResponse

    /// Answers a request from a node that need not be a member. A failure's description is sent as the refusal.
    ///
    /// - Parameter hello: The caller. Its number and id are claims. With TLS, ``PeerHello/certificate`` is verified, or
    ///   nil if the caller has none yet.
    func peerNetwork(_ network: PeerNetwork, request: ByteBuffer, from hello: PeerHello) -> EventLoopFuture<ByteBuffer>
}
