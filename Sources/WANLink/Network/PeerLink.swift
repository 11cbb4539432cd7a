import ClusterCore
import Logging
import NIOCore

/// The outgoing connections to one peer: a control connection and the streams of a bulk session.
///
/// If one stream breaks, all are redialled as a new session, and the network's delegate resends what the peer lacks.
///
/// All state is confined to the event loop.
final class PeerLink: BulkSenderOwner {
    let peer: NodeNumber
    let address: String
    private(set) var droppedControlFrames: UInt64 = 0
    /// Since when both the control connection and the bulk session have been usable.
    private(set) var connectedSince: NIODeadline?
    /// How many times the link has been established.
    private(set) var connections = 0
    /// Traffic totals of closed incoming connections from this peer.
    var pastIncoming: (bytesIn: UInt64, bytesOut: UInt64) = (0, 0)

    private weak var network: PeerNetwork?
    private var control: Dialler?
    private var streams: [Dialler] = []
    private var session = UInt64.random(in: .min ... .max)
    private(set) var bulk: BulkSender?

    init(to peer: NodeNumber, at address: String, network: PeerNetwork) {
        self.peer = peer
        self.address = address
        self.network = network
        guard let address = PeerAddress(address) else {
            network.configuration.logger.error(
                "member \(peer) has the address \(address.printable), which is not host:port")
            return
        }
        let configuration = network.configuration
        func dialler(_ purpose: ConnectionPurpose) -> Dialler {
            Dialler(
                purpose, to: peer, at: address, limits: configuration.limits, on: network.eventLoop,
                logger: configuration.logger, owner: self)
        }
        control = dialler(.control)
        streams = (0..<min(max(configuration.streams, 1), BulkStream.countMax)).map { _ in dialler(.bulk) }
        bulk = BulkSender(configuration.bulkSettings, on: network.eventLoop, owner: self)
    }

    private var diallers: [Dialler] { (control.map { [$0] } ?? []) + streams }
    var controlLine: PeerConnection? { control?.line }
    /// The established bulk connections.
    var bulkLines: [PeerConnection] { streams.compactMap(\.line) }
    var isBulkUp: Bool { bulk?.isReady ?? false }
    var lines: [PeerConnection] { diallers.compactMap(\.line) }
    var bytesIn: UInt64 { diallers.reduce(pastIncoming.bytesIn) { $0 + $1.bytesIn } }
    var bytesOut: UInt64 { diallers.reduce(pastIncoming.bytesOut) { $0 + $1.bytesOut } }
    var lastFailure: String? { diallers.lazy.compactMap(\.lastFailure).first }

    func dial() { for dialler in diallers { dialler.dial() } }

    /// Closes all outgoing connections and returns whether the link was up.
    func stop() -> Bool {
        for dialler in diallers { dialler.stop() }
        bulk?.close()
        defer { connectedSince = nil }
        return connectedSince != nil
    }

    func sendControl(_ payload: ByteBuffer) {
        guard let line = controlLine else { return }
        guard line.capacity > 0 else {
            droppedControlFrames += 1
            return
        }
        line.send(.control, [payload])
    }

    // MARK: Dialler callbacks

    var security: LinkSecurity? { network?.security }

    func objection(to welcome: Welcome, on connection: PeerConnection) -> String? {
        guard let secured = connection.secured, let network else { return nil }
        return CertificateCheck.objection(
            to: welcome, certificate: secured.peer, wanted: network.delegate?.peerNetwork(network, idOf: peer))
    }

    func makeHello(_ dialler: Dialler) -> PeerHello? {
        guard let me = network?.identity else { return nil }
        let stream = streams.firstIndex { $0 === dialler }.map {
            BulkStream(session: session, index: UInt8($0), count: UInt8(streams.count))
        }
        return PeerHello(
            purpose: dialler.purpose, clusterID: me.clusterID, number: me.number, id: me.id, to: peer, stream: stream)
    }

    func diallerUp(_ dialler: Dialler) {
        guard dialler.purpose == .bulk else { return connectIfUp() }
        guard dialler.line?.welcome?.features.contains(.bulkSessions) == true else {
            dialler.line?.close(reason: "the peer's release is too old for this node's bulk lines; upgrade it")
            return
        }
        let lines = bulkLines
        if lines.count == streams.count { bulk?.open(lines) }
    }

    func dialler(_ dialler: Dialler, received frame: Frame) {
        if frame.type == .credit { bulk?.received(credit: frame.payload) }
    }

    func diallerWritable(_ dialler: Dialler) { if dialler.purpose == .bulk { bulk?.advance() } }

    /// A dial failed because nothing listens at the peer's address. The dialler retries automatically.
    func diallerRefused(_ dialler: Dialler) {
        guard lines.isEmpty, let network, !network.hasLines(from: peer) else { return }
        network.delegate?.peerNetwork(network, processEnded: peer)
    }

    /// An established connection closed. The dialler reconnects automatically.
    func diallerDown(_ dialler: Dialler, reason: String) {
        if dialler.purpose == .bulk { beginNewSession(after: dialler) }
        guard connectedSince != nil, let network else { return }
        connectedSince = nil
        network.delegate?.peerNetwork(network, disconnected: peer, reason: reason)
    }

    /// Starts a new bulk session and redials its streams. `broken` redials automatically after its backoff.
    private func beginNewSession(after broken: Dialler?) {
        session = UInt64.random(in: .min ... .max)
        bulk?.close()
        for stream in streams where stream !== broken {
            stream.stop()
            stream.dial()
        }
    }

    private func connectIfUp() {
        guard controlLine != nil, isBulkUp, connectedSince == nil, let network else { return }
        connectedSince = .now()
        connections += 1
        network.delegate?.peerNetwork(network, connected: peer)
        // The delegate may have closed the link in its `connected` callback.
        if connectedSince != nil { network.delegate?.peerNetwork(network, bulkWritable: peer) }
    }

    // MARK: BulkSenderOwner

    var roundTripMin: TimeAmount? { controlLine?.roundTrip?.shortest }

    func bulkReady() { connectIfUp() }

    func bulkWritable() {
        guard connectedSince != nil, let network else { return }
        network.delegate?.peerNetwork(network, bulkWritable: peer)
    }

    func bulkFailed(_ reason: String) {
        network?.configuration.logger.warning("the bulk session to member \(peer) is restarted: \(reason)")
        streams.first?.line?.close(reason: reason)
    }
}
