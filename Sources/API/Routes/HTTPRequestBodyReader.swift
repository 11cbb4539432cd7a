import Foundation
import Hummingbird
import NIOCore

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
        let body: ByteBuffer = try await collect(request.body, announced: announced ?? 0, &reservation)
        try await budget.beginProcessing(&reservation)
        return try await handle(body)
    }

    private func collect(_ body: RequestBody, announced: Int, _ reservation: inout RequestBodyBudget.Reservation)
        async throws
        -> ByteBuffer
    {
        var whole = ByteBuffer()
        for try await var part in body {
            guard whole.readableBytes + part.readableBytes <= bodyBytesMax else { throw tooLarge }
            try budget.grow(&reservation, by: part.readableBytes)
            // Pages that are never written take no memory, whereas growing a buffer copies it.
            whole.reserveCapacity(announced)
            whole.writeBuffer(&part)
        }
        return whole
    }

    private var tooLarge: HTTPProblem {
        HTTPProblem(
            .tooLarge, status: 413,
            "The request body is limited to \(bodyBytesMax) bytes. Split the request into smaller ones.")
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
