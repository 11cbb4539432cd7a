import Channels
import NIOCore
import TLS

/// What made a connection to a member fail, as far as the remedy depends on it.
public enum LinkFailureCause: Sendable {
    /// The peer rejects this node's certificate.
    case ownCertificate
    /// The peer's certificate is missing, or this node rejects it.
    case peerCertificate
    /// The peer's certificate comes from a `cluster.secret_file` that this node lacks.
    case peerSecret
    /// The peer's agent runs, and has sent its reason for refusing this node.
    case refusal
    case other
}

/// Callbacks from a ``PeerConnection``, all on its event loop.
protocol PeerConnectionDelegate: AnyObject {
    /// Decides whether to accept an incoming connection, given its hello.
    func connection(_ connection: PeerConnection, validate hello: PeerHello) -> PeerHelloValidator.Verdict
    /// Validates the peer's handshake reply. Returns the reason to reject it, or nil.
    func connection(_ connection: PeerConnection, validate welcome: PeerHelloReply) -> String?
    /// The handshake has completed. On an accepted connection, ``PeerConnection/hello`` identifies the peer.
    func connectionEstablished(_ connection: PeerConnection)
    /// Delivers a received frame, other than a handshake or keepalive frame.
    func connection(_ connection: PeerConnection, received frame: PeerFrame)
    /// The connection's send queue has drained to half of its limit.
    func connectionWritable(_ connection: PeerConnection)
    /// Called once when the connection closes for any reason, if its channel was ever active.
    func connectionClosed(_ connection: PeerConnection, reason: String)
}

/// An owner implements the handshake callback for its own side only. The defaults refuse the other side's message.
extension PeerConnectionDelegate {
    func connection(_ connection: PeerConnection, validate hello: PeerHello) -> PeerHelloValidator.Verdict {
        .refusal("this side dialled")
    }

    func connection(_ connection: PeerConnection, validate welcome: PeerHelloReply) -> String? {
        "this side was dialled"
    }
    func connectionWritable(_ connection: PeerConnection) {}
}

/// One TCP connection between two nodes: framing, handshake, keepalive and counters. It neither interprets payloads nor
/// reconnects.
///
/// All state is confined to the channel's event loop.
final class PeerConnection: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    enum Side { case dialled, accepted }

    private enum State {
        /// The handshake is in progress: waiting for the peer's hello or welcome.
        case handshaking
        case established
        /// No more frames are read or sent. `reason` is reported to the connection's owner.
        case closing(reason: String)
        case closed
    }

    let side: Side
    let limits: Limits
    /// The first handler of the connection's pipeline.
    let socketWriter = DirectSocketWriter()
    /// The handshake's hello message. On an accepted connection it is nil until received.
    private(set) var hello: PeerHello?
    private(set) var welcome: PeerHelloReply?
    /// The reason that the peer gave for refusing this outgoing connection.
    private(set) var refusal: String?
    private(set) var failureCause: LinkFailureCause = .other
    private(set) var establishedAt: NIODeadline?
    private(set) var roundTrip: RoundTripEstimate?
    /// The TCP congestion control in effect; nil if the channel has none.
    private(set) var congestion: TCPCongestionAlgorithm?
    private(set) var bytesOut: UInt64 = 0
    private(set) var remoteAddress = "unknown"
    /// The connection's TLS state; nil without TLS.
    private(set) var secured: PeerTLSInspector?

    private weak var owner: (any PeerConnectionDelegate)?
    private var state = State.handshaking
    private var decoder = PeerFrameDecoder(frameBytesMax: PeerHello.byteCountMax)
    private var keepalive = Keepalive()
    private var ticker: Scheduled<Void>?
    /// Timer ticks spent in the handshake or while closing, which the timeout also limits.
    private var ticksNotEstablished = 0
    private var context: ChannelHandlerContext?
    /// A reusable buffer for headers and small frames. It is uniquely referenced again once the socket has written it.
    private var scratch = ByteBuffer()
    /// Payloads up to this size are copied into their header's buffer. Larger ones are sent with `writev`.
    private static let coalescedBytesMax = 4_096

    init(dialling hello: PeerHello, limits: Limits, owner: any PeerConnectionDelegate) {
        self.side = .dialled
        self.hello = hello
        self.limits = limits
        self.owner = owner
    }

    init(acceptedBy owner: any PeerConnectionDelegate, limits: Limits) {
        self.side = .accepted
        self.limits = limits
        self.owner = owner
    }

    var isEstablished: Bool {
        switch state {
        case .established: true
        case .handshaking, .closing, .closed: false
        }
    }

    /// Whether the connection is established and its send queue is less than half full.
    var isWritable: Bool { isEstablished && (context?.channel.isWritable ?? false) }

    /// Whether the TCP connection has been opened.
    var hasConnected: Bool { ticker != nil }

    /// The IP address and port that were dialled; nil for a link-local IPv6 address, which needs its interface.
    var directAddress: PeerAddress? { PeerAddress(remoteAddress).flatMap { $0.host.hasPrefix("fe80:") ? nil : $0 } }

    var unsentBytes: Int { socketWriter.hasBacklog ? context?.channel.unsentBytes ?? 0 : 0 }

    /// The free space in the connection's send queue, in bytes.
    var capacity: Int {
        guard isEstablished, let hello else { return 0 }
        return max(0, limits.queueBytesMax(hello.purpose) - unsentBytes)
    }

    /// Whether the channel has `autoRead` on. Only tunnels under backpressure turn it off.
    private var isChannelReading: Bool {
        do { return try context?.channel.syncOptions?.getOption(.autoRead) ?? true } catch { return true }
    }

    /// Pauses or resumes reading, to apply backpressure to a tunnel.
    func setReading(_ reads: Bool) { context?.channel.setReading(reads) }
    func limitReadsForTunnel() { context?.channel.limitReadsForTunnel() }

    // MARK: Sending

    /// Sends one frame at once. Header and parts go out in one `writev`, large parts uncopied.
    func send(_ type: PeerFrameType, _ parts: [ByteBuffer]) {
        guard isEstablished, let context else { return }
        write(type, parts, context: context)
        context.flush()
    }

    /// Sends the peer a refusal with `reason`, then closes the connection.
    func refuse(_ reason: String) {
        guard isReading, let context else { return }
        write(.refusal, [ByteBuffer(string: String(reason.prefix(1_024)))], context: context)
        finishAndClose(.all, reason: "refused it: \(reason)", context: context)
    }

    /// Sends a final frame and half-closes, reading until the peer closes or the timeout expires. A fully closed socket
    /// would answer a ping with a reset and drop its unsent data.
    func sendLast(_ type: PeerFrameType, _ payload: ByteBuffer, reason: String) {
        guard isEstablished, let context else { return }
        write(type, [payload], context: context)
        setReading(true)
        finishAndClose(.output, reason: reason, context: context)
    }

    /// Closes immediately, dropping unsent data. The owner receives `reason`, possibly before this returns.
    func close(reason: String, cause: LinkFailureCause = .other) {
        if isReading { (state, failureCause) = (.closing(reason: reason), cause) }
        context?.close(promise: nil)
    }

    /// Closes the connection without notifying its owner.
    func abandon() {
        disown()
        close(reason: "no longer wanted")
    }

    /// Ends the notifications to the connection's owner.
    func disown() { owner = nil }

    private func finishAndClose(_ mode: CloseMode, reason: String, context: ChannelHandlerContext) {
        state = .closing(reason: reason)
        let channel = context.channel
        context.writeAndFlush(wrapOutboundOut(ByteBuffer())).whenComplete { _ in channel.close(mode: mode, promise: nil)
        }
    }

    private func write(_ type: PeerFrameType, _ parts: [ByteBuffer], context: ChannelHandlerContext) {
        let payloadBytes = parts.reduce(0) { $0 + $1.readableBytes }
        bytesOut += UInt64(PeerFrameHeader.byteCount + payloadBytes)
        scratch.clear()
        PeerFrameHeader.write(type: type, parts: parts, to: &scratch)
        if payloadBytes <= PeerConnection.coalescedBytesMax {
            for part in parts { scratch.writeImmutableBuffer(part) }
            context.write(wrapOutboundOut(scratch), promise: nil)
            return
        }
        context.write(wrapOutboundOut(scratch), promise: nil)
        for part in parts where part.readableBytes > 0 { context.write(wrapOutboundOut(part), promise: nil) }
    }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        if context.channel.isActive { activate(context: context) }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        ticker?.cancel()
    }

    func channelActive(context: ChannelHandlerContext) {
        activate(context: context)
        context.fireChannelActive()
    }

    private func activate(context: ChannelHandlerContext) {
        guard ticker == nil else { return }
        remoteAddress = context.channel.remoteAddress?.hostAndPort ?? "unknown"
        armTicker(context: context)
        congestion = SocketTuning.tune(context.channel, limits, sendsBulk: hello?.purpose == .bulk)
        guard side == .dialled, let hello else { return }
        var payload = context.channel.allocator.buffer(capacity: 256)
        hello.write(to: &payload)
        write(.hello, [payload], context: context)
        context.flush()
    }

    private func armTicker(context: ChannelHandlerContext) {
        let interval = Keepalive.interval(timeout: limits.timeout)
        ticker = context.eventLoop.assumeIsolated().scheduleTask(in: interval) { [weak self] in
            guard let self, let context = self.context else { return }
            self.armTicker(context: context)
            self.tick()
        }
    }

    /// Adds TLS to the channel. This connection must be the next handler in the pipeline.
    func protect(_ channel: any Channel, by handler: TLSHandler) throws {
        try channel.pipeline.syncOperations.addHandler(handler)
        secured = PeerTLSInspector(handler)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = unwrapInboundIn(data)
        keepalive.recordTraffic()
        guard isReading else { return }
        decoder.append(bytes)
        do throws(PeerFrameError) {
            while isReading, let frame = try decoder.next() { receive(frame, context: context) }
        } catch {
            close(reason: error.description)
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if isWritable { owner?.connectionWritable(self) }
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        ticker?.cancel()
        let reason =
            switch state {
            case .closing(let reason): reason
            case .handshaking: "the other side closed it before the handshake was done"
            case .established, .closed: "the other side closed it"
            }
        state = .closed
        owner?.connectionClosed(self, reason: reason)
        owner = nil
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard let failure = error as? TLSError else { return close(reason: "\(error)") }
        close(reason: PeerTLSInspector.explain(failure), cause: PeerTLSInspector.cause(of: failure))
    }

    // MARK: Handshake and keepalive

    private var isReading: Bool {
        switch state {
        case .handshaking, .established: true
        case .closing, .closed: false
        }
    }

    private func tick() {
        switch state {
        case .handshaking, .closing:
            ticksNotEstablished += 1
            guard ticksNotEstablished >= Keepalive.ticksPerTimeout else { return }
            close(reason: "no handshake within \(limits.timeout.nanoseconds / 1_000_000) ms")
        case .established:
            // Silence is expected while reading is paused; the code that paused it must limit the wait.
            if !isChannelReading { keepalive.recordTraffic() }
            keepalive.recordSendProgress(bytesOut: bytesOut, unsentBytes: UInt64(unsentBytes))
            switch keepalive.tick() {
            case .dead: close(reason: "silent for \(limits.timeout.nanoseconds / 1_000_000) ms")
            case .ping: ping()
            }
        case .closed: break
        }
    }

    private func ping() {
        // Pings would pile up while a tunnel's peer has paused reading, and it expects none then.
        if hello?.purpose.isTunnel == true, unsentBytes > 0 { return }
        send(.ping, [ByteBuffer(integer: NIODeadline.now().uptimeNanoseconds)])
    }

    private func receive(_ frame: PeerFrame, context: ChannelHandlerContext) {
        switch (frame.type, side, isEstablished) {
        case (.hello, .accepted, false): receiveHello(frame.payload, context: context)
        case (.welcome, .dialled, false): receiveWelcome(frame.payload)
        case (.refusal, .dialled, _):
            let reason = String(buffer: frame.payload).printable
            refusal = reason
            close(reason: PeerHandshakeError.refused(reason).description, cause: .refusal)
        case (.ping, _, true) where frame.payload.readableBytes == 8:
            send(.pong, [frame.payload])
        case (.pong, _, true) where frame.payload.readableBytes == 8: receivePong(frame.payload)
        case (.control, .accepted, true) where hello?.purpose == .control,
            (.credit, .dialled, true) where hello?.purpose == .bulk,
            (.bulk, .accepted, true) where hello?.purpose == .bulk,
            (.request, .accepted, true) where hello?.purpose == .request,
            (.response, .dialled, true) where hello?.purpose == .request,
            (.opened, .dialled, true) where hello?.purpose.isTunnel == true,
            (.data, _, true) where hello?.purpose.isTunnel == true,
            (.callback, .dialled, true) where mayAskForCallback(frame):
            owner?.connection(self, received: frame)
        case (.hello, _, _), (.welcome, _, _), (.refusal, _, _), (.ping, _, _), (.pong, _, _), (.control, _, _),
            (.bulk, _, _), (.request, _, _), (.response, _, _), (.credit, _, _), (.opened, _, _), (.data, _, _),
            (.callback, _, _):
            close(reason: PeerHandshakeError.unexpected(frame.type).description)
        }
    }

    private func mayAskForCallback(_ frame: PeerFrame) -> Bool {
        (hello?.purpose == .control || hello?.purpose == .invitation)
            && frame.payload.readableBytes == CallbackPreamble.tokenByteCount
    }

    private func receiveHello(_ payload: ByteBuffer, context: ChannelHandlerContext) {
        var payload = payload
        do throws(PeerHandshakeError) {
            var hello = try PeerHello(from: &payload)
            hello.remoteAddress = remoteAddress
            hello.certificate = secured?.peer
            self.hello = hello
            switch owner?.connection(self, validate: hello) ?? .refusal("this node is shutting down") {
            case .refusal(let reason): refuse(reason)
            case .welcome(let welcome):
                var answer = context.channel.allocator.buffer(capacity: 256)
                welcome.write(to: &answer)
                write(.welcome, [answer], context: context)
                context.flush()
                establish(welcome, purpose: hello.purpose)
            }
        } catch {
            refuse(error.description)
        }
    }

    private func receiveWelcome(_ payload: ByteBuffer) {
        var payload = payload
        do throws(PeerHandshakeError) {
            let welcome = try PeerHelloReply(from: &payload)
            if let objection = owner?.connection(self, validate: welcome) {
                return close(reason: "not the right node: \(objection)", cause: .peerCertificate)
            }
            if let purpose = hello?.purpose { establish(welcome, purpose: purpose) }
        } catch {
            close(reason: error.description)
        }
    }

    private func establish(_ welcome: PeerHelloReply, purpose: PeerConnectionPurpose) {
        guard isReading, let context else { return }
        self.welcome = welcome
        let isAnonymous = secured != nil && secured?.peer == nil
        decoder.frameBytesMax = isAnonymous ? PeerHello.byteCountMax : limits.frameBytesMax(purpose)
        establishedAt = .now()
        state = .established
        context.channel.setWatermark(at: max(1, limits.queueBytesMax(purpose) / 2))
        // Measure the round-trip time immediately, because it decides whether bulk data is compressed.
        if side == .dialled, purpose == .control { ping() }
        owner?.connectionEstablished(self)
    }

    private func receivePong(_ payload: ByteBuffer) {
        guard let sent = payload.getInteger(at: payload.readerIndex, as: UInt64.self) else { return }
        let now = NIODeadline.now().uptimeNanoseconds
        guard sent <= now else { return close(reason: "an unexpected pong") }
        roundTrip = RoundTripEstimate(previous: roundTrip, sampleNanoseconds: now - sent)
    }
}
