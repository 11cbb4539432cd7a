import Foundation
import Hummingbird
import NIOCore

/// Buffers JSON request bodies within the size and memory limits, and holds the forwarder for requests that need the
/// leader.
struct ChangeIntake: Sendable {
    let bodyBytesMax: Int
    let budget: BodyBudget
    let forwarder: LeaderForwarder

    /// Reads the body and passes it to `handle`. The body counts against the memory budget until `handle` returns.
    func receive(
        _ request: Request, needsBody: Bool, _ handle: (ByteBuffer) async throws -> Response
    ) async throws -> Response {
        let announced = request.headers[.contentLength].flatMap { Int($0) }
        if let announced, announced > bodyBytesMax { throw tooLarge }
        if needsBody || (announced ?? 0) > 0 { try ChangeIntake.checkType(request) }
        var reservation = try budget.begin()
        do {
            let body = try await collect(request.body, &reservation)
            let response = try await handle(body)
            budget.end(reservation)
            return response
        } catch {
            budget.end(reservation)
            throw error
        }
    }

    private func collect(_ body: RequestBody, _ reservation: inout BodyBudget.Reservation) async throws -> ByteBuffer {
        var whole = ByteBuffer()
        for try await var part in body {
            guard whole.readableBytes + part.readableBytes <= bodyBytesMax else { throw tooLarge }
            try budget.grow(&reservation, by: part.readableBytes)
            whole.writeBuffer(&part)
        }
        return whole
    }

    private var tooLarge: Problem {
        Problem(.tooLarge, status: 413, "A body has \(bodyBytesMax) bytes at the most.")
    }

    /// Guards against CSRF: a browser sends other content types across origins without a preflight, but not JSON.
    private static func checkType(_ request: Request) throws(Problem) {
        let type = request.headers[.contentType] ?? ""
        let essence = type.prefix { $0 != ";" }.trimmingCharacters(in: [" "]).lowercased()
        guard essence == "application/json" else {
            throw Problem(
                .unsupportedMediaType, status: 415, "Send the header `Content-Type: application/json`; it is '\(type)'."
            )
        }
    }
}
