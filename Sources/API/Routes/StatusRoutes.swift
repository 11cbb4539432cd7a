import APIModel
import HTTPTypes
import Hummingbird

/// The node and cluster status routes: `GET /status`, `/cluster`, `/cluster/nodes`, `/cluster/route` and `/events`.
struct StatusRoutes {
    static let eventsMax = 1000

    let cluster: any APIClusterStateProvider

    func add(to router: RouterGroup<APIRequestContext>) {
        router.get("/status") { _, context in
            var status: NodeStatus = await cluster.status()
            if !context.mayReadRows { status.verification?.hideRowValues() }
            return JSONResponseBuilder.json(status)
        }
        router.get("/cluster") { _, _ in JSONResponseBuilder.json(await cluster.cluster()) }
        router.get("/cluster/nodes") { _, _ in JSONResponseBuilder.json(await cluster.cluster().members) }
        router.get("/cluster/route") { request, _ in
            let query = request.uri.queryParameters
            if let proxy = query["proxy"].flatMap({ UInt32($0) }) {
                await cluster.proxyPolled(proxy, drained: query["drained"].flatMap { UInt32($0) } ?? 0)
            }
            guard let route = await cluster.route() else {
                throw HTTPProblem(.notFound, status: 404, "This node has no routing information for proxies.")
            }
            return JSONResponseBuilder.json(route)
        }
        router.get("/events") { request, _ in
            var limit = 100
            if let text = request.uri.queryParameters["limit"] {
                guard let number = Int(text), number > 0 else {
                    throw HTTPProblem.badRequest("limit must be a whole number above 0, not '\(text)'.")
                }
                limit = min(number, StatusRoutes.eventsMax)
            }
            return JSONResponseBuilder.json(await cluster.events(limit: limit))
        }
    }
}

/// `GET /health` and the routes below it. They need no token, so that load balancers can use them. The reason for a
/// failure is shown only to callers who may read the status.
struct HealthRoutes {
    let cluster: any APIClusterStateProvider
    let policy: APIAccessPolicy

    func add(to router: Router<APIRequestContext>) {
        Self.addChecks(to: router, policy: policy, health: cluster.health, readiness: cluster.readiness)
        // Checks all Galera nodes, or the one in `?endpoint=host:port`. Responds 200 if any checked node is healthy.
        router.get("/health/galera") { request, context in
            let wanted = request.uri.queryParameters["endpoint"].map { String($0) }
            var endpoints = await cluster.galeraEndpoints()
            if let wanted { endpoints.removeAll { $0.endpoint != wanted } }
            if endpoints.isEmpty {
                throw HTTPProblem(
                    .notFound, status: 404,
                    wanted.map { "No Galera endpoint \($0) is configured." }
                        ?? "This node bridges no Galera cluster.")
            }
            if await !policy.mayRead(request, context) {
                for index in endpoints.indices { endpoints[index].reason = nil }
            }
            let isHealthy = endpoints.contains(where: \.healthy)
            return JSONResponseBuilder.json(endpoints, status: isHealthy ? .ok : .serviceUnavailable)
        }
    }

    typealias Check = @Sendable () async -> NodeRoleHealth

    /// Adds the routes that every kind of process has.
    static func addChecks(
        to router: Router<APIRequestContext>, policy: APIAccessPolicy, health: @escaping Check,
        readiness: @escaping Check
    ) {
        for (path, check): (RouterPath, Check) in [("/health", health), ("/health/ready", readiness)] {
            router.get(path) { request, context in
                response(await check(), showsReason: await policy.mayRead(request, context))
            }
        }
        // Any result shows that the agent's event loop runs. A restart would only delay a repair or an election.
        router.get("/health/live") { _, _ in
            _ = await health()
            return response(.ok, showsReason: false)
        }
    }

    private static func response(_ health: NodeRoleHealth, showsReason: Bool) -> Response {
        switch health {
        case .ok: return JSONResponseBuilder.json(["status": "ok"])
        case .failing(let reason):
            let body = showsReason ? ["status": "failing", "reason": reason] : ["status": "failing"]
            return JSONResponseBuilder.json(body, status: .serviceUnavailable)
        }
    }
}

extension APIAccessPolicy {
    func mayRead(_ request: Request, _ context: APIRequestContext) async -> Bool {
        var context = context
        await context.identifyCaller(of: request)
        return refusal(.read, peer: context.peer, authority: request.head.authority, headers: request.headers) == nil
    }
}
