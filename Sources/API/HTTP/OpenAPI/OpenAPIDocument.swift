/// The OpenAPI 3.1 document that describes the API's routes.
struct OpenAPIDocument {
    let json: JSONValue

    /// - Parameter routes: The routes to describe, each like `GET /status`.
    /// - Throws: If a schema is not valid JSON, which a test rules out.
    init(routes: Set<String>) throws(JSONError) {
        let operations = APIOperation.all.filter { routes.contains("\($0.method) \($0.path)") }
        var paths: [JSONMember] = []
        for path in operations.map(\.path) where !paths.contains(where: { $0.name == path }) {
            let methods = try operations.filter { $0.path == path }.map(Self.describe)
            paths.append(JSONMember(name: path, value: .object(methods)))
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

    private static func describe(_ operation: APIOperation) throws(JSONError) -> JSONMember {
        let description = [operation.description, operation.need.rawValue].filter { !$0.isEmpty }.joined(separator: " ")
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
            "security": operation.need == .nothing ? nil : try parse(#"[{},{"bearer":[]}]"#),
        ]
        return JSONMember(name: operation.method.lowercased(), value: value)
    }

    private static func parameter(_ parameter: APIOperation.Parameter) throws(JSONError) -> JSONValue {
        [
            "name": .string(parameter.name),
            "in": .string(parameter.place.rawValue),
            "required": .bool(parameter.place == .path),
            "description": .string(parameter.description),
            "schema": try parse(parameter.schema),
        ]
    }

    private static func responses(_ operation: APIOperation) -> JSONValue {
        func response(_ code: Int, _ content: JSONValue) -> JSONMember {
            JSONMember(
                name: "\(code)", value: ["description": .string(meaning[code] ?? "An error."), "content": content])
        }
        let success = operation.answer.map { content("application/json", $0) } ?? ["text/plain": [:]]
        let problem = content("application/problem+json", "Problem")
        let codes = operation.need.refusals + operation.failures
        return .object([response(200, success)] + codes.sorted().map { response($0, problem) })
    }

    private static func content(_ type: String, _ schema: String) -> JSONValue {
        [type: ["schema": ["$ref": .string("#/components/schemas/\(schema)")]]]
    }

    private static let meaning: [Int: String] = [
        200: "Success.", 400: "The request is invalid.", 401: "A token is required.", 403: "Permission denied.",
        404: "Not found.", 409: "The request conflicts with the current state or an operation in progress.",
        413: "The body is too large.", 415: "The body must be JSON.", 422: "The data does not fit the table.",
        429: "The caller exceeded the rate limit; see Retry-After.",
        503: "Temporarily unavailable; nothing was executed.", 504: "Timed out. The outcome of a write is unknown.",
        507: "MariaDB has no space left.",
    ]
}
