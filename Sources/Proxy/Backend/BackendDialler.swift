import Channels
import NIOCore
import NIOPosix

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
public struct DatabaseVisibleAddress: Sendable {
    public var address: String
    public init(address: String) { self.address = address }

    /// The host name that MariaDB assigns to clients of its Unix socket.
    static let socket = "localhost"
}

/// Connects by TCP, or by Unix socket to a database on the proxy's host.
public struct DirectDialler: BackendDialler {
    public var timeout: TimeAmount

    public init(timeout: TimeAmount = .seconds(2)) { self.timeout = timeout }

    public func connect(
        to address: BackendAddress, on eventLoop: any EventLoop,
        initializer: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>
    ) -> EventLoopFuture<any Channel> {
        let bootstrap = ClientBootstrap(group: eventLoop)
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
                            DatabaseVisibleAddress(address: DatabaseVisibleAddress.socket))
                    }
                }
                .connect(unixDomainSocketPath: socket)
        case .member: return eventLoop.makeFailedFuture(UnreachableBackendError(address: address))
        }
    }

    private static func writingDirectly(_ channel: any Channel) -> EventLoopFuture<Void> {
        channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(DirectSocketWriter()) }
    }
}

struct UnreachableBackendError: Error, CustomStringConvertible {
    var address: BackendAddress
    var description: String {
        "the database of \(address) listens on its own loopback only; set proxy.tunnel = true on all members, or let it listen "
            + "on an address that the others reach"
    }
}
