import Foundation
import Hummingbird
import NIOCore
import Synchronization

/// Buffers JSON request bodies within the size and memory limits, and holds the forwarder to the leader.
struct HTTPRequestBodyReader: Sendable {
    let bodyBytesMax: Int
    let budget: RequestBodyBudget
    let forwarder: HTTPLeaderForwarder

    /// Reads the body and passes it to `handle`. The body counts against the memory budget until `handle` returns.
    func receive(
        _ request: Request, needsBody: Bool, _ handle: (ByteBuffer) async throws -> Response
    ) async throws -> Response {
        let announced = request.headers[.contentLength].flatMap { Int($0) }
        if let announced, announced > bodyBytesMax { throw tooLarge }
        if needsBody || (announced ?? 0) > 0 { try HTTPRequestBodyReader.checkType(request) }
        var reservation = try budget.begin()
        defer { budget.end(reservation) }
        return try await handle(collect(request.body, &reservation))
    }

    private func collect(_ body: RequestBody, _ reservation: inout RequestBodyBudget.Reservation) async throws
        -> ByteBuffer
    {
        var whole = ByteBuffer()
        for try await var part in body {
            guard whole.readableBytes + part.readableBytes <= bodyBytesMax else { throw tooLarge }
            try budget.grow(&reservation, by: part.readableBytes)
            whole.writeBuffer(&part)
        }
        return whole
    }

    private var tooLarge: HTTPProblem {
        HTTPProblem(.tooLarge, status: 413, "The request body is limited to \(bodyBytesMax) bytes.")
    }

    /// Guards against CSRF: a browser sends other content types across origins without a preflight, but not JSON.
    private static func checkType(_ request: Request) throws(HTTPProblem) {
        let type = request.headers[.contentType] ?? ""
        let essence = type.prefix { $0 != ";" }.trimmingCharacters(in: [" "]).lowercased()
        guard essence == "application/json" else {
            throw HTTPProblem(
                .unsupportedMediaType, status: 415, "Send the header `Content-Type: application/json`; it is '\(type)'."
            )
        }
    }
}

/// Limits the number of requests in flight and the total bytes of their buffered bodies, across all connections.
final class RequestBodyBudget: Sendable {
    private struct State {
        var bytes = 0
        var requests = 0
    }
    private let state = Mutex(State())
    let bytesMax: Int
    let requestsMax: Int

    init(bytesMax: Int, requestsMax: Int) {
        self.bytesMax = bytesMax
        self.requestsMax = requestsMax
    }

    /// One request's slot and the body bytes read so far. Release it with ``RequestBodyBudget/end(_:)``.
    struct Reservation {
        fileprivate var bytes = 0
    }

    func begin() throws(HTTPProblem) -> Reservation {
        let granted = state.withLock { state in
            guard state.requests < requestsMax else { return false }
            state.requests += 1
            return true
        }
        guard granted else { throw RequestBodyBudget.exhausted }
        return Reservation()
    }

    func grow(_ reservation: inout Reservation, by bytes: Int) throws(HTTPProblem) {
        let granted = state.withLock { state in
            guard state.bytes + bytes <= bytesMax else { return false }
            state.bytes += bytes
            return true
        }
        guard granted else { throw RequestBodyBudget.exhausted }
        reservation.bytes += bytes
    }

    func end(_ reservation: Reservation) {
        state.withLock { state in
            state.bytes -= reservation.bytes
            state.requests -= 1
        }
    }

    private static var exhausted: HTTPProblem {
        .unavailable(
            "This node has reached its limit of requests in flight. Nothing was executed.", retryAfterSeconds: 1)
    }
}
