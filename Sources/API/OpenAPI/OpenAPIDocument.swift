import Hummingbird

/// The OpenAPI 3.1 document that describes the API's routes.
struct OpenAPIDocument {
    let json: JSONValue

    /// - Parameter routes: The routes to describe, each like `GET /status`.
    /// - Throws: If a schema is not valid JSON, which a test rules out.
    init(routes: Set<String>) throws(JSONError) {
        let operations = OpenAPIOperation.all.filter { routes.contains("\($0.method) \($0.path)") }
        var paths: [JSONObjectField] = []
        for path in operations.map(\.path) where !paths.contains(where: { $0.name == path }) {
            let methods = try operations.filter { $0.path == path }.map(Self.describe)
            paths.append(JSONObjectField(name: path, value: .object(methods)))
        }
        json = [
            "openapi": "3.1.0",
            "info": [
                "title": "WolfScale", "version": "1", "description": "Rows, schemas and the cluster itself, over HTTP.",
            ],
            "paths": .object(paths),
            "components": [
                "schemas": try Self.parse(OpenAPISchemas.json),
                "securitySchemes": ["bearer": ["type": "http", "scheme": "bearer"]],
            ],
        ]
    }

    private static func parse(_ text: String) throws(JSONError) -> JSONValue { try JSONParser.parse(Array(text.utf8)) }

    private static func describe(_ operation: OpenAPIOperation) throws(JSONError) -> JSONObjectField {
        let description = [operation.description, operation.access.rawValue].filter { !$0.isEmpty }.joined(
            separator: " ")
        let parameters = try operation.parameters.map(parameter)
        let body = operation.body.map { schema -> JSONValue in
            ["required": .bool(operation.needsBody), "content": content("application/json", schema)]
        }
        let value: JSONValue = [
            "operationId": .string(operation.identifier),
            "summary": .string(operation.summary),
            "description": .string(description),
            "parameters": parameters.isEmpty ? nil : .array(parameters),
            "requestBody": body,
            "responses": responses(operation),
            "security": operation.access == .nothing ? nil : try parse(#"[{},{"bearer":[]}]"#),
        ]
        return JSONObjectField(name: operation.method.lowercased(), value: value)
    }

    private static func parameter(_ parameter: OpenAPIOperation.Parameter) throws(JSONError) -> JSONValue {
        [
            "name": .string(parameter.name),
            "in": .string(parameter.location.rawValue),
            "required": .bool(parameter.location == .path),
            "description": .string(parameter.description),
            "schema": try parse(parameter.schema),
        ]
    }

    private static func responses(_ operation: OpenAPIOperation) -> JSONValue {
        func response(_ code: Int, _ content: JSONValue) -> JSONObjectField {
            JSONObjectField(
                name: "\(code)",
                value: ["description": .string(statusDescriptions[code] ?? "An error."), "content": content])
        }
        let success = operation.response.map { content("application/json", $0) } ?? ["text/plain": [:]]
        let problem = content("application/problem+json", "Problem")
        let codes = operation.access.rejectionCodes + operation.errorCodes
        return .object([response(200, success)] + codes.sorted().map { response($0, problem) })
    }

    private static func content(_ type: String, _ schema: String) -> JSONValue {
        [type: ["schema": ["$ref": .string("#/components/schemas/\(schema)")]]]
    }

    private static let statusDescriptions: [Int: String] = [
        200: "Success.", 400: "The request is invalid.", 401: "A token is required.", 403: "Permission denied.",
        404: "Not found.", 409: "The request conflicts with the current state or an operation in progress.",
        413: "The body is too large.", 415: "The body must be JSON.", 422: "The data does not fit the table.",
        429: "The caller exceeded the rate limit; see Retry-After.",
        503: "Temporarily unavailable; nothing was executed.", 504: "Timed out. The outcome of a write is unknown.",
        507: "MariaDB has no space left.",
    ]
}

/// `GET /openapi.json`. Must be added last, because it describes the routes already in the router.
enum OpenAPIRoutes {
    static func add(to group: RouterGroup<APIRequestContext>, describing router: Router<APIRequestContext>) {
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
