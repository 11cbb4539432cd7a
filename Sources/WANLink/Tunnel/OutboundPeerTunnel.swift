import NIOCore

/// The client side of a tunnel: a channel handler that presents a peer connection to later handlers as a direct
/// connection to that peer's database.
///
/// All state is confined to the channel's event loop.
final class OutboundPeerTunnel: ChannelDuplexHandler, PeerConnectionDelegate {
    typealias InboundIn = Never
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = Never

    private enum State { case handshaking, open, closed }

    private let parameters: TunnelDialParameters
    private let opened: (any Channel, String) -> Void
    private let promise: EventLoopPromise<any Channel>
    private var state = State.handshaking
    private var connection: PeerConnection?
    private var context: ChannelHandlerContext?
    private var unflushed: [ByteBuffer] = []
    private var unflushedBytes = 0

    init(
        _ parameters: TunnelDialParameters, promise: EventLoopPromise<any Channel>,
        opened: @escaping (any Channel, String) -> Void
    ) {
        self.parameters = parameters
        self.promise = promise
        self.opened = opened
    }

    /// - Parameter initializer: adds the handlers that talk to the database.
    func start(on eventLoop: any EventLoop, initializer: @escaping (any Channel) -> EventLoopFuture<Void>) {
        let connection = PeerConnection(dialling: parameters.hello, limits: parameters.limits, owner: self)
        self.connection = connection
        TCPConnector.connect(
            connection, by: parameters.route, on: eventLoop,
            timeout: min(DatabaseTunnelLimits.connectTimeout, parameters.limits.timeout),
            protect: parameters.security?.protect(dialled:for:),
            extend: { [self] channel in
                try channel.pipeline.syncOperations.addHandler(self)
                initializer(channel).whenFailure { _ in channel.close(promise: nil) }
            },
            failed: { [self] failure in fail(failure.reason) })
    }

    private func fail(_ reason: String) {
        guard state != .closed else { return }
        let wasOpen = state == .open
        state = .closed
        unflushed = []
        guard wasOpen else { return promise.fail(PeerNetworkError(.cannotConnect, reason)) }
        context?.fireErrorCaught(PeerNetworkError(.connectionLost, reason))
    }

    // MARK: The channel

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        connection = nil
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let bytes = unwrapOutboundIn(data)
        unflushedBytes += bytes.readableBytes
        unflushed.append(bytes)
        promise?.succeed()
        if state == .handshaking, unflushedBytes > DatabaseTunnelLimits.frameBytesMax {
            connection?.close(reason: "too much data was sent before the tunnel was open")
        } else if state == .open, unflushedBytes >= DatabaseTunnelLimits.frameBytesMax {
            send()
        }
    }

    func flush(context: ChannelHandlerContext) { if state == .open { send() } }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        // Flush before closing, so that a final packet such as COM_QUIT is sent if the socket accepts it.
        if state == .open { send() }
        context.close(mode: mode, promise: promise)
    }

    private func send() {
        let parts = unflushed
        unflushed = []
        unflushedBytes = 0
        var frame: [ByteBuffer] = []
        var frameBytes = 0
        for var part in parts {
            while part.readableBytes > 0 {
                let room = DatabaseTunnelLimits.frameBytesMax - frameBytes
                guard let piece = part.readSlice(length: min(room, part.readableBytes)) else { break }
                frame.append(piece)
                frameBytes += piece.readableBytes
                guard frameBytes == DatabaseTunnelLimits.frameBytesMax else { continue }
                connection?.send(.data, frame)
                (frame, frameBytes) = ([], 0)
            }
        }
        if frameBytes > 0 { connection?.send(.data, frame) }
    }

    // MARK: PeerConnectionOwner

    func connection(_ connection: PeerConnection, validate welcome: PeerHelloReply) -> String? {
        guard welcome.features.contains(.tunnels) else { return "its release does not support tunnels; upgrade it" }
        guard let secured = connection.secured else { return nil }
        return PeerCertificateValidator.objection(to: welcome, certificate: secured.peer, wanted: parameters.wantedID)
    }

    /// Shrinks the read buffers: a peer connection's default is too large for thousands of tunnels.
    func connectionEstablished(_ connection: PeerConnection) { connection.limitReadsForTunnel() }

    func connection(_ connection: PeerConnection, received frame: PeerFrame) {
        guard let context else { return }
        switch (state, frame.type) {
        case (.handshaking, .opened):
            state = .open
            opened(context.channel, String(buffer: frame.payload))
            promise.succeed(context.channel)
            send()
        case (.open, .data):
            if frame.payload.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(frame.payload)) }
        case (.handshaking, _), (.open, _): connection.close(reason: "unexpected \(frame.type) frame")
        case (.closed, _): break
        }
    }

    func connectionClosed(_ connection: PeerConnection, reason: String) { fail(connection.refusal ?? reason) }
}

/// The parameters for dialling a tunnel. Created on the network's event loop and usable on any.
struct TunnelDialParameters: Sendable {
    var route: PeerRoute
    var hello: PeerHello
    var limits: PeerConnection.Limits
    var security: PeerTLSContexts?
    /// The `node.id` that the peer's certificate must carry, if known.
    var wantedID: String?
}
