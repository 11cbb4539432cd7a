import Channels
import ClusterCore
import Logging
import NIOCore
import NIOPosix

/// Manages the incoming tunnels, each of which pairs a member's connection with a local one.
///
/// All state is confined to the event loop.
final class TunnelServer {
    private let eventLoop: any EventLoop
    private let logger: Logger
    private var tunnels: [ObjectIdentifier: AcceptedTunnel] = [:]
    private var limiter: LogLimiter
    private var pacing = TunnelPacing<TunnelEnd>(
        sliceBytesMax: TunnelLimits.sliceBytesMax, readBytesMax: TunnelLimits.readBytesMax)
    private var isSliceRunning = false

    init(on eventLoop: any EventLoop, logger: Logger, limiter: LogLimiter) {
        self.eventLoop = eventLoop
        self.logger = logger
        self.limiter = limiter
    }

    var count: Int { tunnels.count }

    func open(_ line: PeerConnection, to target: TunnelTarget) { add(line).start(target, on: eventLoop) }

    func open(_ line: PeerConnection, copy: CopyStream) {
        switch copy {
        case .socket(let descriptor): add(line).start(socket: descriptor, on: eventLoop)
        case .refused(let reason): line.refuse(reason)
        }
    }

    private func add(_ line: PeerConnection) -> AcceptedTunnel {
        let tunnel = AcceptedTunnel(line, server: self)
        tunnels[ObjectIdentifier(line)] = tunnel
        line.readTunnelPieces()
        return tunnel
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
        for tunnel in tunnels.values where tunnel.line.hello?.number == peer { tunnel.line.close(reason: reason) }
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

/// The local endpoint of a tunnel to this node's database or HTTP API.
public enum TunnelTarget: Sendable, Equatable {
    case database(PeerAddress)
    case socketFile(String)
    /// The tunnel is refused. Both sides log the reason.
    case refused(String)
}

/// The answer to a member's request for a copy of this node's database.
public enum CopyStream: Sendable, Equatable {
    /// A connected socket to the copy's sender. The network takes ownership and relays bytes in both directions.
    case socket(CInt)
    /// The copy is refused. Both sides log the reason.
    case refused(String)
}
