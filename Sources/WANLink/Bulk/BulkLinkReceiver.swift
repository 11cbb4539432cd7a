import ClusterCore
import Logging
import NIOCore

/// What a ``BulkLinkReceiver`` needs from the network that it belongs to, all on the event loop.
protocol BulkLinkReceiverDelegate: AnyObject {
    var eventLoop: any EventLoop { get }
    /// Delivered bulk bytes that the application still holds.
    var bulkHeldBytes: Int { get }
    /// Why the application accepts no bulk data at present; nil if it does.
    var bulkObstacle: String? { get }
    func deliver(bulk payload: ByteBuffer, from peer: NodeNumber)
}

/// Receives one peer's bulk session: reorders the frames from its streams, decompresses them and delivers the payloads.
/// Grants the peer as much flow control credit as the window and the local backlog allow.
///
/// All state is confined to the event loop. Decompression runs on worker threads.
final class BulkLinkReceiver {
    private struct QueuedFrame {
        var frame: BulkLinkFrameHeader
        var session: UInt64
        /// The session's decompressor; nil for an uncompressed frame.
        var decompressor: StreamDecompressor?
    }

    let peer: NodeNumber
    private weak var network: (any BulkLinkReceiverDelegate)?
    private let logger: Logger
    private let rawBytesMax: Int
    private let payloads: any LinkPayloadTranscoder

    private var session: UInt64 = 0
    private var streams: [UInt8: PeerConnection] = [:]
    private var streamsWanted = 0
    private var grant: ReceiverFlowCredit
    private var reassembly = FrameReorderBuffer()
    private var decompressor: StreamDecompressor?
    /// Ordered frames that await delivery. They outlive their session, so that they need not be sent again.
    private var queue = CircularBuffer<QueuedFrame>()
    /// The bytes in `queue` that belong to closed sessions.
    private var staleBytes = 0
    private var isWorking = false

    init(
        from peer: NodeNumber, network: any BulkLinkReceiverDelegate, frameBytesMax: Int, windowBytes: Int,
        payloads: any LinkPayloadTranscoder, logger: Logger
    ) {
        self.peer = peer
        self.network = network
        self.logger = logger
        self.payloads = payloads
        rawBytesMax = 2 * frameBytesMax
        grant = ReceiverFlowCredit(windowBytes: windowBytes)
    }

    var connections: [PeerConnection] { Array(streams.values) }
    /// Whether all streams of the bulk session are connected.
    var isConnected: Bool { streamsWanted > 0 && streams.count == streamsWanted }

    // MARK: The session

    /// Adds an accepted connection as a stream. A new session id closes the previous session.
    func add(_ connection: PeerConnection) {
        guard let stream = connection.hello?.stream else { return connection.close(reason: "it names no bulk session") }
        if stream.session != session || streamsWanted == 0 {
            end(reason: "replaced by a newer session of the same member")
            session = stream.session
            streamsWanted = Int(stream.count)
        }
        guard Int(stream.count) == streamsWanted, streams[stream.index] == nil else {
            return connection.close(reason: "stream \(stream.index) of its session is already connected")
        }
        streams[stream.index] = connection
        sendCredit(first: true)
    }

    /// Ends the session of a closed connection, because its frames in flight are lost.
    func remove(_ connection: PeerConnection) {
        guard streams.values.contains(where: { $0 === connection }) else { return }
        end(reason: "another stream of its session is down")
    }

    func end(reason: String) {
        let connections = connections
        streams = [:]
        streamsWanted = 0
        staleBytes = queue.reduce(0) { $0 + $1.frame.cost }
        grant = ReceiverFlowCredit(windowBytes: grant.windowBytes)
        reassembly = FrameReorderBuffer()
        decompressor = nil
        for connection in connections { connection.close(reason: reason) }
    }

    /// Ends the session and discards undelivered frames, after the peer was removed from the cluster.
    func abandon(reason: String) {
        end(reason: reason)
        queue.removeAll()
        staleBytes = 0
    }

    private func fail(_ error: BulkLinkError) {
        logger.warning(
            """
            the bulk session with member \(peer) is restarted: \(error). The data is sent again; if this repeats, \
            check the network, and that both run the same release
            """)
        end(reason: error.description)
    }

    // MARK: Frames

    func received(_ payload: ByteBuffer, on connection: PeerConnection) {
        guard streams.values.contains(where: { $0 === connection }) else { return }
        do throws(BulkLinkError) {
            let frame = try BulkLinkFrameHeader(payload, rawBytesMax: rawBytesMax)
            try grant.receive(cost: frame.cost)
            for ready in try reassembly.insert(frame) {
                queue.append(QueuedFrame(frame: ready, session: session, decompressor: try context(for: ready)))
            }
        } catch { return fail(error) }
        advance()
    }

    private func context(for frame: BulkLinkFrameHeader) throws(BulkLinkError) -> StreamDecompressor? {
        switch frame.form {
        case .stored: return nil
        case .zstd:
            if decompressor == nil { decompressor = try StreamDecompressor() }
            return decompressor
        }
    }

    private func advance() {
        while !isWorking, let next = queue.first {
            if let decompressor = next.decompressor {
                start(next, decompressor)
            } else {
                queue.removeFirst()
                deliver([next.frame.content], of: next)
            }
        }
        sendCredit()
    }

    private func start(_ waiting: QueuedFrame, _ decompressor: StreamDecompressor) {
        isWorking = true
        let job = DecompressionJob(frame: waiting.frame, decompressor: decompressor, content: payloads)
        guard let network else { return }
        let loopBound = NIOLoopBound(self, eventLoop: network.eventLoop)
        CompressionThreads.run(on: network.eventLoop, bytes: waiting.frame.rawBytes, job.run) { result, _ in
            loopBound.value.finished(result)
        }
    }

    private func finished(_ result: Result<[ByteBuffer], BulkLinkError>) {
        isWorking = false
        guard let waiting = queue.popFirst() else { return }
        switch result {
        case .success(let payloads): deliver(payloads, of: waiting)
        case .failure(let error):
            // After a decompression error, the later frames of the same zstd stream are unusable too.
            let failed = waiting.session
            queue.removeAll { $0.session == failed }
            staleBytes = queue.reduce(0) { $0 + ($1.session == session ? 0 : $1.frame.cost) }
            if failed == session, streamsWanted > 0 { fail(error) }
        }
        advance()
    }

    private func deliver(_ payloads: [ByteBuffer], of waiting: QueuedFrame) {
        if waiting.session == session, streamsWanted > 0 {
            grant.take(cost: waiting.frame.cost)
        } else {
            staleBytes = max(0, staleBytes - waiting.frame.cost)
        }
        guard let network else { return }
        for payload in payloads { network.deliver(bulk: payload, from: peer) }
    }

    // MARK: Credit

    /// Sends the peer new flow control credit, if any is due. Call it when the local backlog shrinks.
    func sendCredit(first: Bool = false) {
        guard isConnected, let network, let connection = streams[0] else { return }
        let held = network.bulkHeldBytes + staleBytes
        guard let message = grant.next(heldBytes: held, obstacle: network.bulkObstacle, isFirst: first) else { return }
        var payload = ByteBuffer()
        message.write(to: &payload)
        connection.send(.credit, [payload])
    }
}
