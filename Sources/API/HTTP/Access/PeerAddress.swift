import NIOCore

/// Where a request comes from, classified for access control.
enum PeerAddress: Sendable, Hashable {
    /// A caller on this host: 127.0.0.0/8 or ::1.
    case loopback
    /// Root or the agent's own user, connected to the agent's Unix socket.
    case owner
    /// A reverse proxy on this host, acting for another client.
    case webServer
    /// A remote or unidentified caller.
    case elsewhere

    init(_ address: SocketAddress?) {
        switch address {
        case .v4, .v6: self = PeerAddress.isLoopback(address?.ipAddress ?? "") ? .loopback : .elsewhere
        case .unixDomainSocket, nil: self = .elsewhere
        }
    }

    /// - Parameter text: A numeric IP address. An IPv4-mapped IPv6 address begins with `::ffff:`.
    static func isLoopback(_ text: String) -> Bool {
        if text == "::1" { return true }
        let plain = text.hasPrefix("::ffff:") ? text.dropFirst(7) : text[...]
        let parts = plain.split(separator: ".", omittingEmptySubsequences: false)
        return parts.count == 4 && parts.allSatisfy { UInt8($0) != nil } && parts[0] == "127"
    }
}
