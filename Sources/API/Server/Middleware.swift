import ClusterCore
import HTTPTypes
import Hummingbird
import Logging
import Platform
import Synchronization

/// Gives each request an `X-Request-Id`, the client's own if it is valid. The ID appears in this node's log, in the
/// leader's if the request is forwarded, and in the response.
struct RequestIDMiddleware: RouterMiddleware {
    static func isValid(_ id: String) -> Bool { id.isShortName(punctuation: "-_.:") }

    func handle(
        _ request: Request, context: APIRequestContext, next: (Request, APIRequestContext) async throws -> Response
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

/// Converts every thrown error, including Hummingbird's own, into an RFC 9457 response.
struct ErrorResponseMiddleware: RouterMiddleware {
    let allowed: AllowedHTTPMethods

    func handle(
        _ request: Request, context: APIRequestContext, next: (Request, APIRequestContext) async throws -> Response
    ) async throws -> Response {
        do {
            return try await next(request, context)
        } catch let problem as HTTPProblem {
            return problem.response
        } catch let error as any HTTPResponseError {
            return problem(error, request)
        } catch {
            context.logger.error(
                """
                \(request.method) \(request.uri.path) failed with an unexpected error, and the client got status 500. \
                If this repeats, report it as a bug
                """, metadata: ["error": "\(error)"])
            return HTTPProblem(.internalError, status: 500, "\(error)").response
        }
    }

    private func problem(_ error: any HTTPResponseError, _ request: Request) -> Response {
        let code = error.status.code
        let reason = (error as? HTTPError)?.body
        switch code {
        case 404:
            let methods = allowed.methods(for: request.uri.path)
            guard methods.isEmpty else { return HTTPProblem.methodNotAllowed(request, methods) }
            return HTTPProblem(
                .notFound, status: 404,
                """
                There is no \(request.method) \(request.uri.path). The routes are in \
                /usr/share/doc/wolfscale/docs/use/http-api.md.
                """
            ).response
        case 413:
            return HTTPProblem(.tooLarge, status: 413, reason ?? "The body is too large.").response
        case 400..<500:
            return HTTPProblem(.badRequest, status: code, reason ?? error.status.reasonPhrase).response
        default:
            return HTTPProblem(.internalError, status: code, reason ?? error.status.reasonPhrase).response
        }
    }
}

extension HTTPProblem {
    fileprivate static func methodNotAllowed(_ request: Request, _ methods: [String]) -> Response {
        let all = methods.joined(separator: ", ")
        let detail = "There is no \(request.method) \(request.uri.path); the allowed methods are \(all)."
        var response = HTTPProblem(.methodNotAllowed, status: 405, detail).response
        response.headers[.allow] = all
        return response
    }
}

/// The HTTP methods that each path supports, to tell 405 Method Not Allowed from 404 Not Found.
final class AllowedHTTPMethods: Sendable {
    private let routes = Mutex<[(pattern: [Substring], method: String)]>([])

    /// Records the router's routes. Call this after all routes have been added.
    func record(from router: Router<APIRequestContext>) {
        let recorded = router.routes.map { (pattern: "\($0.path)".split(separator: "/"), method: $0.method.rawValue) }
        routes.withLock { $0 = recorded }
    }

    /// - Returns: The path's HTTP methods, sorted; empty if no route has this path.
    func methods(for path: String) -> [String] {
        let segments = path.split(separator: "/")
        // A parameter such as `{id}` matches any segment.
        let found = routes.withLock { $0 }.filter { route in
            route.pattern.elementsEqual(segments) { $0.hasPrefix("{") || $0 == $1 }
        }
        var methods = Set(found.map(\.method))
        // The router generates HEAD routes only later, when its responder is built.
        if methods.contains("GET") { methods.insert("HEAD") }
        return methods.sorted()
    }
}
