import HTTPTypes
import LabSupport
import NIOCore
import NIOHTTP1
import NIOPosix

/// An HTTP client for an API in this process. It shares no code with the agent's own client.
///
/// All requests use one keep-alive connection, so a route that leaves a connection unusable fails the next request.
struct APIClient: Sendable {
    private let channel: any Channel
    let port: Int

    static func with<Value>(
        host: String = "127.0.0.1", port: Int, _ body: (APIClient) async throws -> Value
    ) async throws -> Value {
        let channel = try await bootstrap.channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHTTPClientHandlers()
                try channel.pipeline.syncOperations.addHandlers(
                    NIOHTTPClientResponseAggregator(maxContentLength: 256 << 20), RequestQueue())
            }
        }.connect(host: host, port: port).get()
        defer { channel.close(promise: nil) }
        return try await body(APIClient(channel: channel, port: port))
    }

    func execute(
        uri: String, method: HTTPRequest.Method, headers: HTTPFields = [:], body: ByteBuffer? = nil
    ) async throws -> APIAnswer {
        let response = channel.eventLoop.makePromise(of: NIOHTTPClientResponseFull.self)
        let request = RequestQueue.Request(parts: Self.parts(uri, method, headers, body), response: response)
        let timeout = channel.eventLoop.scheduleTask(in: .seconds(180)) { [channel] in channel.close(promise: nil) }
        defer { timeout.cancel() }
        channel.writeAndFlush(request).cascadeFailure(to: response)
        let full = try await response.futureResult.get()
        return APIAnswer(full.head, body: full.body ?? ByteBuffer())
    }

    /// Sends one request on a connection of its own, which closes when `read` returns or the task is cancelled.
    ///
    /// - Parameter read: Gets the status and the headers, and the body as it arrives. Not reading applies backpressure.
    static func stream<Value>(
        port: Int, uri: String, method: HTTPRequest.Method, headers: HTTPFields = [:], body: ByteBuffer? = nil,
        _ read: (APIAnswer, inout StreamedBody) async throws -> Value
    ) async throws -> Value {
        let connection = try await bootstrap.connect(host: "127.0.0.1", port: port) { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHTTPClientHandlers()
                return try NIOAsyncChannel<HTTPClientResponsePart, HTTPClientRequestPart>(
                    wrappingChannelSynchronously: channel)
            }
        }
        return try await connection.executeThenClose { inbound, outbound in
            try await outbound.write(contentsOf: parts(uri, method, headers, body))
            var body = StreamedBody(parts: inbound.makeAsyncIterator())
            guard case .head(let head) = try await body.parts.next() else { throw LabError("\(uri): no response") }
            return try await read(APIAnswer(head, body: ByteBuffer()), &body)
        }
    }

    private static var bootstrap: ClientBootstrap {
        ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).connectTimeout(.seconds(60))
    }

    private static func parts(
        _ uri: String, _ method: HTTPRequest.Method, _ fields: HTTPFields, _ body: ByteBuffer?
    ) -> [HTTPClientRequestPart] {
        var headers = HTTPHeaders([("Host", "localhost")] + fields.map { ($0.name.rawName, $0.value) })
        if let body { headers.replaceOrAdd(name: "Content-Length", value: "\(body.readableBytes)") }
        let head = HTTPRequestHead(
            version: .http1_1, method: HTTPMethod(rawValue: method.rawValue), uri: uri, headers: headers)
        return [.head(head)] + (body.map { [.body(.byteBuffer($0))] } ?? []) + [.end(nil)]
    }
}

struct APIAnswer: Sendable {
    let status: HTTPResponse.Status
    let headers: HTTPFields
    let body: ByteBuffer

    fileprivate init(_ head: HTTPResponseHead, body: ByteBuffer) {
        status = HTTPResponse.Status(code: Int(head.status.code))
        headers = HTTPFields(
            head.headers.compactMap { name, value in HTTPField.Name(name).map { HTTPField(name: $0, value: value) } })
        self.body = body
    }
}

/// The body of a response, part by part.
struct StreamedBody {
    fileprivate var parts: NIOAsyncChannelInboundStream<HTTPClientResponsePart>.AsyncIterator

    /// Returns nil after the last part, and throws if the connection closes before it.
    mutating func next() async throws -> ByteBuffer? {
        switch try await parts.next() {
        case .body(let bytes): bytes
        case .end: nil
        case .head, nil: throw LabError("the response was truncated")
        }
    }
}

/// Matches responses to requests in the order in which the requests were sent.
private final class RequestQueue: ChannelDuplexHandler {
    struct Request: Sendable {
        let parts: [HTTPClientRequestPart]
        let response: EventLoopPromise<NIOHTTPClientResponseFull>
    }

    typealias InboundIn = NIOHTTPClientResponseFull
    typealias OutboundIn = Request
    typealias OutboundOut = HTTPClientRequestPart

    private var inFlight: [EventLoopPromise<NIOHTTPClientResponseFull>] = []

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let request = unwrapOutboundIn(data)
        guard context.channel.isActive else { return promise?.fail(ChannelError.ioOnClosedChannel) ?? () }
        inFlight.append(request.response)
        for part in request.parts { context.write(wrapOutboundOut(part), promise: nil) }
        // The server may answer, and close, before it has read the whole body.
        promise?.succeed()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if !inFlight.isEmpty { inFlight.removeFirst().succeed(unwrapInboundIn(data)) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    func channelInactive(context: ChannelHandlerContext) {
        for response in inFlight { response.fail(LabError("the connection closed before the response")) }
        inFlight = []
    }
}
