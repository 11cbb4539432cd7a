import NIOCore
import NIOHTTP1
import Synchronization
import TLS

/// Runs one HTTP request at a time on a client connection. Confined to the channel's event loop.
final class HTTPClientHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundOut = HTTPClientRequestPart
    typealias Body = NIOThrowingAsyncSequenceProducer<
        ByteBuffer, any Error, NIOAsyncSequenceProducerBackPressureStrategies.HighLowWatermark, HTTPReadBackpressure
    >

    enum ResponseDeadline: Sendable {
        case untilHead(NIODeadline)
        case untilEnd(NIODeadline)
    }

    struct PendingRequest: Sendable {
        var request: AgentHTTPClient.Request
        var limit: ResponseDeadline
        /// Called when the response is complete and the connection can be reused.
        var onComplete: @Sendable () -> Void
    }

    struct StreamedResponse: Sendable {
        var head: HTTPResponseHead
        var body: Body
    }

    private enum State {
        case idle
        case awaitingResponse(PendingRequest, EventLoopPromise<StreamedResponse>)
        case reading(PendingRequest, Body.Source, HTTPReadBackpressure, keepsAlive: Bool)
    }

    private var state = State.idle
    private var awaitsTLS: Bool
    private var timer: Scheduled<Void>?
    /// Shorter than the server's idle timeout, so that no request is sent on a connection that the server is closing.
    private static let idleTimeout = TimeAmount.seconds(60)

    init(awaitsTLS: Bool) { self.awaitsTLS = awaitsTLS }

    static func begin(_ exchange: PendingRequest, on channel: any Channel) -> EventLoopFuture<StreamedResponse> {
        channel.eventLoop.submit {
            guard channel.isActive else { throw ChannelError.alreadyClosed }
            return try channel.pipeline.syncOperations.handler(type: HTTPClientHandler.self).send(exchange, channel)
        }.flatMap { $0 }
    }

    private func send(_ exchange: PendingRequest, _ channel: any Channel) -> EventLoopFuture<StreamedResponse> {
        let promise = channel.eventLoop.makePromise(of: StreamedResponse.self)
        state = .awaitingResponse(exchange, promise)
        switch exchange.limit {
        case .untilHead(let deadline), .untilEnd(let deadline): scheduleTimeout(channel, at: deadline)
        }
        channel.write(OutboundOut.head(exchange.request.head), promise: nil)
        channel.write(OutboundOut.body(.byteBuffer(exchange.request.body)), promise: nil)
        channel.writeAndFlush(OutboundOut.end(nil), promise: nil)
        return promise.futureResult
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch (unwrapInboundIn(data), state) {
        case (.head(let head), .awaitingResponse(let exchange, let promise)):
            if case .untilHead = exchange.limit { timer?.cancel() }
            let reader = HTTPReadBackpressure(context.channel)
            let body = Body.makeSequence(
                backPressureStrategy: .init(lowWatermark: 2, highWatermark: 8), finishOnDeinit: false, delegate: reader)
            state = .reading(exchange, body.source, reader, keepsAlive: head.isKeepAlive)
            promise.succeed(StreamedResponse(head: head, body: body.sequence))
        case (.body(let bytes), .reading(_, let source, let reader, _)):
            if source.yield(bytes) == .stopProducing { reader.pause() }
        case (.end, .reading(let exchange, let source, let reader, let keepsAlive)):
            state = .idle
            reader.complete()
            scheduleTimeout(context.channel, at: .now() + Self.idleTimeout)
            if keepsAlive { exchange.onComplete() } else { context.close(promise: nil) }
            source.finish()
        case (.head, _), (.body, _), (.end, _): fail(context.channel, .lost("the server sent an unsolicited response"))
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is TLSHandler.HandshakeCompleted { awaitsTLS = false }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { fail(context.channel, .lost("\(error)")) }
    func channelInactive(context: ChannelHandlerContext) { fail(context.channel, .lost("the connection was closed")) }

    private func scheduleTimeout(_ channel: any Channel, at deadline: NIODeadline) {
        timer?.cancel()
        timer = channel.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) { self.fail(channel, .timedOut) }
    }

    private func fail(_ channel: any Channel, _ failure: AgentHTTPClient.Failure) {
        let before = state
        state = .idle
        timer?.cancel()
        timer = nil
        switch before {
        case .idle: break
        case .awaitingResponse(_, let promise):
            promise.fail(awaitsTLS ? AgentHTTPClient.Failure.untrusted("\(failure)") : failure)
        case .reading(_, let source, _, _): source.finish(failure)
        }
        channel.close(promise: nil)
    }
}

/// Pauses and resumes reading from the socket to match the speed at which a response body is consumed.
final class HTTPReadBackpressure: NIOAsyncSequenceProducerDelegate {
    private let channel: any Channel
    /// Set when the response has ended. The connection may then serve another request and must be left alone.
    private let isComplete = Atomic(false)

    fileprivate init(_ channel: any Channel) { self.channel = channel }

    fileprivate func pause() { _ = channel.setOption(.autoRead, value: false) }

    fileprivate func complete() {
        isComplete.store(true, ordering: .relaxed)
        _ = channel.setOption(.autoRead, value: true)
    }

    func produceMore() { whileIncomplete { _ = $0.setOption(.autoRead, value: true) } }
    func didTerminate() { whileIncomplete { $0.close(promise: nil) } }

    private func whileIncomplete(_ work: @escaping @Sendable (any Channel) -> Void) {
        channel.eventLoop.execute { [self] in if !isComplete.load(ordering: .relaxed) { work(channel) } }
    }
}
