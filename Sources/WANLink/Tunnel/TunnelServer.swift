import Channels
import ClusterCore
import Logging
import NIOCore
import NIOPosix

/// Manages the incoming tunnels, each of which pairs a member's connection with a local one.
///
/// All state is confined to the event loop.
final class TunnelServer {
    private let tunnelsMax: Int
    private let eventLoop: any EventLoop
    private let logger: Logger
    private var tunnels: [ObjectIdentifier: AcceptedTunnel] = [:]
    private var limiter: LogLimiter
    private var pacing = TunnelPacing<TunnelEnd>(
        sliceBytesMax: TunnelLimits.sliceBytesMax, readBytesMax: TunnelLimits.readBytesMax)
    private var isSliceRunning = false

    init(_ configuration: PeerNetwork.Configuration, on eventLoop: any EventLoop) {
        tunnelsMax = configuration.tunnelsMax
        logger = configuration.logger
        limiter = LogLimiter(interval: configuration.warningInterval)
        self.eventLoop = eventLoop
    }

    var count: Int { tunnels.count }

    func objection(to hello: PeerHello, _ network: PeerNetwork) -> String? {
        if hello.purpose == .copy { return nil }
        guard tunnels.count < tunnelsMax else { return "\(tunnelsMax) tunnels to this node's database are open" }
        switch network.delegate?.peerNetwork(network, tunnelFor: hello) {
        case .database, .socketFile: return nil
        case .refused(let reason): return reason
        case .none: return network.unavailableReason
        }
    }

    func open(_ line: PeerConnection, _ hello: PeerHello, _ network: PeerNetwork) {
        if hello.purpose == .copy { return openCopy(line, hello, network) }
        let target = network.delegate?.peerNetwork(network, tunnelFor: hello) ?? .refused(network.unavailableReason)
        let tunnel = AcceptedTunnel(line, from: hello.number, server: self)
        tunnels[ObjectIdentifier(line)] = tunnel
        tunnel.start(target, on: eventLoop)
    }

    private func openCopy(_ line: PeerConnection, _ hello: PeerHello, _ network: PeerNetwork) {
        switch network.delegate?.peerNetwork(network, copyFor: hello) {
        case .socket(let descriptor):
            let tunnel = AcceptedTunnel(line, from: hello.number, server: self)
            tunnels[ObjectIdentifier(line)] = tunnel
            tunnel.start(socket: descriptor, on: eventLoop)
        case .refused(let reason): line.refuse(reason)
        case .none: line.refuse(network.unavailableReason)
        }
    }

    func received(_ bytes: ByteBuffer, on line: PeerConnection) { tunnels[ObjectIdentifier(line)]?.fromPeer(bytes) }
    func lineWritable(_ line: PeerConnection) { tunnels[ObjectIdentifier(line)]?.lineWritable() }
    func lineClosed(_ line: PeerConnection) {
        guard let tunnel = tunnels.removeValue(forKey: ObjectIdentifier(line)) else { return }
        for side in TunnelEnd.Side.allCases { pacing.forget(TunnelEnd(line: ObjectIdentifier(line), side: side)) }
        tunnel.lineClosed()
    }

    /// Closes the tunnels of a removed member.
    func drop(_ peer: NodeNumber, reason: String) {
        for tunnel in tunnels.values where tunnel.peer == peer { tunnel.line.close(reason: reason) }
    }

    func cannotReach(_ place: String, _ reason: String) {
        limiter.warn(logger, "a tunnel can't reach \(place): \(reason)")
    }

    // MARK: Pacing

    /// Charges a read to the tunnels' budget. If it returns false, that side must pause until
    /// ``AcceptedTunnel/resume(_:)``.
    func mayGoOn(_ end: TunnelEnd, after bytes: Int) -> Bool {
        let mayGoOn = pacing.mayGoOn(end, after: bytes)
        runSlices()
        return mayGoOn
    }

    private func runSlices() {
        guard !isSliceRunning, !pacing.isIdle else { return }
        isSliceRunning = true
        eventLoop.assumeIsolated().scheduleTask(in: TunnelLimits.slice) { [weak self] in
            guard let self else { return }
            self.isSliceRunning = false
            for end in self.pacing.nextSlice() { self.tunnels[end.line]?.resume(end.side) }
            self.runSlices()
        }
    }
}

/// One side of one tunnel.
struct TunnelEnd: Hashable {
    enum Side: CaseIterable { case peer, database }
    var line: ObjectIdentifier
    var side: Side
}
