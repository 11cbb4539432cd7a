import APIModel
import HTTPTypes
import Hummingbird

/// `GET /health` and `GET /health/galera`. They need no token, so that load balancers can use them. The reason for a
/// failure is shown only to callers who may read the status.
struct HealthRoutes {
    let cluster: any ClusterInformation
    let policy: AccessPolicy

    func add(to router: Router<APIContext>) {
        router.get("/health") { request, context in
            Self.answer(await cluster.health(), showsReason: await policy.mayRead(request, context))
        }
        // Checks all Galera nodes, or the one in `?endpoint=host:port`. Responds 200 if any checked node is healthy.
        router.get("/health/galera") { request, context in
            let wanted = request.uri.queryParameters["endpoint"].map { String($0) }
            var endpoints = await cluster.galeraEndpoints()
            if let wanted { endpoints.removeAll { $0.endpoint != wanted } }
            if endpoints.isEmpty {
                throw Problem(
                    .notFound, status: 404,
                    wanted.map { "No Galera endpoint \($0) is configured." }
                        ?? "This node bridges no Galera cluster.")
            }
            if await !policy.mayRead(request, context) {
                for index in endpoints.indices { endpoints[index].reason = nil }
            }
            let isHealthy = endpoints.contains(where: \.healthy)
            return APIResponse.json(endpoints, status: isHealthy ? .ok : .serviceUnavailable)
        }
    }

    static func answer(_ health: Health, showsReason: Bool) -> Response {
        switch health {
        case .ok: return APIResponse.json(HealthAnswer(status: "ok"))
        case .failing(let reason):
            let answer = HealthAnswer(status: "failing", reason: showsReason ? reason : nil)
            return APIResponse.json(answer, status: .serviceUnavailable)
        }
    }
}

extension AccessPolicy {
    func mayRead(_ request: Request, _ context: APIContext) async -> Bool {
        var context = context
        await context.identifyCaller(of: request)
        return refusal(.read, peer: context.peer, authority: request.head.authority, headers: request.headers) == nil
    }
}

private struct HealthAnswer: Encodable {
    var status: String
    var reason: String?
}
