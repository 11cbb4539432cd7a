import HTTPTypes
import Hummingbird
import Logging

/// Gives each request an `X-Request-Id`, the client's own if it is valid. The ID appears in this node's log, in the
/// leader's if the request is forwarded, and in the response.
struct RequestNameMiddleware: RouterMiddleware {
    static func isValid(_ id: String) -> Bool { id.isShortName(punctuation: "-_.:") }

    func handle(
        _ request: Request, context: APIContext, next: (Request, APIContext) async throws -> Response
    ) async throws -> Response {
        var context = context
        let id = request.headers[.requestID].flatMap { Self.isValid($0) ? $0 : nil } ?? Hexadecimal.randomID()
        var head = request.head
        head.headerFields[.requestID] = id
        context.logger[metadataKey: "request_id"] = "\(id)"
        // Drop Hummingbird's own request ID, so that log lines carry only one.
        context.logger[metadataKey: "hb.request.id"] = nil
        var response = try await next(Request(head: head, body: request.body), context)
        response.headers[.requestID] = id
        return response
    }
}

extension HTTPField.Name {
    static let requestID = HTTPField.Name("X-Request-Id")!
}
