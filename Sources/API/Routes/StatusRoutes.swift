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
                throw HTTPProblem(
                    .notFound, status: 404,
                    """
                    This node has no routing information for proxies. List only members with an agent in proxy.members.
                    """)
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
            let kind: String? = request.uri.queryParameters["exclude"].map { String($0) }
            return JSONResponseBuilder.json(await cluster.events(limit: limit, excluding: kind))
        }
    }
}
