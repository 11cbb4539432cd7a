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
    func linkState(of peer: NodeNumber) -> PeerLinkStatus?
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

/// A message on the control connection between two members.
package enum PeerMessage {
    private static let raftTag: UInt8 = 1
    private static let reportTag: UInt8 = 2
    private static let tokensTag: UInt8 = 3
    private static let membershipTag: UInt8 = 4
    private static let rebuildTag: UInt8 = 5

    case raft(ByteBuffer)
    case report(ByteBuffer)
    /// All API tokens, sent to a member that reports a different token fingerprint.
    case tokens(ByteBuffer)
    /// The committed membership, sent to a member that reports an older one.
    case membership(ByteBuffer)
    /// An administrator's request to rebuild the receiver's database.
    case rebuild(ByteBuffer)

    static func encode(raft message: ByteBuffer) -> ByteBuffer { tagged(raftTag, message) }
    static func encode(report: ByteBuffer) -> ByteBuffer { tagged(reportTag, report) }
    package static func encode(tokens: ByteBuffer) -> ByteBuffer { tagged(tokensTag, tokens) }
    static func encode(membership: ByteBuffer) -> ByteBuffer { tagged(membershipTag, membership) }
    package static func encode(rebuild options: ByteBuffer) -> ByteBuffer { tagged(rebuildTag, options) }

    package init?(_ payload: ByteBuffer) {
        var payload = payload
        switch payload.readInteger(as: UInt8.self) {
        case Self.raftTag: self = .raft(payload)
        case Self.reportTag: self = .report(payload)
        case Self.tokensTag: self = .tokens(payload)
        case Self.membershipTag: self = .membership(payload)
        case Self.rebuildTag: self = .rebuild(payload)
        default: return nil
        }
    }

    private static func tagged(_ tag: UInt8, _ body: ByteBuffer) -> ByteBuffer {
        var buffer = ByteBuffer()
        buffer.reserveCapacity(1 + body.readableBytes)
        buffer.writeInteger(tag)
        buffer.writeImmutableBuffer(body)
        return buffer
    }
}
