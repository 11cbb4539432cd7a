import ClusterCore
import NIOCore

/// The handshake reply that accepts a ``PeerHello``.
///
/// Layout, in network order: protocol u16, features u64, number u16 (0 = none yet), node id as length u16 and UTF-8.
/// Trailing bytes from later releases are ignored.
struct Welcome: Sendable, Equatable {
    /// The highest protocol version that both sides support.
    var protocolVersion: UInt16
    /// The optional features that both sides support.
    var features: LinkFeatures
    var number: NodeNumber?
    var id: String

    func write(to buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(protocolVersion, features.rawValue, number?.rawValue ?? 0)
        buffer.writeShortString(id)
    }

}

extension Welcome {
    init(from buffer: inout ByteBuffer) throws(HandshakeError) {
        guard let (version, features, number) = buffer.readMultipleIntegers(as: (UInt16, UInt64, UInt16).self),
            let id = buffer.readShortString(), PeerHello.supportedProtocols.contains(version)
        else { throw .malformed("welcome") }
        self.protocolVersion = version
        self.features = LinkFeatures(rawValue: features)
        self.number = NodeNumber(rawValue: number)
        self.id = id
    }
}
