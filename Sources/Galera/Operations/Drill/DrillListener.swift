import Config
import NIOCore
import NIOPosix
import Platform
import WANLink

/// The address of a drill's test clients. It forwards their connections to a node of the site, byte for byte.
///
/// A node's own address leads to production once the site has taken over. This one exists only while the drill is open.
@NodeLoop
final class DrillListener {
    /// Returns the node for a new client; nil to refuse the client.
    typealias NodeChoice = @NodeLoop @Sendable () -> PeerAddress?

    private let configuration: Configuration
    private var listener: (any Channel)?
    private var clients: [ObjectIdentifier: any Channel] = [:]

    private nonisolated static let connectTimeout: TimeAmount = .seconds(5)

    init(_ configuration: Configuration) { self.configuration = configuration }

    /// Where test clients connect; nil while the listener is closed.
    var address: PeerAddress? { listener?.localAddress?.port.map { PeerAddress(host: ownHost, port: $0) } }

    private var ownHost: String {
        PeerAddress(configuration.advertisedAddress(port: 1))?.host ?? configuration.peerBinding.host
    }

    /// - Parameter port: 0 for any free port.
    func open(port: Int, node: @escaping NodeChoice) async throws {
        let host: String = configuration.peerBinding.host
        do {
            listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .childChannelOption(.socketOption(.so_keepalive), value: 1)
                .childChannelOption(.autoRead, value: false)
                .childChannelInitializer { client in
                    NodeLoop.enqueue { self.accept(client, for: node()) }
                    return client.eventLoop.makeSucceededVoidFuture()
                }
                .bind(host: host, port: port).get()
        } catch {
            throw AgentError(
                "cannot listen for test clients on port \(port) of \(host): \(error). Free that port, or change "
                    + "galera.drill_port")
        }
    }

    /// Stops listening, and disconnects all clients.
    func close() {
        listener.take()?.close(promise: nil)
        for client in clients.values { client.close(promise: nil) }
    }

    private func accept(_ client: any Channel, for node: PeerAddress?) {
        guard listener != nil, var node, clients.count < configuration.proxy.maxConnections else {
            return client.close(promise: nil)
        }
        // A client on another host must not get the accounts that are meant for the node's own host.
        if node.isLoopback, !configuration.peerBinding.isLoopback { node.host = ownHost }
        let id: ObjectIdentifier = ObjectIdentifier(client)
        clients[id] = client
        client.closeFuture.whenComplete { _ in NodeLoop.enqueue { self.clients[id] = nil } }
        Self.forward(client, to: node, namesClient: configuration.proxy.proxyProtocolToServer)
    }

    /// - Parameter namesClient: Whether the node gets the client's address in a PROXY header.
    private nonisolated static func forward(_ client: any Channel, to node: PeerAddress, namesClient: Bool) {
        ClientBootstrap(group: client.eventLoop)
            .connectTimeout(connectTimeout)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelInitializer { $0.pipeline.addHandler(ByteForwarder(to: client)) }
            .connect(host: node.host, port: node.port)
            .flatMap { (server: any Channel) -> EventLoopFuture<Void> in
                client.closeFuture.whenComplete { _ in server.close(promise: nil) }
                if namesClient { server.writeAndFlush(ByteBuffer(string: proxyHeader(of: client)), promise: nil) }
                return client.pipeline.addHandler(ByteForwarder(to: server))
            }
            .flatMap { client.setOption(.autoRead, value: true) }
            .whenFailure { _ in client.close(promise: nil) }
    }

    private nonisolated static func proxyHeader(of client: any Channel) -> String {
        guard let source = client.remoteAddress, let target = client.localAddress,
            let sourceHost = source.ipAddress, let targetHost = target.ipAddress
        else { return "PROXY UNKNOWN\r\n" }
        let family: String = source.protocol == .inet6 ? "TCP6" : "TCP4"
        return "PROXY \(family) \(sourceHost) \(targetHost) \(source.port ?? 0) \(target.port ?? 0)\r\n"
    }
}

/// Writes all that its channel reads to another channel on the same event loop.
private final class ByteForwarder: ChannelDuplexHandler, Sendable {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    private let peer: any Channel

    init(to peer: any Channel) { self.peer = peer }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        peer.writeAndFlush(unwrapInboundIn(data), promise: nil)
    }

    /// Reads on only when the peer has taken the earlier bytes, which bounds the buffers.
    func read(context: ChannelHandlerContext) {
        if peer.isWritable { return context.read() }
        let channel: any Channel = context.channel
        peer.writeAndFlush(ByteBuffer()).whenSuccess { channel.read() }
    }

    /// The last bytes may be the server's error message, so the peer is closed after them.
    func channelInactive(context: ChannelHandlerContext) {
        peer.writeAndFlush(ByteBuffer()).whenComplete { [peer] _ in peer.close(promise: nil) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}
