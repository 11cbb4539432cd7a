import Glibc

/// A loopback port that drops each connection attempt without an answer, as a firewall does. Its queue is kept full.
public final class DroppingPort: Sendable {
    public let port: Int
    private let sockets: [CInt]

    public init() throws {
        let sockets = (0..<2).map { _ in socket(AF_INET, CInt(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0) }
        var address = sockaddr_in()
        (address.sin_family, address.sin_addr.s_addr) = (sa_family_t(AF_INET), UInt32(0x7F00_0001).bigEndian)
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isReady = withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(sockets[0], $0, length) == 0 && listen(sockets[0], 0) == 0
                    && getsockname(sockets[0], $0, &length) == 0 && connect(sockets[1], $0, length) == 0
            }
        }
        (self.sockets, port) = (sockets, Int(UInt16(bigEndian: address.sin_port)))
        guard isReady else { throw LabError("cannot make a port that drops connections: errno \(errno)") }
    }

    deinit { for socket in sockets { close(socket) } }

    public var address: String { "127.0.0.1:\(port)" }
}
