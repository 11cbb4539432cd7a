import APIModel
import HTTPTypes
import Hummingbird

/// `GET /health` and the routes below it. They need no token, so that load balancers can use them. The reason for a
/// failure is shown only to callers who may read the status.
struct HealthRoutes {
    let cluster: any APIClusterStateProvider
    let policy: APIAccessPolicy

    func add(to router: Router<APIRequestContext>) {
        Self.addChecks(
            to: router, policy: policy, health: { await cluster.health() }, readiness: cluster.readiness,
            role: cluster.health(for:))
        // Checks all Galera nodes, or the one in `?endpoint=host:port`. Responds 200 if any checked node is healthy.
        router.get("/health/galera") { request, context in
            try OpenAPIOperation(serving: request, context).checkParameters(of: request)
            let wanted = request.uri.queryParameters["endpoint"].map { String($0) }
            var endpoints = await cluster.galeraEndpoints()
            if let wanted { endpoints.removeAll { $0.endpoint != wanted } }
            if endpoints.isEmpty {
                throw HTTPProblem(
                    .notFound, status: 404,
                    wanted.map { "No Galera endpoint \($0) is configured." }
                        ?? "This node bridges no Galera cluster. Use GET /health instead.")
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
        readiness: @escaping Check, role roleHealth: @escaping @Sendable (RoleHealthQuery) async -> NodeRoleHealth?
    ) {
        for (path, check): (RouterPath, Check) in [("/health", health), ("/health/ready", readiness)] {
            router.get(path) { request, context in
                response(await check(), showsReason: await policy.mayRead(request, context))
            }
        }
        for role in RoleHealthQuery.Role.allCases {
            router.get(RouterPath("/health/\(role.rawValue)")) { request, context in
                let query: RoleHealthQuery = try query(for: role, in: request, context)
                guard let health = await roleHealth(query) else {
                    throw HTTPProblem(
                        .notFound, status: 404,
                        """
                        No database is known here as \(query.endpoint ?? ""). Use a node's wsrep_node_name or \
                        HOST:PORT, as `wolfscale status` shows it.
                        """)
                }
                return response(health, showsReason: await policy.mayRead(request, context))
            }
        }
        // Any result shows that the agent's event loop runs. A restart would only delay a repair or an election.
        router.get("/health/live") { _, _ in
            _ = await health()
            return response(.ok, showsReason: false)
        }
    }

    /// An unknown parameter is refused, because a misspelt limit would send reads to any replica, however late.
    private static func query(for role: RoleHealthQuery.Role, in request: Request, _ context: APIRequestContext)
        throws(HTTPProblem) -> RoleHealthQuery
    {
        try OpenAPIOperation(serving: request, context).checkParameters(of: request, isStrict: true)
        var query: RoleHealthQuery = RoleHealthQuery(role: role)
        query.endpoint = request.uri.queryParameters["endpoint"].map { String($0) }
        if let value = request.uri.queryParameters["max_lag"] {
            guard let seconds = Double(value), seconds >= 0, seconds.isFinite else {
                throw .badRequest("max_lag must be a number of seconds, 0 or more, not '\(value)'.")
            }
            query.maxLagSeconds = seconds
        }
        return query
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
