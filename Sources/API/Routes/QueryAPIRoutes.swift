import Foundation
import Hummingbird
import NIOCore
import Synchronization

/// `POST /query` runs a read-only statement locally or forwards it to the leader.
struct QueryAPIRoutes {
    let service: APIQueryDispatcher
    let intake: HTTPRequestBodyReader

    func add(to router: RouterGroup<APIRequestContext>) {
        router.post("/query") { request, context in
            try await intake.receive(request, needsBody: true) { body in
                try await respond(request, context, body)
            }
        }
    }

    private func respond(_ request: Request, _ context: APIRequestContext, _ body: ByteBuffer) async throws -> Response
    {
        let query = try APIQueryRequest(try JSONValue(body: body))
        let format = QueryResponseFormat(accept: request.headers[.accept])
        let watcher = CancelOnDisconnectHandler(watching: context.channel)
        do {
            switch try await service.dispatch(
                query, format, integers: try JSONBigIntEncoding(request) ?? .number,
                wasForwarded: request.headers[.forwardedBy] != nil, onRunning: watcher.attach)
            {
            case .here(let running):
                return try await response(running) { watcher.remove() }
            case .forward(let leader):
                let forwarded = try await intake.forwarder.forwardQuery(
                    request, body: body, to: leader, timeout: service.settings.queryTimeout)
                watcher.remove()
                return forwarded
            }
        } catch {
            watcher.remove()
            throw error
        }
    }

    /// Sends a small result in one piece with `Content-Length`, and streams a large one.
    private func response(_ query: APIQueryHandle, end: @escaping @Sendable () -> Void) async throws -> Response {
        let headers: HTTPFields = [.contentType: query.format.contentType, .cacheControl: "no-store"]
        let first = await query.next()
        if let ending = first.end {
            end()
            if case .failed(let problem) = ending, first.bytes.readableBytes == 0 { throw problem }
            if case .complete = ending {
                return Response(status: .ok, headers: headers, body: ResponseBody(byteBuffer: first.bytes))
            }
        }
        return Response(
            status: .ok, headers: headers,
            body: ResponseBody { writer in
                do {
                    try await QueryAPIRoutes.send(first, of: query, to: &writer)
                    end()
                    try await writer.finish(nil)
                } catch {
                    end()
                    query.stop()
                    throw error
                }
            })
    }

    private static func send(
        _ first: QueryResponseBuffer.Chunk, of query: APIQueryHandle, to writer: inout any ResponseBodyWriter
    ) async throws {
        var chunk = first
        while true {
            if chunk.bytes.readableBytes > 0 { try await writer.write(chunk.bytes) }
            switch chunk.end {
            case nil: chunk = await query.next()
            case .complete?, .replicaBehind?: return
            case .failed(let problem)?:
                // A JSON response has no place for a late error, so abort the transfer rather than look complete.
                guard query.format == .lines else { throw problem }
                let line = try JSONEncoder.sorted.encode(["error": problem]) + [UInt8(ascii: "\n")]
                return try await writer.write(ByteBuffer(bytes: line))
            }
        }
    }
}

/// Cancels a query when its client disconnects, even before the query starts or while no data is being sent.
private final class CancelOnDisconnectHandler: ChannelInboundHandler, RemovableChannelHandler, Sendable {
    typealias InboundIn = NIOAny

    private let channel: any Channel
    private let state = Mutex<(query: APIQueryHandle?, isDisconnected: Bool)>((nil, false))

    /// Watches `channel` until ``remove()`` is called.
    init(watching channel: any Channel) {
        self.channel = channel
        channel.eventLoop.execute { [self] in
            guard channel.isActive else { return disconnected() }
            // First in the pipeline, because the HTTP handlers may hold events back while a response is in flight.
            do { try channel.pipeline.syncOperations.addHandler(self, position: .first) } catch { disconnected() }
        }
    }

    func remove() {
        channel.eventLoop.execute { [self] in channel.pipeline.syncOperations.removeHandler(self, promise: nil) }
    }

    func attach(_ query: APIQueryHandle) {
        let isDisconnected = state.withLock { state in
            state.query = query
            return state.isDisconnected
        }
        if isDisconnected { query.stop() }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed { disconnected() }
        context.fireUserInboundEventTriggered(event)
    }

    func channelInactive(context: ChannelHandlerContext) {
        disconnected()
        context.fireChannelInactive()
    }

    private func disconnected() {
        let query = state.withLock { state in
            state.isDisconnected = true
            return state.query
        }
        query?.stop()
    }
}
