import Hummingbird

/// `GET /openapi.json`. Must be added last, because it describes the routes already in the router.
enum OpenAPIRoutes {
    static func add(to group: RouterGroup<APIContext>, describing router: Router<APIContext>) {
        // Exclude the generated HEAD routes, and include this route, which is not registered yet.
        var routes = Set(router.routes.filter { $0.method != .head }.map { "\($0.method) \($0.path)" })
        routes.insert("GET /openapi.json")
        let text: String
        do {
            text = try OpenAPIDocument(routes: routes).json.text
        } catch {
            preconditionFailure("the description of the API is not JSON: \(error)")
        }
        group.get("/openapi.json") { _, _ in
            Response(
                status: .ok, headers: [.contentType: "application/json"],
                body: ResponseBody(byteBuffer: ByteBuffer(string: text)))
        }
    }
}
