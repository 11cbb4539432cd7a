/// A route as `GET /openapi.json` describes it. Every route has one: a test compares them with the router.
struct APIOperation: Sendable {
    /// The authorization that a route requires. The raw value is its wording in the OpenAPI document.
    enum Need: String, Sendable {
        case nothing = "Open to everyone."
        case status = "On loopback as `api.loopback_role` says; otherwise a token."
        case query =
            "On loopback as `api.loopback_role` says, and never for a page in a browser; otherwise a token that may read."
        case write =
            "On loopback as `api.loopback_role` says, and never for a page in a browser; otherwise a token that may write."
        case administer =
            "On loopback as `api.loopback_role` says, and never for a page in a browser; otherwise an administrator's token."

        /// The HTTP status codes with which a request may be rejected before it is executed.
        var refusals: [Int] {
            switch self {
            case .nothing: []
            case .status: [400, 401, 403]
            case .query, .write, .administer: [400, 401, 403, 429]
            }
        }
    }

    struct Parameter: Sendable {
        enum Place: String, Sendable { case path, query, header }
        var name: String
        var place: Place
        var description: String
        /// The parameter's JSON schema, as JSON text.
        var schema = #"{"type":"string"}"#
    }

    var method: String
    /// The router's path pattern, such as `/cluster/members/{id}`.
    var path: String
    var need: Need
    var summary: String
    var description = ""
    var parameters: [Parameter] = []
    /// The name of the request body's schema; nil if the route takes no body.
    var body: String?
    var needsBody = true
    /// The name of the response's schema; nil for a plain text response.
    var answer: String?
    /// The route's error status codes, besides those of the access check.
    var failures: [Int] = []

    /// The OpenAPI `operationId`: `POST /write/insert` becomes `postWriteInsert`.
    var identifier: String {
        let parts = path.split { "/.{}".contains($0) }.map { $0.prefix(1).uppercased() + $0.dropFirst() }
        return method.lowercased() + parts.joined()
    }
}

extension APIOperation.Parameter {
    static let idempotencyKey = Self(
        name: "Idempotency-Key", place: .header,
        description:
            "Makes the request safe to repeat: it is executed once at most, and a repeated one gets the first answer.",
        schema: #"{"type":"string","minLength":1,"maxLength":255}"#)
    static let memberID = Self(name: "id", place: .path, description: "The member's `node.id`.")
    static let export = Self(name: "name", place: .path, description: "An export's name in `GET /orphans`.")
    static let bigIntegers = Self(
        name: "big_integers", place: .query,
        description: "Whether whole numbers of 64 bits are JSON numbers or strings.",
        schema: #"{"type":"string","enum":["number","string"],"default":"number"}"#)
}
