import Cryptography
import NIOCore

/// A NIO handler that encrypts a channel with TLS. Once it is added, nothing is read or sent in plaintext, and writes
/// are buffered until the handshake completes.
///
/// The channel behaves as it would without TLS: `close` does not wait for the peer, and a missing close_notify is no
/// error. So use it only for protocols that frame their own messages. A failure fires a ``TLSError`` and closes the
/// channel.
public final class TLSHandler: ChannelDuplexHandler {
    public typealias InboundIn = ByteBuffer
    public typealias InboundOut = ByteBuffer
    public typealias OutboundIn = ByteBuffer
    public typealias OutboundOut = ByteBuffer

    /// The user inbound event that is fired when the TLS handshake has completed.
    public struct HandshakeCompleted: Sendable {}

    private enum State { case unconnected, handshaking, established, closed }

    // Any call into the pipeline may re-enter this handler, so update the state before each one.
    private let session: TLSSession
    private var state = State.unconnected
    private var hasInputEnded = false
    private var hasOutputEnded = false
    /// Bounds OpenSSL's automatic replies. It answers every renegotiation attempt, even if the peer never reads.
    private var replyBytesLeft = 16 << 10
    /// Plaintext that was written but not yet flushed and encrypted.
    private var unsent: [ByteBuffer] = []
    private var promises: [EventLoopPromise<Void>] = []

    public init(accepting context: TLSContext) throws(TLSError) { session = try TLSSession(context, as: .server) }

    /// - Parameter host: The server name for SNI and verification; nil when connecting to an IP address.
    public init(dialling host: String?, with context: TLSContext) throws(TLSError) {
        session = try TLSSession(context, as: .client(host: host))
    }

    /// The peer's certificate; nil before the handshake completes, or if the peer presented none.
    public var peerCertificate: Certificate? { state == .established ? session.peerCertificate : nil }

    // MARK: Handshake

    public func handlerAdded(context: ChannelHandlerContext) { if context.channel.isActive { begin(context) } }

    public func channelActive(context: ChannelHandlerContext) {
        context.fireChannelActive()
        begin(context)
    }

    private func begin(_ context: ChannelHandlerContext) {
        guard state == .unconnected else { return }
        state = .handshaking
        session.address = context.remoteAddress
        continueHandshake(context)
    }

    private func continueHandshake(_ context: ChannelHandlerContext) {
        do { guard try session.continueHandshake() else { return send(context) } } catch { return fail(error, context) }
        state = .established
        context.fireUserInboundEventTriggered(HandshakeCompleted())
        flush(context: context)
        decrypt(context)
    }

    // MARK: Reading

    public func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard state != .closed, !hasInputEnded else { return }
        let bytes = unwrapInboundIn(data)
        if session.incoming.readableBytes == 0 {
            session.incoming = bytes
        } else {
            session.incoming.writeImmutableBuffer(bytes)
        }
        switch state {
        case .handshaking: continueHandshake(context)
        case .established: decrypt(context)
        case .unconnected, .closed: break
        }
    }

    private func decrypt(_ context: ChannelHandlerContext) {
        guard state == .established, !hasInputEnded else { return }
        var plain = ByteBuffer()
        let mayContinue = Result { () throws(TLSError) in try session.decrypt(into: &plain) }
        // OpenSSL has consumed all input. Release the buffer so that the channel can reuse it.
        session.incoming = ByteBuffer()
        replyBytesLeft -= session.outgoing.readableBytes
        guard replyBytesLeft >= 0 else { return fail(.failed("the peer keeps asking for new keys"), context) }
        if plain.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(plain)) }
        switch mayContinue {
        // Reading may have made OpenSSL produce output, such as the reply to a key update.
        case .success(true): send(context)
        case .success(false):
            context.fireChannelReadComplete()
            endInput(context)
        case .failure(let error): fail(error, context)
        }
    }

    // MARK: Writing

    public func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard state != .closed else { return promise?.fail(ChannelError.ioOnClosedChannel) ?? () }
        guard !hasOutputEnded else { return promise?.fail(ChannelError.outputClosed) ?? () }
        let bytes = unwrapOutboundIn(data)
        // Coalesce small writes into one TLS record.
        if let last = unsent.indices.last, unsent[last].readableBytes + bytes.readableBytes <= TLSSession.recordBytesMax
        {
            unsent[last].writeImmutableBuffer(bytes)
        } else {
            unsent.append(bytes)
        }
        if let promise { promises.append(promise) }
    }

    public func flush(context: ChannelHandlerContext) {
        guard state == .established else { return }
        do throws(TLSError) { for bytes in unsent { try session.encrypt(bytes) } } catch { return fail(error, context) }
        unsent.removeAll(keepingCapacity: true)
        let promise = promises.first
        for next in promises.dropFirst() { promise?.futureResult.cascade(to: next) }
        promises.removeAll(keepingCapacity: true)
        send(context, promise: promise)
    }

    private func send(_ context: ChannelHandlerContext, promise: EventLoopPromise<Void>? = nil) {
        guard session.outgoing.readableBytes > 0 || promise != nil else { return }
        let bytes = session.outgoing
        session.outgoing = ByteBuffer()
        context.writeAndFlush(wrapOutboundOut(bytes), promise: promise)
    }

    // MARK: Closing

    public func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        if mode == .output { flush(context: context) }
        if mode != .input, state == .established, !hasOutputEnded { session.sendCloseNotify() }
        if mode != .input { hasOutputEnded = true }
        if mode == .all { end(ChannelError.ioOnClosedChannel) }
        send(context)
        context.close(mode: mode, promise: promise)
    }

    public func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case ChannelEvent.inputClosed = event else { return context.fireUserInboundEventTriggered(event) }
        if state == .handshaking { fail(.closedInHandshake, context) } else { endInput(context) }
    }

    public func channelInactive(context: ChannelHandlerContext) {
        let wasHandshaking = state == .handshaking
        end(wasHandshaking ? TLSError.closedInHandshake : ChannelError.ioOnClosedChannel)
        if wasHandshaking { context.fireErrorCaught(TLSError.closedInHandshake) }
        context.fireChannelInactive()
    }

    public func handlerRemoved(context: ChannelHandlerContext) { end(ChannelError.ioOnClosedChannel) }

    /// Handles the peer's close_notify or TCP half-close.
    private func endInput(_ context: ChannelHandlerContext) {
        guard state != .closed, !hasInputEnded else { return }
        hasInputEnded = true
        // Reading the channel option fails only if the channel is already closed.
        guard (try? context.channel.syncOptions?.getOption(.allowRemoteHalfClosure)) == true else {
            return close(context: context, mode: .all, promise: nil)
        }
        context.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
    }

    private func fail(_ error: TLSError, _ context: ChannelHandlerContext) {
        guard state != .closed else { return }
        end(error)
        // Send the pending TLS alert, so that the peer learns the reason.
        send(context)
        context.fireErrorCaught(error)
        context.close(promise: nil)
    }

    private func end(_ error: any Error) {
        let waiting = promises
        (state, unsent, promises) = (.closed, [], [])
        for promise in waiting { promise.fail(error) }
    }
}
