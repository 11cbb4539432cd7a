import ClusterCore
import NIOCore
import ReplicatedLog

/// What goes over a control connection: a word of Raft's, or a report for `/cluster`.
package enum PeerMessage {
    private static let raftTag: UInt8 = 1
    private static let reportTag: UInt8 = 2
    private static let tokensTag: UInt8 = 3
    private static let membershipTag: UInt8 = 4
    private static let rebuildTag: UInt8 = 5

    case raft(ByteBuffer)
    case report(ByteBuffer)
    /// All of the HTTP API's tokens, for a member whose reports say that it knows others.
    case tokens(ByteBuffer)
    /// The committed membership, for a member whose reports say that it knows an older one.
    case membership(ByteBuffer)
    /// An administrator wants that member's database replaced by a copy.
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
