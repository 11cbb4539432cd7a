import Cryptography
import NIOCore

/// Encrypts a channel. Nothing is read or sent in plain text from the moment that it is added, and what is written waits
/// for the handshake.
///
/// The channel behaves as it would without TLS: `close` does not wait for the other side, and a connection that ends without
/// TLS' goodbye just ends. So only protocols belong on it that say themselves where a message ends. A failure arrives as a
/// ``TLSError``, and closes the channel.
public final class TLSHandler: ChannelDuplexHandler {
    public typealias InboundIn = ByteBuffer
    public typealias InboundOut = ByteBuffer
    public typealias OutboundIn = ByteBuffer
    public typealias OutboundOut = ByteBuffer

    /// The event after which data flows.
    public struct Established: Sendable {}

    private enum State { case unconnected, shakingHands, established, closed }

    // Any call into the pipeline may call this handler again, so its state is complete before each one.
    private let session: TLSSession
    private var state = State.unconnected
    private var hasInputEnded = false
    private var hasOutputEnded = false
    /// What OpenSSL may still send by itself. It answers each attempt to renegotiate, also if nobody reads the answers.
    private var replyBytesLeft = 16 << 10
    /// Written, and not encrypted yet.
    private var unsent: [ByteBuffer] = []
    private var promises: [EventLoopPromise<Void>] = []

    public init(accepting context: TLSContext) throws(TLSError) { session = try TLSSession(context, as: .server) }

    /// - Parameter host: the name that was dialled; nil for an address.
    public init(dialling host: String?, with context: TLSContext) throws(TLSError) {
        session = try TLSSession(context, as: .client(host: host))
    }

    /// nil before the handshake is done, and if the other side showed none.
    public var peerCertificate: Certificate? { state == .established ? session.peerCertificate : nil }

    // MARK: Beginning

    public func handlerAdded(context: ChannelHandlerContext) { if context.channel.isActive { begin(context) } }

    public func channelActive(context: ChannelHandlerContext) {
        context.fireChannelActive()
        begin(context)
    }

    private func begin(_ context: ChannelHandlerContext) {
        guard state == .unconnected else { return }
        state = .shakingHands
        session.address = context.remoteAddress
        shakeHands(context)
    }

    private func shakeHands(_ context: ChannelHandlerContext) {
        do { guard try session.shakeHands() else { return send(context) } } catch { return fail(error, context) }
        state = .established
        context.fireUserInboundEventTriggered(Established())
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
        case .shakingHands: shakeHands(context)
        case .established: decrypt(context)
        case .unconnected, .closed: break
        }
    }

    private func decrypt(_ context: ChannelHandlerContext) {
        guard state == .established, !hasInputEnded else { return }
        var plain = ByteBuffer()
        let mayContinue = Result { () throws(TLSError) in try session.decrypt(into: &plain) }
        // All is taken, and the channel can use its buffer again.
        session.incoming = ByteBuffer()
        replyBytesLeft -= session.outgoing.readableBytes
        guard replyBytesLeft >= 0 else { return fail(.failed("the other side keeps asking for new keys"), context) }
        if plain.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(plain)) }
        switch mayContinue {
        // OpenSSL may have something to answer, such as a change of keys.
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
        // Small writes share a record.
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

    // MARK: Ending

    public func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        if mode == .output { flush(context: context) }
        if mode != .input, state == .established, !hasOutputEnded { session.sayGoodbye() }
        if mode != .input { hasOutputEnded = true }
        if mode == .all { end(ChannelError.ioOnClosedChannel) }
        send(context)
        context.close(mode: mode, promise: promise)
    }

    public func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case ChannelEvent.inputClosed = event else { return context.fireUserInboundEventTriggered(event) }
        if state == .shakingHands { fail(.closedInHandshake, context) } else { endInput(context) }
    }

    public func channelInactive(context: ChannelHandlerContext) {
        let wasShakingHands = state == .shakingHands
        end(wasShakingHands ? TLSError.closedInHandshake : ChannelError.ioOnClosedChannel)
        if wasShakingHands { context.fireErrorCaught(TLSError.closedInHandshake) }
        context.fireChannelInactive()
    }

    public func handlerRemoved(context: ChannelHandlerContext) { end(ChannelError.ioOnClosedChannel) }

    /// The other side has said goodbye, or closed its half of the socket.
    private func endInput(_ context: ChannelHandlerContext) {
        guard state != .closed, !hasInputEnded else { return }
        hasInputEnded = true
        // Only a channel that is closed already cannot tell.
        guard (try? context.channel.syncOptions?.getOption(.allowRemoteHalfClosure)) == true else {
            return close(context: context, mode: .all, promise: nil)
        }
        context.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
    }

    private func fail(_ error: TLSError, _ context: ChannelHandlerContext) {
        guard state != .closed else { return }
        end(error)
        // The alert tells the other side why.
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
