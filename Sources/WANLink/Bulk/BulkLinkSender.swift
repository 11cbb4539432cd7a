import NIOCore

/// Callbacks from a ``BulkLinkSender`` to its link, all on the event loop.
protocol BulkLinkSenderDelegate: AnyObject {
    /// The minimum recent round-trip time of the control connection; nil until one is measured.
    var roundTripMin: TimeAmount? { get }
    /// The receiver has granted its first credit, so the bulk session can send.
    func bulkReady()
    /// The sender accepts payloads again: half of its queue is free and it has credit.
    func bulkWritable()
    /// The bulk session failed and must be restarted.
    func bulkFailed(_ reason: String)
}

/// Sends bulk payloads to one peer over the streams of a session, limited by the receiver's credit and the socket
/// buffers. Compresses them if the round-trip time is high.
///
/// All state is confined to the event loop. Compression runs on worker threads.
final class BulkLinkSender {
    struct Settings {
        var compresses: Bool
        /// The round-trip time at which compression starts. It stops below half of this. Zero always compresses, even
        /// before the first measurement.
        var compressFromRoundTrip: TimeAmount
        var payloads: any LinkPayloadTranscoder
        /// The limit on queued payload bytes, before link compression.
        var queueBytesMax: Int
        /// The limit on unsent bytes per connection.
        var connectionBytesMax: Int
    }

    /// The payload bytes compressed into one frame. Only a single larger payload exceeds this.
    static let pieceBytes = 256 << 10
    /// The limit on one frame's payloads after expansion. Data beyond it keeps its stored compression.
    static let expandedBytesMax = 8 << 20

    private struct QueuedPayload {
        var parts: [ByteBuffer]
        var bytes: Int
    }

    private struct SessionState {
        var connections: [PeerConnection] = []
        /// Whether the receiver's first credit message has arrived.
        var hasCredit = false
        var credit = SenderFlowCredit()
        var nextSequence: UInt64 = 0
        var compressor: StreamCompressor?
        var queue = CircularBuffer<QueuedPayload>()
        var queuedBytes = 0
        /// Whether a compression job is running, and the size of its input.
        var isWorking = false
        var workingBytes = 0
        var owesWritable = false
    }

    private let settings: Settings
    private let eventLoop: any EventLoop
    private weak var owner: (any BulkLinkSenderDelegate)?
    private var session = SessionState()
    /// Counts sessions, so that compression results for an earlier session can be discarded.
    private var sessionID = 0
    private var peerDecompresses = false
    private var peerKnowsGroups = false
    private var chooser = CompressionLevelChooser()
    private var isDistant = false
    private var isAdvancing = false
    /// Set during `send`, whose caller checks the capacity itself and needs no writability callback.
    private var isEnqueuing = false
    private(set) var counters = BulkLinkByteCounters()

    init(_ settings: Settings, on eventLoop: any EventLoop, owner: any BulkLinkSenderDelegate) {
        self.settings = settings
        self.eventLoop = eventLoop
        self.owner = owner
    }

    // MARK: The session

    var isReady: Bool { !session.connections.isEmpty && session.hasCredit }
    var credit: SenderFlowCredit { session.credit }

    /// Starts a session with one connection per stream. It is ready once the receiver's first credit has arrived, which
    /// may already be the case.
    ///
    /// - Precondition: The previous session is closed.
    func open(_ connections: [PeerConnection]) {
        precondition(session.connections.isEmpty, "a bulk session begins while another is open")
        session.connections = connections
        peerDecompresses = connections.allSatisfy { $0.welcome?.features.contains(.zstd) ?? false }
        peerKnowsGroups = connections.allSatisfy { $0.welcome?.features.contains(.batchGroups) ?? false }
        if isReady { owner?.bulkReady() }
    }

    /// Ends the session and discards queued payloads.
    func close() {
        sessionID += 1
        session = SessionState()
    }

    func received(credit payload: ByteBuffer) {
        var payload = payload
        do throws(BulkLinkError) {
            session.credit.receive(try FlowCreditMessage(from: &payload))
        } catch { return fail(error) }
        let wasReady = isReady
        session.hasCredit = true
        if isReady, !wasReady { owner?.bulkReady() }
        advance()
    }

    private func fail(_ error: BulkLinkError) { owner?.bulkFailed(error.description) }

    // MARK: Sending

    private var unsentBytes: Int { session.connections.reduce(0) { $0 + $1.unsentBytes } }
    private var queueRoom: Int { settings.queueBytesMax - session.queuedBytes - session.workingBytes - unsentBytes }

    /// How many more payload bytes the send queue and the receiver's credit allow.
    var capacity: Int {
        guard isReady else { return 0 }
        return max(0, min(queueRoom, session.credit.bytesLeft - session.queuedBytes - session.workingBytes))
    }

    /// Bytes accepted for sending but not yet written to a socket.
    var pendingBytes: Int { session.queuedBytes + session.workingBytes + unsentBytes }

    /// Queues a payload. Returns false and queues nothing if ``capacity`` is 0.
    func send(_ parts: [ByteBuffer], bytes: Int) -> Bool {
        guard capacity > 0 else {
            session.owesWritable = true
            return false
        }
        session.queue.append(QueuedPayload(parts: parts, bytes: bytes))
        session.queuedBytes += bytes
        isEnqueuing = true
        advance()
        isEnqueuing = false
        return true
    }

    /// Sends as many queued payloads as possible. Call it when a socket becomes writable or credit arrives.
    func advance() {
        // A write can re-enter this method through the socket's writability callback.
        guard !isAdvancing else { return }
        isAdvancing = true
        while isReady, !session.isWorking, !session.queue.isEmpty, session.credit.hasRoom,
            let connection = leastLoadedConnection()
        {
            if compresses { startJob() } else { sendStored(on: connection) }
        }
        isAdvancing = false
        notifyIfWritable()
    }

    private func notifyIfWritable() {
        if capacity == 0 || queueRoom < settings.queueBytesMax / 2 {
            if isReady { session.owesWritable = true }
        } else if session.owesWritable, !isEnqueuing {
            session.owesWritable = false
            owner?.bulkWritable()
        }
    }

    /// The stream with the fewest unsent bytes; nil if all streams are full.
    private func leastLoadedConnection() -> PeerConnection? {
        guard let connection = session.connections.min(by: { $0.unsentBytes < $1.unsentBytes }) else { return nil }
        return connection.unsentBytes < settings.connectionBytesMax ? connection : nil
    }

    private func sendStored(on connection: PeerConnection) {
        let payload = session.queue.removeFirst()
        session.queuedBytes -= payload.bytes
        emit(.stored, payload.parts, cost: payload.bytes, rawBytes: payload.bytes, on: connection)
    }

    private func emit(
        _ form: BulkLinkFrameEncoding, _ parts: [ByteBuffer], cost: Int, rawBytes: Int, on connection: PeerConnection
    ) {
        let header = BulkLinkFrameHeader.header(
            sequence: session.nextSequence, form: form, cost: cost, rawBytes: rawBytes)
        session.nextSequence += 1
        session.credit.spend(cost)
        let wireBytes = parts.reduce(PeerFrameHeader.byteCount + header.readableBytes) { $0 + $1.readableBytes }
        counters.add(rawBytes: rawBytes, wireBytes: wireBytes)
        connection.send(.bulk, [header] + parts)
    }

    // MARK: Compressing

    /// The current zstd level; nil while payloads are not compressed.
    var compressionLevel: Int? { isDistant && settings.compresses && peerDecompresses ? chooser.level : nil }

    private var compresses: Bool {
        guard settings.compresses, peerDecompresses else { return false }
        guard settings.compressFromRoundTrip > .zero else {
            isDistant = true
            return true
        }
        guard let roundTrip = owner?.roundTripMin else { return false }
        if roundTrip >= settings.compressFromRoundTrip { isDistant = true }
        if roundTrip.nanoseconds < settings.compressFromRoundTrip.nanoseconds / 2 { isDistant = false }
        return isDistant
    }

    private func startJob() {
        do throws(BulkLinkError) { if session.compressor == nil { session.compressor = try StreamCompressor() } } catch
        {
            return fail(error)
        }
        guard let compressor = session.compressor else { return }
        var payloads: [[ByteBuffer]] = []
        session.isWorking = true
        while let next = session.queue.first,
            payloads.isEmpty || session.workingBytes + next.bytes <= BulkLinkSender.pieceBytes
        {
            payloads.append(next.parts)
            session.workingBytes += next.bytes
            session.queuedBytes -= next.bytes
            session.queue.removeFirst()
        }
        let job = CompressionJob(
            payloads: payloads, level: chooser.level, compressor: compressor, content: settings.payloads,
            groups: peerKnowsGroups)
        let id = sessionID
        let loopBound = NIOLoopBound(self, eventLoop: eventLoop)
        CompressionThreads.run(on: eventLoop, bytes: session.workingBytes, job.run) { result, time in
            loopBound.value.finished(result, time, sessionID: id)
        }
    }

    private func finished(
        _ result: Result<CompressionJob.CompressedChunk, BulkLinkError>, _ time: TimeAmount, sessionID: Int
    ) {
        guard sessionID == self.sessionID else { return }
        session.isWorking = false
        switch result {
        case .failure(let error): fail(error)
        case .success(let piece):
            let cost = max(session.workingBytes, piece.content.readableBytes)
            session.workingBytes = 0
            guard let connection = session.connections.min(by: { $0.unsentBytes < $1.unsentBytes }) else { return }
            emit(.zstd, [piece.content], cost: cost, rawBytes: piece.rawBytes, on: connection)
            chooser.note(
                rawBytes: piece.rawBytes, wireBytes: piece.content.readableBytes, busy: time, now: .now(),
                receiverLimits: !session.credit.hasRoom)
            advance()
        }
    }
}

/// The total bulk bytes sent on a link.
public struct BulkLinkByteCounters: Sendable, Equatable {
    /// Bytes before and after link compression. `wireBytes` includes frame headers.
    public var rawBytes: UInt64 = 0
    public var wireBytes: UInt64 = 0

    mutating func add(rawBytes: Int, wireBytes: Int) {
        self.rawBytes += UInt64(rawBytes)
        self.wireBytes += UInt64(wireBytes)
    }
}
