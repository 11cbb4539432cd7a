import APIModel
import Foundation
import HTTPTypes
import Hummingbird
import NIOCore

/// The routes that call ``ClusterAdministration``: membership, switchover, backups, imports, the bridge and orphans.
struct AdministrationRoutes {
    let administration: any ClusterAdministration
    let intake: HTTPRequestBodyReader
    /// How long a forwarded administrative request may take on the leader.
    private let timeout = Duration.seconds(60)

    func add(to router: RouterGroup<APIRequestContext>) {
        router.post("/cluster/members", use: handler { .addMember($0) })
        router.delete("/cluster/members/{id}") { request, context in
            let id = try context.parameters.require("id")
            return try await respond(to: request, context) { (_: EmptyBody) in .removeMember(id: id) }
        }
        router.post("/cluster/members/{id}/role") { request, context in
            let id = try context.parameters.require("id")
            return try await respond(to: request, context) { .changeRole(id: id, $0) }
        }
        router.post("/cluster/members/{id}/rebuild") { request, context in
            let id = try context.parameters.require("id")
            return try await respond(to: request, context) { .rebuild(id: id, $0) }
        }
        router.post("/cluster/restart-database", use: handler(for: .restartDatabase))
        router.post("/cluster/trust-database", use: handler(for: .trustDatabase))
        router.post("/cluster/pause", use: handler { .pause($0) })
        router.post("/cluster/recover", use: handler { .recover($0) })
        router.post("/cluster/verify", use: handler { .verify($0) })
        router.delete("/cluster/verify", use: handler(for: .stopVerification))
        router.post("/cluster/import", use: handler { .importData($0) })
        router.post("/cluster/restore-account", use: handler { .makeRestoreAccount($0) })
        router.delete("/cluster/restore-account/{user}") { request, context in
            let user: String = try context.parameters.require("user")
            return try await respond(to: request, context) { (_: EmptyBody) in .releaseRestoreAccount(user: user) }
        }
        router.post("/cluster/switchover") { request, context in
            try await respond(to: request, context) { (body: SwitchoverRequest) in
                var body: SwitchoverRequest = body
                if context.principal == .member, body.to == nil, body.site == nil {
                    body.origin = request.headers[.forwardedBy]
                }
                return .switchover(body)
            }
        }
        router.post("/certificate/renew", use: handler { .renewCertificate($0) })
        router.post("/backup", use: handler(for: .backUp))
        router.get("/bridge/conflict", use: handler(for: .showBridgeConflict))
        router.post("/bridge/adopt", use: handler { .adoptSite($0) })
        router.post("/bridge/reload", use: handler { .reloadSite($0) })
        router.post("/bridge/resync", use: handler { .resyncSite($0) })
        router.post("/bridge/cancel", use: handler(for: .cancelSiteOperation))
        router.post("/bridge/nodes", use: handler { .setNodeService($0) })
        router.post("/bridge/retry", use: handler { .retryBridge($0) })
        router.post("/bridge/leave", use: handler { .leaveBridge($0) })
        router.post("/drill/start", use: handler { .startDrill($0) })
        router.post("/drill/end", use: handler { .endDrill($0) })
        router.post("/delay/hold", use: handler(for: .delay(.hold)))
        router.post("/delay/forward", use: handler { .delay(.forward($0)) })
        router.post("/delay/resume", use: handler(for: .delay(.resume)))
        router.post("/delay/suspend", use: handler(for: .delay(.suspend)))
        addOrphans(to: router)
    }

    /// Registers the routes that only report a job's progress, and so need no admin role.
    func addStatus(to router: RouterGroup<APIRequestContext>) {
        router.get("/bridge/adopt", use: handler(for: .showSiteAdoption))
        router.get("/bridge/reload", use: handler(for: .showSiteReload))
        router.get("/bridge/repair", use: handler(for: .planSiteRepair))
        router.get("/bridge/failover", use: handler(for: .showRaisedCounters))
        router.get("/cluster/verify", use: handler(for: .showVerification))
        router.get("/drill", use: handler(for: .showDrill))
        router.get("/delay", use: handler(for: .delay(.show)))
        router.get("/cluster/import", use: handler(for: .importData(ImportRequest(.status))))
    }

    /// Registers the renewal of a restore's lease. As an administrative request, it would fill the node's history.
    func addRenewal(to router: RouterGroup<APIRequestContext>) {
        router.post("/cluster/restore-account/{user}") { request, context in
            let user: String = try context.parameters.require("user")
            return try await respond(to: request, context) { (_: EmptyBody) in .renewRestoreAccount(user: user) }
        }
    }

    /// Registers `/orphans`. The responses contain row data, so even reading them needs the admin role.
    private func addOrphans(to router: RouterGroup<APIRequestContext>) {
        @Sendable func export(_ context: APIRequestContext) throws -> String {
            let name = try context.parameters.require("name")
            return name.removingPercentEncoding ?? name
        }
        router.get("/orphans", use: handler(for: .listOrphanExports))
        router.get("/orphans/{name}") { request, context in
            guard let first = Int(request.uri.queryParameters["from"] ?? "0"), first >= 0 else {
                throw HTTPProblem.badRequest("The parameter 'from' must be a whole number, 0 or more.")
            }
            let name = try export(context)
            return try await respond(to: request, context) { (_: EmptyBody) in .showOrphans(export: name, from: first) }
        }
        router.post("/orphans/{name}/apply") { request, context in
            try await respond(to: request, context) { .applyOrphans(export: try export(context), $0) }
        }
        router.post("/orphans/{name}/discard") { request, context in
            try await respond(to: request, context) { .discardOrphans(export: try export(context), $0) }
        }
    }

    private func validate(_ command: AdminAPIOperation) throws(HTTPProblem) {
        if case .addMember(let request) = command, request.id.isEmpty || request.address.isEmpty {
            throw .badRequest("The fields 'id' and 'address' must not be empty.")
        }
        if case .rebuild(_, let request) = command, let rate = request.rateMB, !(rate > 0 && rate < 1e6) {
            throw .badRequest("The field 'rate_mb' must be a number above 0.")
        }
        if case .pause(let request) = command, !(0...7 * 86_400).contains(request.seconds) {
            throw .badRequest("The field 'seconds' must be from 0 to 604800.")
        }
    }

    // MARK: Decoding and forwarding

    private struct EmptyBody: Decodable {}
    private typealias RouteHandler = @Sendable (Request, APIRequestContext) async throws -> Response

    private func handler<Body: Decodable & Sendable>(
        _ makeCommand: @escaping @Sendable (Body) -> AdminAPIOperation
    ) -> RouteHandler {
        { request, context in try await respond(to: request, context, makeCommand) }
    }

    private func handler(for command: AdminAPIOperation) -> RouteHandler { handler { (_: EmptyBody) in command } }

    /// Runs the request's command, or forwards the request if it names another site or needs the leader.
    private func respond<Body: Decodable>(
        to request: Request, _ context: APIRequestContext, _ makeCommand: (Body) throws -> AdminAPIOperation
    ) async throws -> Response {
        let route: OpenAPIOperation = OpenAPIOperation(serving: request, context)
        return try await intake.receive(request, needsBody: route.body != nil && route.needsBody) { body in
            let command = try makeCommand(route.decode(Body.self, from: body))
            context.dryRun.read(from: body)
            try validate(command)
            if let site = route.site(in: request), let agent = try await agent(named: site) {
                return try await intake.forwarder.forward(request, body: body, toSite: site, at: agent)
            }
            do throws(AdministrationError) {
                let result = try await administration.perform(command)
                return JSONResponseBuilder.json(result)
            } catch {
                guard case .notLeader(let target?) = error else { throw HTTPProblem(error) }
                return try await forward(request, body: body, to: target)
            }
        }
    }

    private func agent(named site: String) async throws(HTTPProblem) -> LeaderAPITarget? {
        do { return try await administration.agent(named: site) } catch { throw HTTPProblem(error) }
    }

    private func forward(
        _ request: Request, body: ByteBuffer, to target: LeaderAPITarget
    ) async throws(HTTPProblem) -> Response {
        do {
            return try await intake.forwarder.forward(
                request.leavingSite, body: body, to: target, timeout: timeout)
        } catch {
            guard error.kind == .unknownOutcome else { throw error }
            // The forwarder's message advises checking a row, which does not apply to administration.
            throw HTTPProblem(
                AdministrationError.timedOut(reason: "The request was sent to the leader, which did not answer."))
        }
    }
}

extension OpenAPIOperation {
    /// The site at which the request is to run; nil if it names none, or the route takes none.
    fileprivate func site(in request: Request) -> String? {
        guard parameters.contains(where: { $0.name == Parameter.site.name }) else { return nil }
        return request.uri.queryParameters[Substring(Parameter.site.name)].map(String.init)
    }
}

extension Request {
    /// The request as the site that it names passes it on to the leader. Without the name, that is its last hop.
    fileprivate var leavingSite: Request {
        guard uri.queryParameters[Substring(OpenAPIOperation.Parameter.site.name)] != nil else { return self }
        var head: HTTPRequest = head
        head.path = uri.path
        head.headerFields[.forwardedBy] = nil
        return Request(head: head, body: body)
    }
}

extension HTTPProblem {
    init(_ error: AdministrationError) {
        switch error {
        case .notLeader:
            self = .unavailable(
                """
                No leader is known, or its API is switched off. Check `wolfscale members`; if there is a leader, set \
                api.enabled = true there.
                """, retryAfterSeconds: 2)
        case .invalid(let reason): self = .badRequest(reason)
        case .notFound(let reason): self = HTTPProblem(.notFound, status: 404, reason)
        case .refused(let reason): self = HTTPProblem(.refused, status: 409, reason)
        case .unavailable(let reason, let seconds): self = .unavailable(reason, retryAfterSeconds: seconds)
        case .timedOut(let reason):
            self = HTTPProblem(
                .unknownOutcome, status: 504, "\(reason) It may still take effect: see GET /cluster and GET /events.")
        }
    }
}
