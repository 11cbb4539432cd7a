import APIModel
import HTTPTypes
import Hummingbird
import NIOCore
import NIOHTTP1

/// Forwards a request to the API of the leader, or of the site that it names, and relays the response. A request goes to
/// each of them at most once.
struct HTTPLeaderForwarder: Sendable {
    static let responseBytesMax = 1 << 20
    /// Added to the forwarding timeout, so that the leader times out first and its response still arrives.
    static let margin = Duration.seconds(2)
    /// The limits of a request that names a site. Applying orphans can take hours, and a page of them has rows.
    private static let siteTimeout: Duration = .seconds(86_400)
    private static let siteResponseBytesMax: Int = 16 << 20

    static let forwardedHeaders: [HTTPField.Name] = [.contentType, .accept, .idempotencyKey, .requestID]
    /// The response headers that are copied back to the client.
    private static let returnedHeaders: [HTTPField.Name] = [.contentType, .retryAfter, .idempotentReplayed]

    let caller: AgentHTTPClient
    /// This node's name, which the leader logs as the origin of a forwarded request.
    let nodeID: String
    var passes: ForwardedRequestAuth?

    func forward(
        _ request: Request, body: ByteBuffer, to target: LeaderAPITarget, timeout: Duration
    ) async throws(HTTPProblem) -> Response {
        let outgoing = try await outgoing(request, body: body, to: target)
        do throws(AgentHTTPClient.Failure) {
            let response = try await caller.call(
                outgoing, at: endpoint(of: target), timeout: timeout + Self.margin, bytesMax: Self.responseBytesMax)
            return Self.response(response.head, ResponseBody(byteBuffer: response.body))
        } catch {
            // The client may safely retry only if the request cannot have reached the leader.
            switch error {
            case .unreachable, .untrusted:
                throw .unavailable(
                    "The leader \(describe(to: target)) cannot be reached (\(error)). Nothing was executed. Try again; if it persists, see `wolfscale members`.",
                    retryAfterSeconds: 1)
            case .timedOut, .lost:
                throw .unknownOutcome(
                    "the connection to the leader \(describe(to: target)) failed (\(error))",
                    isKeyed: request.headers[.idempotencyKey] != nil)
            }
        }
    }

    func forward(
        _ request: Request, body: ByteBuffer, toSite site: String, at target: LeaderAPITarget
    ) async throws(HTTPProblem) -> Response {
        let outgoing: AgentHTTPClient.Request = try await outgoing(request, body: body, to: target)
        do throws(AgentHTTPClient.Failure) {
            let response = try await caller.call(
                outgoing, at: endpoint(of: target), timeout: Self.siteTimeout, bytesMax: Self.siteResponseBytesMax)
            return Self.response(response.head, ResponseBody(byteBuffer: response.body))
        } catch {
            switch error {
            case .unreachable, .untrusted:
                throw .unavailable(
                    "The agent of \(site) cannot be reached (\(error)), so nothing was executed. Run the command on its host.",
                    retryAfterSeconds: 1)
            case .timedOut, .lost:
                throw HTTPProblem(
                    AdministrationError.timedOut(reason: "The request was sent to \(site), which did not answer."))
            }
        }
    }

    /// Forwards a query and streams the response back. If the client disconnects, so does the connection to the leader.
    func forwardQuery(
        _ request: Request, body: ByteBuffer, to target: LeaderAPITarget, timeout: Duration
    ) async throws(HTTPProblem) -> Response {
        let outgoing = try await outgoing(request, body: body, to: target)
        do {
            let response = try await caller.begin(
                outgoing, at: endpoint(of: target), limit: .untilHead(.now() + TimeAmount(timeout + Self.margin)))
            return Self.response(response.head, ResponseBody(asyncSequence: response.body))
        } catch {
            throw .unavailable(
                """
                The leader \(describe(to: target)) does not answer (\(error)). Nothing was read. Try again; if it \
                persists, see `wolfscale members`.
                """, retryAfterSeconds: 1
            )
        }
    }

    /// Prefers the peer link. Falls back to the leader's URL if its release accepts no API requests on the link.
    private func endpoint(of target: LeaderAPITarget) -> AgentHTTPClient.Endpoint {
        guard let member = target.member, passes?.isLinked(member) == true else { return .url(target.baseURL) }
        return .member(member)
    }

    private func describe(to target: LeaderAPITarget) -> String {
        endpoint(of: target) == .url(target.baseURL) ? "at \(target.baseURL)" : "on its peer port"
    }

    private func outgoing(
        _ request: Request, body: ByteBuffer, to target: LeaderAPITarget
    ) async throws(HTTPProblem) -> AgentHTTPClient.Request {
        if request.headers[.forwardedBy] != nil {
            throw .unavailable(
                "The leader changed while the request was in flight. Nothing was executed. Try again.",
                retryAfterSeconds: 1)
        }
        let (name, value) = try await credentialHeader(for: request, to: target)
        var headers: [String: String?] = [name.rawName: value, HTTPField.Name.forwardedBy.rawName: nodeID]
        for name in Self.forwardedHeaders { headers[name.rawName] = request.headers[name] }
        return AgentHTTPClient.Request(request.method.rawValue, request.head.path ?? "/", headers: headers, body: body)
    }

    /// The header that authenticates this member to the leader. Waits for the leader's key, which a node receives
    /// within half a second of starting.
    private func credentialHeader(
        for request: Request, to target: LeaderAPITarget
    ) async throws(HTTPProblem) -> (HTTPField.Name, String) {
        guard let passes, let member = target.member else { return (.forwardSecret, target.secret) }
        let deadline = ContinuousClock.now + .seconds(2)
        while ContinuousClock.now < deadline {
            if passes.runsEarlierRelease(member) { return (.forwardSecret, target.secret) }
            if let proof = passes.proof(for: "\(request.method) \(request.uri.path)", to: member) {
                return (.memberProof, proof)
            }
            do { try await Task.sleep(for: .milliseconds(20)) } catch { break }
        }
        throw .unavailable(
            "This node has had no contact with the leader yet. Nothing was executed; try again in a second.",
            retryAfterSeconds: 1)
    }

    private static func response(_ head: HTTPResponseHead, _ body: ResponseBody) -> Response {
        var headers: HTTPFields = [.cacheControl: "no-store"]
        for name in returnedHeaders { headers[name] = head.headers.first(name: name.rawName) }
        return Response(status: HTTPResponse.Status(code: Int(head.status.code)), headers: headers, body: body)
    }
}

extension HTTPField.Name {
    static let requestID = HTTPField.Name("X-Request-Id")!
}
