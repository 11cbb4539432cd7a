import ClusterCore
import Logging
import NIOCore

/// The outgoing connections to one peer: a control connection and the streams of a bulk session.
///
/// If one stream breaks, all are redialled as a new session, and the network's delegate resends what the peer lacks.
///
/// All state is confined to the event loop.
final class PeerLink: BulkLinkSenderDelegate {
    let peer: NodeNumber
    let address: String
    private(set) var droppedControlFrames: UInt64 = 0
    /// Since when both the control connection and the bulk session have been usable.
    private(set) var connectedSince: NIODeadline?
    /// How many times the link has been established.
    private(set) var connectCount = 0

    private weak var network: PeerNetwork?
    private var control: PeerDialler?
    private var streams: [PeerDialler] = []
    private var session = UInt64.random(in: .min ... .max)
    private(set) var bulk: BulkLinkSender?
    /// Whether the peer opens this link's connections, because dialling it has failed while it could dial this node.
    private(set) var usesCallbacks: Bool = false
    /// Whether the peer was connected when the control connection's last dial began. An earlier dial may have found
    /// it still starting, so its failure says nothing about the path.
    private var peerWasConnectedAtDial: Bool = false
    private var brokenHandshakes: Int = 0

    /// How long a dial may take before callbacks are tried, if the peer offers them.
    private static let directDialTimeMax: TimeAmount = .seconds(1)
    private static let brokenHandshakesMax: Int = 12

    init(to peer: NodeNumber, at address: String, network: PeerNetwork) {
        self.peer = peer
        self.address = address
        self.network = network
        guard let address = PeerAddress(address) else {
            network.configuration.logger.error(
                """
                member \(peer) has the address \(address.printable), which is not host:port; correct \
                node.advertise_address there, and restart that agent
                """)
            return
        }
        let configuration = network.configuration
        func dialler(_ purpose: PeerConnectionPurpose) -> PeerDialler {
            PeerDialler(
                purpose, to: peer, at: address, limits: configuration.limits, on: network.eventLoop,
                logger: configuration.logger, owner: self)
        }
        control = dialler(.control)
        streams = (0..<min(max(configuration.streams, 1), BulkStreamID.countMax)).map { _ in dialler(.bulk) }
        bulk = BulkLinkSender(configuration.bulkSettings, on: network.eventLoop, owner: self)
    }

    private var diallers: [PeerDialler] { (control.map { [$0] } ?? []) + streams }
    var controlConnection: PeerConnection? { control?.connection }
    /// The established bulk connections.
    var bulkConnections: [PeerConnection] { streams.compactMap(\.connection) }
    var isBulkUp: Bool { bulk?.isReady ?? false }
    var connections: [PeerConnection] { diallers.compactMap(\.connection) }
    var lastFailure: (reason: String, cause: LinkFailureCause)? { diallers.lazy.compactMap(\.lastFailure).first }

    /// How to open tunnels and requests. While the link is up, they use the peer's IP address, so that they work while
    /// DNS is down.
    var route: PeerRoute? {
        if let callbackRoute { return callbackRoute }
        let connected: PeerAddress? = usesCallbacks ? nil : controlConnection?.directAddress
        return (connected ?? PeerAddress(address)).map(PeerRoute.direct)
    }

    private var callbackRoute: PeerRoute? { usesCallbacks ? network?.callbackRoute(from: peer) : nil }

    /// The route of the next dial; nil for a direct one.
    func callbackRoute(for dialler: PeerDialler) -> PeerRoute? {
        guard dialler === control else { return callbackRoute }
        peerWasConnectedAtDial = network?.callbackRoute(from: peer) != nil
        usesCallbacks = usesCallbacks && peerWasConnectedAtDial
        return callbackRoute
    }

    /// The limit for a direct dial, if it is shorter than usual. A firewall drops a dial without an answer.
    var directDialTimeout: TimeAmount? {
        controlConnection == nil && network?.callbackRoute(from: peer) != nil ? Self.directDialTimeMax : nil
    }

    /// The peer has connected to this node, so neither a backoff nor a dial from before is worth waiting for.
    func peerConnected(for purpose: PeerConnectionPurpose) {
        if purpose == .control, !usesCallbacks { control?.abandonDial() }
        dial()
    }

    func dial() { for dialler in diallers { dialler.dial() } }

    /// Closes all outgoing connections and returns whether the link was up.
    func stop() -> Bool {
        for dialler in diallers { dialler.stop() }
        bulk?.close()
        defer { connectedSince = nil }
        return connectedSince != nil
    }

    func sendControl(_ payload: ByteBuffer) {
        guard let connection = controlConnection else { return }
        guard connection.capacity > 0 else {
            droppedControlFrames += 1
            return
        }
        connection.send(.control, [payload])
    }

    // MARK: Dialler callbacks

    var security: PeerTLSContexts? { network?.security }

    func objection(to welcome: PeerHelloReply, on connection: PeerConnection) -> String? {
        guard let secured = connection.secured, let network else { return nil }
        return PeerCertificateValidator.objection(
            to: welcome, certificate: secured.peer, wanted: network.delegate?.peerNetwork(network, idOf: peer))
    }

    func makeHello(_ dialler: PeerDialler) -> PeerHello? {
        guard let me = network?.identity else { return nil }
        let stream = streams.firstIndex { $0 === dialler }.map {
            BulkStreamID(session: session, index: UInt8($0), count: UInt8(streams.count))
        }
        return PeerHello(
            purpose: dialler.purpose, clusterID: me.clusterID, number: me.number, id: me.id, to: peer, stream: stream)
    }

    func diallerUp(_ dialler: PeerDialler) {
        guard dialler.purpose == .bulk else {
            brokenHandshakes = 0
            if usesCallbacks {
                network?.configuration.logger.notice(
                    "\(address) cannot be dialled, so it opens the connections of this link")
                dial()
            }
            return connectIfUp()
        }
        guard dialler.connection?.welcome?.features.contains(.bulkSessions) == true else {
            dialler.connection?.close(
                reason: "the peer's release is too old for this node's bulk connections; upgrade it")
            return
        }
        let connections = bulkConnections
        if connections.count == streams.count { bulk?.open(connections) }
    }

    func dialler(_ dialler: PeerDialler, received frame: PeerFrame) {
        if frame.type == .credit { bulk?.received(credit: frame.payload) }
        guard frame.type == .callback else { return }
        let connected: PeerAddress? = usesCallbacks ? nil : dialler.connection?.directAddress
        if let address = connected ?? PeerAddress(address) { network?.callBack(frame, at: address) }
    }

    func diallerWritable(_ dialler: PeerDialler) { if dialler.purpose == .bulk { bulk?.advance() } }

    /// A connection could not be established. The control connection then tries the other route, and the rest follow.
    ///
    /// - Parameter mayBeTransient: The connection was opened, and broke during its handshake. That also happens on a
    ///   path that works, but always behind a forwarder whose target is closed.
    func diallerFailed(_ dialler: PeerDialler, mayBeTransient: Bool) {
        guard dialler === control, peerWasConnectedAtDial else { return }
        brokenHandshakes = mayBeTransient ? brokenHandshakes + 1 : 0
        if mayBeTransient, !usesCallbacks, brokenHandshakes < Self.brokenHandshakesMax { return }
        usesCallbacks = !usesCallbacks && network?.callbackRoute(from: peer) != nil
        guard let callbackRoute else { return }
        for stream in streams { stream.abandonDial() }
        network?.rerouteRequests(to: address, by: callbackRoute)
    }

    /// A dial failed because nothing listens at the peer's address. The dialler retries automatically.
    func diallerRefused(_ dialler: PeerDialler) {
        guard connections.isEmpty, let network, !network.hasConnections(from: peer) else { return }
        network.delegate?.peerNetwork(network, processEnded: peer)
    }

    /// An established connection closed. The dialler reconnects automatically.
    func diallerDown(_ dialler: PeerDialler, reason: String) {
        if dialler.purpose == .bulk { beginNewSession(after: dialler) } else { usesCallbacks = false }
        guard connectedSince != nil, let network else { return }
        connectedSince = nil
        network.delegate?.peerNetwork(network, disconnected: peer, reason: reason)
    }

    /// Starts a new bulk session and redials its streams. `broken` redials automatically after its backoff.
    private func beginNewSession(after broken: PeerDialler?) {
        session = UInt64.random(in: .min ... .max)
        bulk?.close()
        for stream in streams where stream !== broken {
            stream.stop()
            stream.dial()
        }
    }

    private func connectIfUp() {
        guard controlConnection != nil, isBulkUp, connectedSince == nil, let network else { return }
        connectedSince = .now()
        connectCount += 1
        network.delegate?.peerNetwork(network, connected: peer)
        // The delegate may have closed the link in its `connected` callback.
        if connectedSince != nil { network.delegate?.peerNetwork(network, bulkWritable: peer) }
    }

    // MARK: BulkSenderOwner

    var roundTripMin: TimeAmount? { controlConnection?.roundTrip?.shortest }

    func bulkReady() { connectIfUp() }

    func bulkWritable() {
        guard connectedSince != nil, let network else { return }
        network.delegate?.peerNetwork(network, bulkWritable: peer)
    }

    func bulkFailed(_ reason: String) {
        network?.configuration.logger.warning(
            """
            the bulk session to member \(peer) is restarted: \(reason). The data is sent again; if this repeats, check \
            the network, and that both run the same release
            """)
        streams.first?.connection?.close(reason: reason)
    }
}

/// The status and counters of the outgoing connections to one peer.
public struct PeerLinkStatus: Sendable, Equatable {
    /// Where the peer is dialled, `host:port`.
    public var address: String
    /// Whether the outgoing control connection is up.
    public var controlConnected: Bool
    /// Since when both outgoing connections, control and bulk, have been up.
    public var connectedSince: NIODeadline?
    /// The control connection's smoothed round-trip time; nil before the first pong.
    public var roundTrip: Duration?
    /// Bulk bytes accepted for sending but not yet written to a socket.
    public var bulkQueuedBytes: Int
    /// The remaining flow control credit for sending to the peer.
    public var bulkCreditBytes: Int
    /// Why the peer currently accepts no bulk data; empty if it does.
    public var peerObstacle: String
    /// Bulk bytes sent, before and after link compression.
    public var bulk: BulkLinkByteCounters
    /// The zstd level in use; nil if the link does not compress.
    public var compressionLevel: Int?
    /// The TCP congestion control of the first bulk stream.
    public var congestion: TCPCongestionAlgorithm?
    /// How many bulk connections there are.
    public var streams: Int
    /// How many times the link has been established.
    public var connections: Int
    public var droppedControlFrames: UInt64
    /// The last error of a connection that is down; nil if all are up.
    public var lastFailure: String?
    public var failureCause: LinkFailureCause?
    /// Whether the link is up although the peer cannot be dialled, because the peer opens its connections.
    public var usesCallbacks: Bool

    init(_ link: PeerLink) {
        address = link.address
        controlConnected = link.controlConnection != nil
        connectedSince = link.connectedSince
        roundTrip = link.controlConnection?.roundTrip?.duration
        bulkQueuedBytes = link.bulk?.pendingBytes ?? 0
        bulkCreditBytes = link.bulk?.credit.bytesLeft ?? 0
        peerObstacle = link.bulk?.credit.obstacle ?? ""
        bulk = link.bulk?.counters ?? BulkLinkByteCounters()
        compressionLevel = link.bulk?.compressionLevel
        congestion = link.bulkConnections.first?.congestion
        streams = link.bulkConnections.count
        connections = link.connectCount
        droppedControlFrames = link.droppedControlFrames
        lastFailure = link.lastFailure?.reason
        failureCause = link.lastFailure?.cause
        usesCallbacks = link.usesCallbacks && controlConnected
    }
}
