import Channels
import ClusterCore
import Logging
import NIOCore

/// Manages the incoming tunnels, each of which pairs a member's connection with a local one.
///
/// All state is confined to the event loop.
final class TunnelServer {
    private let eventLoop: any EventLoop
    private let logger: Logger
    private var tunnels: [ObjectIdentifier: InboundPeerTunnel] = [:]
    private var limiter: LogLineRateLimiter
    private var pacing = TunnelReadScheduler<TunnelSideID>(
        sliceBytesMax: DatabaseTunnelLimits.sliceBytesMax, readBytesMax: DatabaseTunnelLimits.readBytesMax)
    private var isSliceRunning = false

    init(on eventLoop: any EventLoop, logger: Logger, limiter: LogLineRateLimiter) {
        self.eventLoop = eventLoop
        self.logger = logger
        self.limiter = limiter
    }

    var count: Int { tunnels.count }

    func open(_ connection: PeerConnection, to target: TunnelTarget) { add(connection).start(target, on: eventLoop) }

    func open(_ connection: PeerConnection, copy: DatabaseCopyResponse) {
        switch copy {
        case .socket(let descriptor): add(connection).start(socket: descriptor, on: eventLoop)
        case .refused(let reason): connection.refuse(reason)
        }
    }

    private func add(_ connection: PeerConnection) -> InboundPeerTunnel {
        let tunnel = InboundPeerTunnel(connection, server: self)
        tunnels[ObjectIdentifier(connection)] = tunnel
        connection.limitReadsForTunnel()
        return tunnel
    }

    func received(_ bytes: ByteBuffer, on connection: PeerConnection) {
        tunnels[ObjectIdentifier(connection)]?.fromPeer(bytes)
    }
    func peerWritable(_ connection: PeerConnection) { tunnels[ObjectIdentifier(connection)]?.peerWritable() }
    func peerClosed(_ connection: PeerConnection) {
        guard let tunnel = tunnels.removeValue(forKey: ObjectIdentifier(connection)) else { return }
        for side in TunnelSideID.Side.allCases {
            pacing.forget(TunnelSideID(connection: ObjectIdentifier(connection), side: side))
        }
        tunnel.peerClosed()
    }

    /// Closes the tunnels of a removed member.
    func drop(_ peer: NodeNumber, reason: String) {
        for tunnel in tunnels.values where tunnel.connection.hello?.number == peer {
            tunnel.connection.close(reason: reason)
        }
    }

    func cannotReach(_ place: String, _ reason: String) {
        limiter.warn(
            logger,
            """
            a tunnel can't reach \(place): \(reason). Other members cannot use it through this agent; run \
            `wolfscale status` on this host
            """)
    }

    // MARK: Pacing

    /// Charges a read to the tunnels' budget. On false, that side must pause until ``InboundPeerTunnel/resume(_:)``.
    func mayContinue(_ end: TunnelSideID, after bytes: Int) -> Bool {
        let mayContinue = pacing.mayContinue(end, after: bytes)
        runSlices()
        return mayContinue
    }

    private func runSlices() {
        guard !isSliceRunning, !pacing.isIdle else { return }
        isSliceRunning = true
        eventLoop.assumeIsolated().scheduleTask(in: DatabaseTunnelLimits.slice) { [weak self] in
            guard let self else { return }
            self.isSliceRunning = false
            for end in self.pacing.nextSlice() { self.tunnels[end.connection]?.resume(end.side) }
            self.runSlices()
        }
    }
}

struct TunnelSideID: Hashable {
    enum Side: CaseIterable { case peer, database }
    var connection: ObjectIdentifier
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
public enum DatabaseCopyResponse: Sendable, Equatable {
    /// A connected socket to the copy's sender. The network takes ownership and relays bytes in both directions.
    case socket(CInt)
    /// The copy is refused. Both sides log the reason.
    case refused(String)
}

/// Limits the tunnels' share of the event loop to a byte budget per time slice. Readers over the budget wait in FIFO
/// order for a later slice. Has no I/O and no clock.
struct TunnelReadScheduler<ID: Hashable> {
    let sliceBytesMax: Int
    /// The budget assumed for each paused reader when deciding how many to resume.
    let readBytesMax: Int
    private(set) var leftBytes: Int
    private var queue: CircularBuffer<ID> = []
    private var isWaiting: Set<ID> = []

    init(sliceBytesMax: Int, readBytesMax: Int) {
        self.sliceBytesMax = sliceBytesMax
        self.readBytesMax = readBytesMax
        leftBytes = sliceBytesMax
    }

    var isIdle: Bool { leftBytes == sliceBytesMax && queue.isEmpty }

    /// Charges a read to the current time slice.
    ///
    /// - Returns: Whether the reader may continue. If not, a later ``nextSlice()`` returns its id.
    mutating func mayContinue(_ id: ID, after bytes: Int) -> Bool {
        leftBytes -= bytes
        guard leftBytes <= 0 else { return true }
        if isWaiting.insert(id).inserted { queue.append(id) }
        return false
    }

    mutating func forget(_ id: ID) {
        if isWaiting.remove(id) != nil { queue.removeAll { $0 == id } }
    }

    /// Starts a new time slice and returns the paused readers that its budget can resume.
    mutating func nextSlice() -> [ID] {
        // Bytes read over the previous slice's budget are charged to this one.
        leftBytes = min(sliceBytesMax, leftBytes + sliceBytesMax)
        let room = max(0, leftBytes) / readBytesMax
        let released = Array(queue.prefix(room))
        queue.removeFirst(released.count)
        isWaiting.subtract(released)
        return released
    }
}

/// Limits the rate at which tunnels to each member are opened.
struct TunnelOpenRateLimit {
    private var fullAt: [UInt16: NIODeadline] = [:]
    private static let interval = TimeAmount.nanoseconds(1_000_000_000 / DatabaseTunnelLimits.opensPerSecond)

    /// Reserves a slot for opening a tunnel and returns the delay until then; nil if that exceeds the timeout.
    mutating func take(_ member: UInt16, now: NIODeadline) -> TimeAmount? {
        let earliest = now - Self.interval * Int(DatabaseTunnelLimits.opensAtOnce)
        let next = max(fullAt[member] ?? earliest, earliest)
        let wait = max(.zero, next - now)
        guard wait <= DatabaseTunnelLimits.turnTimeout else { return nil }
        fullAt[member] = next + Self.interval
        return wait
    }
}
