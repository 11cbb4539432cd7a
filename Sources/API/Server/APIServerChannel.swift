import HTTPTypes
import HummingbirdCore
import Logging
import NIOCore
import NIOHTTPTypes
import Synchronization
import TLS

/// HTTP/1.1, with or without TLS.
struct APIServerChannel: ServerChildChannel {
    let http: HTTP1Channel
    /// Each new connection uses the current certificate, so it can be replaced without a restart.
    let security: ServerCertificate?
    let limiter: APIConnectionLimiter?

    /// Closes a connection that is never handled. A server that stops drops those that it has just accepted, and
    /// SwiftNIO crashes the process if an open `NIOAsyncChannel` is released.
    final class AcceptedConnection: ServerChildChannelValue {
        private let stream: HTTP1Channel.Value
        private let isHandled = Atomic(false)

        let limited: APIConnectionLimiter.Connection?

        init(_ stream: HTTP1Channel.Value, limited: APIConnectionLimiter.Connection? = nil) {
            self.stream = stream
            self.limited = limited
        }

        deinit {
            if isHandled.load(ordering: .relaxed) { return }
            // A deinit cannot wait. The task ends with the close, whose error concerns no request.
            Task { [stream] in try? await stream.executeThenClose { _, _ in } }
        }

        var channel: any Channel { stream.channel }

        /// The caller must close the stream.
        func takeStream() -> HTTP1Channel.Value {
            isHandled.store(true, ordering: .relaxed)
            return stream
        }
    }

    func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<AcceptedConnection> {
        let limited: APIConnectionLimiter.Connection? = limiter?.admit(channel)
        return channel.eventLoop.makeCompletedFuture {
            if let limited {
                let reads = AdaptiveRecvByteBufferAllocator(
                    minimum: 64, initial: 512, maximum: APIConnectionLimiter.readBytesMax)
                try channel.syncOptions?.setOption(.recvAllocator, value: reads)
                try channel.pipeline.syncOperations.addHandler(limited)
            }
            guard let security else { return }
            try channel.pipeline.syncOperations.addHandler(TLSHandler(accepting: security.current.context))
        }.flatMap { http.setup(channel: channel, logger: logger) }.map { AcceptedConnection($0, limited: limited) }
    }

    func handle(value: AcceptedConnection, logger: Logger) async {
        await APIConnectionLimiter.$current.withValue(value.limited) {
            await http.handle(value: value.takeStream(), logger: logger)
        }
    }
}

extension HTTPServerBuilder {
    /// - Parameter security: The listener's TLS certificate; nil for plain HTTP.
    static func api(_ security: ServerCertificate?, limiter: APIConnectionLimiter? = nil) -> HTTPServerBuilder {
        HTTPServerBuilder { responder in
            let http = HTTP1Channel(
                responder: { request, writer, channel in
                    defer { APIConnectionLimiter.current?.endRequest() }
                    try await responder(request, writer, channel)
                },
                configuration: HTTP1Channel.Configuration(
                    additionalChannelHandlers: [ExpectContinueHandler()], idleTimeout: .seconds(120)))
            return APIServerChannel(http: http, security: security, limiter: limiter)
        }
    }
}

/// Answers `Expect: 100-continue`. Clients like curl wait a second for that before they send a large body.
final class ExpectContinueHandler: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPRequestPart
    typealias OutboundOut = HTTPResponsePart

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .head(let request) = unwrapInboundIn(data),
            request.headerFields[.expect]?.lowercased() == "100-continue"
        {
            context.writeAndFlush(wrapOutboundOut(.head(HTTPResponse(status: .continue))), promise: nil)
        }
        context.fireChannelRead(data)
    }
}
