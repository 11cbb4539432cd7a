import Channels
import ClusterCore
import MariaDBWire
import NIOCore
import NIOPosix
import Synchronization
import TLS

/// Opens connections to databases: by TCP, by Unix socket, or through the agent's tunnel to another member.
public protocol BackendDialler: Sendable {
    /// - Parameter initializer: Adds the channel handlers, before anything is read.
    func connect(
        to address: BackendAddress, on eventLoop: any EventLoop,
        initializer: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>
    ) -> EventLoopFuture<any Channel>
}

/// A pipeline event with the source address that the database sees, if that is not the connection's local address. It
/// is fired before the database's first bytes.
public struct SourceAddressSeenByBackend: Sendable {
    public var address: String
    public init(address: String) { self.address = address }

    /// The host name that MariaDB assigns to clients of its Unix socket.
    static let socket = "localhost"
}

/// Connects by TCP, or by Unix socket to a database on the proxy's host.
public struct DirectBackendDialler: BackendDialler {
    public var timeout: TimeAmount

    public init(timeout: TimeAmount = .seconds(2)) { self.timeout = timeout }

    public func connect(
        to address: BackendAddress, on eventLoop: any EventLoop,
        initializer: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>
    ) -> EventLoopFuture<any Channel> {
        let bootstrap = ClientBootstrap.resolving(on: eventLoop)
            .connectTimeout(timeout)
            .channelOption(.writeBufferWaterMark, value: ProxyBufferLimits.waterMark)
            .channelOption(.recvAllocator, value: ProxyBufferLimits.reads)
            .channelOption(.maxMessagesPerRead, value: ProxyBufferLimits.messagesPerRead)
        switch address {
        case .tcp(let host, let port):
            return TCPKeepalive.toDatabase(bootstrap)
                .channelOption(.tcpOption(.tcp_nodelay), value: 1)
                .channelInitializer { channel in
                    Self.writingDirectly(channel).flatMap { initializer(channel) }
                }
                .connect(host: host, port: port)
        case .local(let socket, _, _):
            return
                bootstrap
                .channelInitializer { channel in
                    Self.writingDirectly(channel).flatMap { initializer(channel) }.map {
                        channel.pipeline.fireUserInboundEventTriggered(
                            SourceAddressSeenByBackend(address: SourceAddressSeenByBackend.socket))
                    }
                }
                .connect(unixDomainSocketPath: socket)
        case .member: return eventLoop.makeFailedFuture(LoopbackOnlyBackendError(address: address))
        }
    }

    private static func writingDirectly(_ channel: any Channel) -> EventLoopFuture<Void> {
        channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(DirectSocketWriter()) }
    }
}

struct LoopbackOnlyBackendError: Error, CustomStringConvertible {
    var address: BackendAddress
    var description: String {
        "the database of \(address) listens on its own loopback only; set proxy.tunnel = true on all members, or let it listen "
            + "on an address that the others reach"
    }
}

/// How connections to databases are encrypted (`proxy.database_tls`). There is no fallback to plain text.
public final class DatabaseTLS: Sendable {
    public enum Trust: Sendable {
        /// Accepts any certificate, which only protects against passive eavesdropping.
        case anybody
        /// Accepts certificates signed by a CA in this PEM file, without checking the host name.
        case authority(String)
        /// Verifies the CA and that the certificate names the dialled host or IP address. Nil uses the system's CAs.
        case name(authority: String?)
    }

    private let trust: Trust
    private let tls: Mutex<TLSContext>

    /// For accounts with `REQUIRE SSL`, on connections that would otherwise have no TLS of their own.
    static let forAccounts = try? DatabaseTLS(.anybody)

    /// Creates a client context that requires TLS 1.2 or later.
    public init(_ trust: Trust) throws(ProxySetupError) {
        tls = Mutex(try Self.makeContext(trust))
        self.trust = trust
    }

    /// Reloads the CA certificates, with blocking I/O. On failure the old ones stay in use.
    public func reload() throws(ProxySetupError) {
        let fresh = try Self.makeContext(trust)
        tls.withLock { $0 = fresh }
    }

    private static func makeContext(_ trust: Trust) throws(ProxySetupError) -> TLSContext {
        let accepted: TLSContext.Trust =
            switch trust {
            case .anybody: .anybody
            case .authority(let file): .signed(by: .path(file))
            case .name(let file): .signedForHost(by: file.map(TrustedCAs.path) ?? .system())
            }
        do { return try TLSContext(nil, trusting: accepted, from: .v12) } catch {
            throw .tls("the proxy can't load the CA certificates for databases: \(error); check proxy.database_tls_ca")
        }
    }

    /// Starts TLS on a database connection. Later writes are held until the handshake completes.
    func encrypt(_ context: ChannelHandlerContext, to address: BackendAddress) throws {
        var name: String?
        switch address {
        case .tcp(let host, _), .local(_, let host, _): if IPAddress(host) == nil { name = host }
        case .member:
            // This TLS session runs inside the tunnel, which is itself encrypted between the members.
            let handler = try TLSHandler(dialling: nil, with: tls.withLock { $0 })
            return try context.pipeline.syncOperations.addHandler(handler, position: .before(context.handler))
        }
        // Without a host name, the certificate is checked against the peer's IP address.
        let handler = try TLSHandler(dialling: name, with: tls.withLock { $0 })
        try DirectSocketWriter.addNearestToSocket(handler, to: context.pipeline.syncOperations)
    }
}

extension MySQLErrorPacket {
    /// The error for a TLS failure towards the database. It avoids the client library's TLS error code, because clients
    /// reject such codes (2000 and up) from a server.
    static func withoutTLS(_ reason: String) -> MySQLErrorPacket {
        MySQLErrorPacket(
            code: 1105, sqlState: "HY000",
            message:
                "The proxy can't reach the database by TLS, as proxy.database_tls or the account's REQUIRE SSL demands: \(reason)"
        )
    }
}
