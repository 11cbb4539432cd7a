import Channels
import ClusterCore
import Logging
import NIOCore

/// Manages incoming connections from members and joining nodes.
///
/// All state is confined to the event loop.
final class PeerListener: PeerConnectionDelegate {
    private weak var network: PeerNetwork?
    private let logger: Logger
    private let acceptedMax: Int
    private var accepted: [ObjectIdentifier: PeerConnection] = [:]
    private var controlConnections: [NodeNumber: PeerConnection] = [:]
    private var receivers: [NodeNumber: BulkLinkReceiver] = [:]
    private var garbageLimiter: LogLineRateLimiter
    private var refusalLimiter: LogLineRateLimiter
    private var fullLimiter: LogLineRateLimiter
    private var gate = PreAuthConnectionLimiter()
    private let tunnels: TunnelServer
    let callbacks: CallbackRequests

    init(network: PeerNetwork) {
        self.network = network
        self.logger = network.configuration.logger
        self.acceptedMax = network.configuration.acceptedConnectionsMax
        let limiter = LogLineRateLimiter(interval: network.configuration.warningInterval)
        (garbageLimiter, refusalLimiter, fullLimiter) = (limiter, limiter, limiter)
        tunnels = TunnelServer(on: network.eventLoop, logger: logger, limiter: limiter)
        callbacks = CallbackRequests(on: network.eventLoop)
    }

    /// Sets up the pipeline of an accepted channel. Throws if the connection limit is reached.
    func accept(_ channel: any Channel) throws {
        guard let network, accepted.count - tunnels.count < acceptedMax else {
            fullLimiter.warn(
                logger,
                """
                \(acceptedMax) connections are open to the peer listener, a further one is closed. Allow only the \
                members' hosts to reach this port in the firewall
                """)
            throw PeerNetworkError(.refused, "too many connections")
        }
        let connection = PeerConnection(acceptedBy: self, limits: network.configuration.limits)
        try pass(connection, from: channel.remoteAddress?.ipAddress ?? "")
        let detector: CallbackDetector = CallbackDetector { [weak connection, callbacks] preamble, socket in
            connection?.disown()
            callbacks.arrived(preamble, socket: socket)
        }
        do {
            try channel.pipeline.syncOperations.addHandlers(connection.socketWriter, FlushReentrancyGuard(), detector)
            try network.security?.protect(accepted: channel, for: connection, allowsEnrolment: network.allowsEnrolment)
            try channel.pipeline.syncOperations.addHandler(connection)
        } catch {
            gate.leave(ObjectIdentifier(connection))
            throw error
        }
        accepted[ObjectIdentifier(connection)] = connection
        // Clean up through `closeFuture`, which also completes for a channel that never became active.
        channel.closeFuture.assumeIsolated().whenComplete { [weak self] _ in self?.forget(connection) }
    }

    private func pass(_ connection: PeerConnection, from host: String) throws {
        switch gate.arrive(ObjectIdentifier(connection), from: host) {
        case .admit(.none): break
        case .admit(.some(let oldest)):
            accepted[oldest]?.close(reason: "too many connections that do not belong to members")
        case .refuse:
            fullLimiter.warn(
                logger,
                """
                \(host) connects too often, a further connection is closed. If that host is no member, block it from \
                the peer port in the firewall
                """)
            throw PeerNetworkError(.refused, "too many connections")
        }
    }

    func controlConnection(from peer: NodeNumber) -> PeerConnection? { controlConnections[peer] }
    /// The newest invitation of the node that advertises `address`.
    func invitation(from address: String) -> PeerConnection? {
        accepted.values.filter { $0.isEstablished && $0.hello?.advertisedAddress == address }
            .max { $0.establishedAt ?? .distantPast < $1.establishedAt ?? .distantPast }
    }

    func receiver(from peer: NodeNumber) -> BulkLinkReceiver? { receivers[peer] }

    /// Sends updated flow control credit to every peer.
    func sendCredit() { for receiver in receivers.values { receiver.sendCredit() } }

    var connections: [PeerConnection] { Array(accepted.values) }

    /// Closes the incoming connections of a removed peer.
    func drop(_ peer: NodeNumber, reason: String) {
        controlConnections[peer]?.close(reason: reason)
        receivers.removeValue(forKey: peer)?.abandon(reason: reason)
        tunnels.drop(peer, reason: reason)
    }

    func closeAll(reason: String) { for connection in accepted.values { connection.close(reason: reason) } }

    private func forget(_ connection: PeerConnection) {
        gate.leave(ObjectIdentifier(connection))
        guard accepted.removeValue(forKey: ObjectIdentifier(connection)) != nil else { return }
        callbacks.carrierClosed(connection)
        guard let hello = connection.hello else { return }
        if hello.purpose.isTunnel { return tunnels.peerClosed(connection) }
        guard let peer = hello.number else { return }
        if hello.purpose == .bulk { receivers[peer]?.remove(connection) }
        if controlConnections[peer] === connection { controlConnections[peer] = nil }
    }

    // MARK: PeerConnectionOwner

    func connection(_ connection: PeerConnection, validate hello: PeerHello) -> PeerHelloValidator.Verdict {
        guard let network else { return .refusal("this node is shutting down") }
        var verdict = PeerHelloValidator.validate(hello, me: network.identity)
        if connection.secured != nil, let reason = PeerCertificateValidator.objection(to: hello) {
            verdict = .refusal(reason)
        }
        let needsAuthorization: Bool = hello.purpose != .request && hello.purpose != .invitation
        if case .welcome = verdict, needsAuthorization, let reason = network.objection(to: hello) {
            verdict = .refusal(reason)
        }
        if case .welcome = verdict, let reason = tunnelObjection(to: hello, network) {
            verdict = .refusal(reason)
        }
        if case .refusal(let reason) = verdict {
            let who = "\(hello.id.printable) (member \(hello.number?.description ?? "none")) at \(hello.remoteAddress)"
            refusalLimiter.warn(
                logger,
                """
                refused a \(hello.purpose) connection from \(who): \(reason.printable). If that host is yours, see \
                /usr/share/doc/wolfscale/docs/run/security.md#a-new-host-is-refused
                """)
        }
        return verdict
    }

    /// The reason to refuse a tunnel to the database or the API; nil to accept it, and for other connections.
    private func tunnelObjection(to hello: PeerHello, _ network: PeerNetwork) -> String? {
        guard hello.purpose == .tunnel || hello.purpose == .api else { return nil }
        let tunnelsMax = network.configuration.tunnelsMax
        guard tunnels.count < tunnelsMax else { return "\(tunnelsMax) tunnels to this node's database are open" }
        guard case .refused(let reason) = network.tunnelTarget(for: hello) else { return nil }
        return reason
    }

    func connectionEstablished(_ connection: PeerConnection) {
        guard let network, let hello = connection.hello else { return }
        if let address = hello.advertisedAddress {
            logger.info("\(hello.id.printable) has invited this node; its address is \(address.printable)")
            if let route = network.invitationRoute(to: address) { network.rerouteRequests(to: address, by: route) }
            return
        }
        if hello.purpose != .request { gate.leave(ObjectIdentifier(connection)) }
        if hello.purpose == .copy || hello.purpose == .seed {
            let copy = network.delegate?.peerNetwork(network, copyFor: hello)
            return tunnels.open(connection, copy: copy ?? .refused(network.unavailableReason))
        }
        guard let peer = hello.number else { return }
        switch hello.purpose {
        case .control:
            controlConnections[peer]?.close(reason: "replaced by a newer connection from the same member")
            controlConnections[peer] = connection
        case .bulk:
            let receiver =
                receivers[peer]
                ?? BulkLinkReceiver(
                    from: peer, network: network, frameBytesMax: network.configuration.bulkFrameBytesMax,
                    windowBytes: network.configuration.windowBytes, payloads: network.configuration.payloads,
                    logger: logger)
            receivers[peer] = receiver
            receiver.add(connection)
        case .tunnel, .api: return tunnels.open(connection, to: network.tunnelTarget(for: hello))
        case .request, .copy, .seed, .invitation: return
        }
        logger.debug("\(hello.purpose) connection from member \(peer) at \(hello.remoteAddress) is up")
        network.redialNow(peer, after: hello.purpose)
    }

    func connection(_ connection: PeerConnection, received frame: PeerFrame) {
        guard let network, let hello = connection.hello else { return }
        guard let delegate = network.delegate else {
            if hello.purpose == .request { connection.refuse(network.unavailableReason) }
            return
        }
        switch (hello.purpose, hello.number) {
        case (.control, .some(let peer)): delegate.peerNetwork(network, control: frame.payload, from: peer)
        case (.bulk, .some(let peer)): receivers[peer]?.received(frame.payload, on: connection)
        case (.request, _): answer(frame.payload, on: connection, network: network, delegate: delegate)
        case (.tunnel, .some), (.copy, .some), (.api, .some), (.seed, _):
            tunnels.received(frame.payload, on: connection)
        case (.control, .none), (.bulk, .none), (.tunnel, .none), (.copy, .none), (.api, .none), (.invitation, _):
            connection.close(reason: "no member number")
        }
    }

    private func answer(
        _ request: ByteBuffer, on connection: PeerConnection, network: PeerNetwork, delegate: any PeerNetworkDelegate
    ) {
        let bytesMax = network.configuration.controlFrameBytesMax
        guard let hello = connection.hello else { return }
        delegate.peerNetwork(network, request: request, from: hello)
            .hop(to: network.eventLoop).assumeIsolated().whenComplete { result in
                switch result {
                case .success(let response) where response.readableBytes <= bytesMax:
                    connection.sendLast(.response, response, reason: "answered")
                case .success(let response):
                    connection.refuse("the answer of \(response.readableBytes) bytes is longer than \(bytesMax)")
                case .failure(let error): connection.refuse("\(error)")
                }
            }
    }

    func connectionWritable(_ connection: PeerConnection) { tunnels.peerWritable(connection) }

    func connectionClosed(_ connection: PeerConnection, reason: String) {
        guard let hello = connection.hello else {
            garbageLimiter.warn(
                logger,
                """
                closed a connection from \(connection.remoteAddress): \(reason). If that host is a member, read its \
                agent's log; otherwise block it from the peer port
                """)
            return
        }
        guard hello.purpose != .request, !hello.purpose.isTunnel, connection.establishedAt != nil,
            let peer = hello.number
        else { return }
        logger.debug(
            "\(hello.purpose) connection from member \(peer) at \(connection.remoteAddress) is down: \(reason)")
    }
}

/// Limits incoming connections that are not yet authenticated as members.
///
/// At the limit it evicts the oldest connection of the host that has the most, so that a flood displaces itself and
/// members can still reconnect.
struct PreAuthConnectionLimiter {
    enum Verdict: Equatable {
        case admit(evicting: ObjectIdentifier?)
        /// The host exceeds its connection rate. Handshakes use CPU on the event loop that also handles commits.
        case refuse
    }

    let connectionsMax: Int
    let perHostAndSecondMax: Int
    /// The unauthenticated connections, oldest first.
    private var waiting: [(id: ObjectIdentifier, host: String)] = []
    private var arrivals: [String: Int] = [:]
    private var second = NIODeadline.uptimeNanoseconds(0)

    init(connectionsMax: Int = 128, perHostAndSecondMax: Int = 200) {
        self.connectionsMax = connectionsMax
        self.perHostAndSecondMax = perHostAndSecondMax
    }

    var count: Int { waiting.count }

    mutating func arrive(_ id: ObjectIdentifier, from host: String, now: NIODeadline = .now()) -> Verdict {
        if now - second >= .seconds(1) || arrivals.count > 4_096 {
            second = now
            arrivals.removeAll(keepingCapacity: true)
        }
        arrivals[host, default: 0] += 1
        guard arrivals[host, default: 0] <= perHostAndSecondMax else { return .refuse }
        var evicted: ObjectIdentifier?
        if waiting.count >= connectionsMax, let index = victim() { evicted = waiting.remove(at: index).id }
        waiting.append((id, host))
        return .admit(evicting: evicted)
    }

    /// Stops counting a connection that has authenticated as a member or has closed.
    mutating func leave(_ id: ObjectIdentifier) { waiting.removeAll { $0.id == id } }

    private func victim() -> Int? {
        var counts: [String: Int] = [:]
        for one in waiting { counts[one.host, default: 0] += 1 }
        let most = counts.values.max()
        return waiting.firstIndex { counts[$0.host] == most }
    }
}
