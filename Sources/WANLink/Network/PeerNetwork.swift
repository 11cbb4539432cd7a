import ClusterCore
import FoundationEssentials
import NIOCore
import NIOPosix

/// The transport between cluster members. It carries opaque payloads on one control connection and one bulk session per
/// peer and direction: a node sends on the connections that it dialled, and receives on those that it accepted.
/// Where only one side can open TCP connections, the other asks it for callbacks.
///
/// Bound to one event loop: all methods except ``start(_:identity:on:delegate:)`` and ``close()`` must be called on it,
/// and the delegate is called on it. `@unchecked Sendable` because all mutable state is confined to that loop.
public final class PeerNetwork: BulkLinkReceiverDelegate, @unchecked Sendable {
    public let eventLoop: any EventLoop
    public let configuration: Configuration
    /// The port really bound; differs from the configured one when that is 0.
    public private(set) var localPort = 0

    public private(set) var identity: LocalHandshakeIdentity?
    private(set) var delegate: (any PeerNetworkDelegate)?
    private var server: (any Channel)?
    private var links: [NodeNumber: PeerLink] = [:]
    private var requests: [ObjectIdentifier: OutgoingPeerRequest] = [:]
    var inviters: [PeerInviter] = []
    private(set) var isClosed = false
    /// The local backlog that reduces the peers' credit; see ``setBulk(heldBytes:obstacle:)``.
    private(set) var bulkHeldBytes = 0
    private(set) var bulkObstacle: String?
    /// The current TLS settings; nil if TLS is disabled.
    var security: PeerTLSContexts?
    public var isSecured: Bool { configuration.security != nil }
    var allowsEnrolment = false
    var tunnelRateLimit = TunnelOpenRateLimit()
    private(set) lazy var listener = PeerListener(network: self)

    private init(
        _ configuration: Configuration, identity: LocalHandshakeIdentity?, on eventLoop: any EventLoop,
        delegate: (any PeerNetworkDelegate)?
    ) {
        self.configuration = configuration
        security = configuration.security
        self.identity = identity
        self.eventLoop = eventLoop
        self.delegate = delegate
    }

    /// Binds the listener. May be called from any thread.
    ///
    /// - Parameters:
    ///   - identity: nil as long as the node belongs to no cluster; then only requests are answered and nothing is dialled.
    ///   - delegate: nil for a node that is still starting: see ``setDelegate(_:)``.
    /// - Returns: the network, or a ``PeerNetworkError`` of code `cannotBind`.
    public static func start(
        _ configuration: Configuration, identity: LocalHandshakeIdentity?, on eventLoop: any EventLoop,
        delegate: (any PeerNetworkDelegate)? = nil
    ) -> EventLoopFuture<PeerNetwork> {
        let network = PeerNetwork(configuration, identity: identity, on: eventLoop, delegate: delegate)
        return eventLoop.flatSubmit { network.listen() }
    }

    private func listen() -> EventLoopFuture<PeerNetwork> {
        let address = PeerAddress(host: configuration.bindHost, port: configuration.bindPort)
        let bound = ServerBootstrap(group: eventLoop, childGroup: eventLoop)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelOption(.backlog, value: 256)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.recvAllocator, value: SocketTuning.readBuffers)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try self.listener.accept(channel) }
            }
            .bind(host: address.host, port: address.port)
        return bound.map { channel in
            self.server = channel
            self.localPort = channel.localAddress?.port ?? address.port
            return self
        }
        .flatMapErrorThrowing { throw PeerNetworkError.cannotBind(address, $0) }
    }

    /// Sets the delegate. Without one the node can send requests, but refuses incoming ones.
    public func setDelegate(_ delegate: (any PeerNetworkDelegate)?) {
        eventLoop.assertInEventLoop()
        if !isClosed { self.delegate = delegate }
    }

    /// The refusal message for callers while the network has no delegate.
    var unavailableReason: String { isClosed ? "this node is shutting down" : "this node is still starting" }

    /// Why a member may not connect; nil when it may.
    func objection(to hello: PeerHello) -> String? {
        guard let delegate else { return unavailableReason }
        return delegate.peerNetwork(self, authorize: hello)
    }

    // MARK: Membership

    /// Sets the identity used in handshakes, once the node has joined. Changing it closes and redials all connections.
    public func setIdentity(_ identity: LocalHandshakeIdentity) {
        eventLoop.assertInEventLoop()
        guard identity != self.identity else { return }
        let isFirst = self.identity == nil
        self.identity = identity
        if !isFirst { redialAll(reason: "this node changed its identity") }
        for link in links.values { link.dial() }
    }

    /// Sets the peers to connect to, as `host:port` by member number, ignoring this node. Connections with removed
    /// peers are closed, and a changed address is redialled.
    public func setPeers(_ peers: [NodeNumber: String]) {
        eventLoop.assertInEventLoop()
        guard !isClosed else { return }
        let wanted = peers.filter { $0.key != identity?.number }
        for (peer, link) in links where wanted[peer] != link.address {
            end(link, reason: wanted[peer] == nil ? "no longer a peer" : "its address changed")
            if wanted[peer] == nil { listener.drop(peer, reason: "no longer a peer") }
        }
        for (peer, address) in wanted where links[peer] == nil {
            let link = PeerLink(to: peer, at: address, network: self)
            links[peer] = link
            link.dial()
        }
    }

    private func end(_ link: PeerLink, reason: String) {
        links[link.peer] = nil
        if link.stop() { delegate?.peerNetwork(self, disconnected: link.peer, reason: reason) }
    }

    private func redialAll(reason: String) {
        listener.closeAll(reason: reason)
        let addresses = links.mapValues(\.address)
        for link in links.values { end(link, reason: reason) }
        setPeers(addresses)
    }

    // MARK: Sending

    /// Sends a control payload immediately, or drops it if the connection is down or its queue is full.
    ///
    /// - Precondition: `payload` is at most ``Configuration/controlFrameBytesMax`` long.
    public func sendControl(_ payload: ByteBuffer, to peer: NodeNumber) {
        eventLoop.assertInEventLoop()
        precondition(payload.readableBytes <= configuration.controlFrameBytesMax, "control frame too long")
        links[peer]?.sendControl(payload)
    }

    /// Sends `parts` as one bulk payload.
    ///
    /// - Returns: false, and nothing is sent, when ``bulkCapacity(to:)`` is 0. A payload longer than the capacity is
    ///   taken: the queue overshoots its bound by one payload at most.
    /// - Precondition: the parts together are at most ``Configuration/bulkFrameBytesMax`` long.
    public func sendBulk(_ parts: [ByteBuffer], to peer: NodeNumber) -> Bool {
        eventLoop.assertInEventLoop()
        let length = parts.reduce(0) { $0 + $1.readableBytes }
        precondition(length <= configuration.bulkFrameBytesMax, "bulk frame of \(length) bytes is too long")
        return links[peer]?.bulk?.send(parts, bytes: length) ?? false
    }

    public func sendBulk(_ payload: ByteBuffer, to peer: NodeNumber) -> Bool { sendBulk([payload], to: peer) }

    /// How many bulk bytes can be sent to `peer`; 0 without a session, queue space or credit. The delegate's
    /// `bulkWritable` reports new capacity.
    public func bulkCapacity(to peer: NodeNumber) -> Int {
        eventLoop.assertInEventLoop()
        return links[peer]?.bulk?.capacity ?? 0
    }

    /// Reports how many received bulk bytes this node still holds, for example until they are on disk. The peers'
    /// credit shrinks accordingly.
    ///
    /// - Parameter obstacle: If set, no more credit is granted, and the senders receive this reason.
    public func setBulk(heldBytes: Int, obstacle: String? = nil) {
        eventLoop.assertInEventLoop()
        guard heldBytes != bulkHeldBytes || obstacle != bulkObstacle else { return }
        bulkHeldBytes = heldBytes
        bulkObstacle = obstacle
        listener.sendCredit()
    }

    /// The status of the link to `peer`; nil if it is not a peer.
    public func linkState(of peer: NodeNumber) -> PeerLinkStatus? {
        eventLoop.assertInEventLoop()
        return links[peer].map(PeerLinkStatus.init)
    }

    // MARK: Requests

    /// Sends a request to `address` (`host:port`) on a new connection. Works before this node has an identity.
    ///
    /// - Returns: The response, or a ``PeerNetworkError``. Code `refused` carries the other node's reason.
    public func request(_ payload: ByteBuffer, address: String, timeout: Duration) -> EventLoopFuture<ByteBuffer> {
        eventLoop.assertInEventLoop()
        let failure: PeerNetworkError
        if isClosed {
            failure = PeerNetworkError(.closed, "this node is shutting down")
        } else if payload.readableBytes > configuration.controlFrameBytesMax {
            failure = PeerNetworkError(.tooLarge, "a request of \(payload.readableBytes) bytes is too long")
        } else if let peer = PeerAddress(address), peer.port != 0 {
            let link: PeerLink? = links.values.first { $0.address == address }
            let route: PeerRoute = link?.route ?? invitationRoute(to: address) ?? .direct(peer)
            return request(payload, to: address, by: route, timeout: TimeAmount(timeout))
        } else {
            failure = PeerNetworkError(
                .badAddress, "\(address.printable) is not host:port", remedy: "for example db1:7654")
        }
        return eventLoop.makeFailedFuture(failure)
    }

    /// Lets the requests to `address` that are still connecting use a route that has just become available.
    func rerouteRequests(to address: String, by route: PeerRoute) {
        for request in requests.values where request.address == address { request.reroute(by: route) }
    }

    private func request(
        _ payload: ByteBuffer, to address: String, by route: PeerRoute, timeout: TimeAmount
    ) -> EventLoopFuture<ByteBuffer> {
        let promise = eventLoop.makePromise(of: ByteBuffer.self)
        let request = OutgoingPeerRequest(payload, to: address, promise: promise)
        let id = ObjectIdentifier(request)
        requests[id] = request
        let hello = PeerHello(
            purpose: .request, clusterID: identity?.clusterID ?? "", number: identity?.number, id: identity?.id ?? "",
            to: nil)
        request.start(
            hello, by: route, limits: configuration.limits, timeout: timeout, on: eventLoop,
            protect: security?.protect(dialled:for:))
        promise.futureResult.assumeIsolated().whenComplete { [weak self] _ in self?.requests[id] = nil }
        return promise.futureResult
    }

    // MARK: Shutdown

    /// Closes the listener and all connections. Thread-safe and idempotent.
    public func close() -> EventLoopFuture<Void> {
        eventLoop.flatSubmit { self.closeOnLoop() }
    }

    private func closeOnLoop() -> EventLoopFuture<Void> {
        isClosed = true
        for link in links.values { _ = link.stop() }
        links = [:]
        for inviter in inviters { inviter.stop() }
        for request in requests.values { request.cancel() }
        listener.closeAll(reason: "this node is shutting down")
        delegate = nil
        guard let server else { return eventLoop.makeSucceededVoidFuture() }
        server.close(promise: nil)
        return server.closeFuture
    }

    /// All open connections that use TLS.
    var secureConnections: [PeerConnection] {
        (listener.connections + links.values.flatMap(\.connections)).filter { $0.secured != nil }
    }

    var acceptedCount: Int { listener.connections.count }

    /// Whether a connection is open that `peer` has dialled.
    func hasConnections(from peer: NodeNumber) -> Bool {
        listener.controlConnection(from: peer) != nil || listener.receiver(from: peer)?.isConnected == true
    }

    /// How connections to `peer` are opened; nil for an unknown peer or an invalid address.
    func route(to peer: NodeNumber) -> PeerRoute? { links[peer]?.route }

    // MARK: For the listener

    func deliver(bulk payload: ByteBuffer, from peer: NodeNumber) {
        delegate?.peerNetwork(self, bulk: payload, from: peer)
    }

    func tunnelTarget(for hello: PeerHello) -> TunnelTarget {
        delegate?.peerNetwork(self, tunnelFor: hello) ?? .refused(unavailableReason)
    }

    /// Skips the reconnect backoff for a peer that has just connected to this node.
    func redialNow(_ peer: NodeNumber, after purpose: PeerConnectionPurpose) {
        links[peer]?.peerConnected(for: purpose)
    }
}

extension PeerNetwork {
    /// Connects to a member's database through that member's agent, on a connection to its peer port. May be called from any
    /// thread; the channel belongs to `eventLoop`.
    ///
    /// - Parameters:
    ///   - purpose: `.tunnel` for the database itself, `.copy` for a copy of it, `.api` for the member's HTTP API.
    ///   - initializer: adds the handlers that talk to the database, before anything is read.
    ///   - opened: called on `eventLoop`, before the database's first bytes, with the address that the database sees.
    /// - Returns: the channel, or a ``PeerNetworkError``.
    public func openTunnel(
        to peer: NodeNumber, on eventLoop: any EventLoop, for purpose: PeerConnectionPurpose = .tunnel,
        initializer: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>,
        opened: @escaping @Sendable (_ channel: any Channel, _ address: String) -> Void
    ) -> EventLoopFuture<any Channel> {
        self.eventLoop.flatSubmit { self.tunnelRoute(to: peer, purpose) }.hop(to: eventLoop).flatMap { route in
            let promise = eventLoop.makePromise(of: (any Channel).self)
            OutboundPeerTunnel(route, promise: promise, opened: opened).start(on: eventLoop, initializer: initializer)
            return promise.futureResult
        }
    }

    private func tunnelRoute(to peer: NodeNumber, _ purpose: PeerConnectionPurpose) -> EventLoopFuture<
        TunnelDialParameters
    > {
        func fail(_ reason: String) -> EventLoopFuture<TunnelDialParameters> {
            eventLoop.makeFailedFuture(PeerNetworkError(.cannotConnect, reason))
        }
        guard let me = identity, let route = route(to: peer) else {
            return fail("member \(peer) is not known here")
        }
        guard let wait = tunnelRateLimit.take(peer.rawValue, now: .now()) else {
            return fail(
                """
                too many tunnels to member \(peer) are being opened; try again, and let applications reuse their \
                connections
                """)
        }
        let parameters = TunnelDialParameters(
            route: route,
            hello: PeerHello(purpose: purpose, clusterID: me.clusterID, number: me.number, id: me.id, to: peer),
            limits: configuration.limits, security: security,
            wantedID: delegate?.peerNetwork(self, idOf: peer))
        guard wait > .zero else { return eventLoop.makeSucceededFuture(parameters) }
        return eventLoop.scheduleTask(in: wait) { parameters }.futureResult
    }
}

extension PeerNetwork {
    /// Replaces the certificates for new connections, and closes connections whose peer is no longer trusted. Call it
    /// on the event loop.
    ///
    /// - Parameter allowsEnrolment: Whether callers without a certificate may request one.
    public func setSecurity(_ security: PeerTLSContexts, allowsEnrolment: Bool, now: Date = Date()) {
        eventLoop.assertInEventLoop()
        let hasLostAuthority = self.security.map(security.trustsAll) != true
        self.security = security
        self.allowsEnrolment = allowsEnrolment
        for connection in secureConnections where hasLostAuthority {
            guard let certificate = connection.secured?.peer, !security.stillTrusts(certificate) else { continue }
            connection.close(reason: "its certificate's CA is no longer trusted")
        }
        closeExpired(now: now)
    }

    /// Closes connections whose peer certificate has expired or is rejected by `objection`. Call it on the event loop.
    public func closeExpired(now: Date = Date(), objection: (CertificateDetails) -> String? = { _ in nil }) {
        eventLoop.assertInEventLoop()
        guard security != nil else { return }
        for connection in secureConnections {
            guard let certificate = connection.secured?.peer,
                let reason = certificate.validityProblem(at: now)?.message ?? objection(certificate)
            else { continue }
            connection.close(reason: reason)
        }
    }
}
