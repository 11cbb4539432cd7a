import NIOCore

/// The source and destination of a client's TCP connection, as the client sees them.
struct ConnectionEnds: Hashable, Sendable {
    var source: IPAddress
    var sourcePort: UInt16
    var destination: IPAddress
    var destinationPort: UInt16
}

extension ConnectionEnds {
    /// The endpoints of an accepted connection; nil if it is not TCP.
    init?(accepted channel: any Channel) {
        guard let remote = channel.remoteAddress, let local = channel.localAddress,
            let source = IPAddress(remote), let destination = IPAddress(local)
        else { return nil }
        self.init(
            source: source, sourcePort: UInt16(truncatingIfNeeded: remote.port ?? 0), destination: destination,
            destinationPort: UInt16(truncatingIfNeeded: local.port ?? 0))
    }
}
