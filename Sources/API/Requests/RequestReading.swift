import APIModel
import Foundation
import Hummingbird
import NIOCore

/// Reads a request as its route's OpenAPI description says. A name that the description lacks is refused, because
/// ignoring a misspelt `dry_run` would run the real operation.
extension OpenAPIOperation {
    private static let byRoute: [String: OpenAPIOperation] = Dictionary(
        uniqueKeysWithValues: all.map { ("\($0.method) \($0.path)", $0) })

    private static let schemas: JSONValue = {
        do throws(JSONError) { return try JSONParser.parse(Array(OpenAPISchemas.json.utf8)) } catch {
            preconditionFailure("the description of the API is not JSON: \(error)")
        }
    }()

    /// Clients may add these parameters to all their requests.
    private static let commonParameters: [String] = [Parameter.bigIntegers.name, Parameter.durability.name]

    /// The description of the route that the router has chosen for `request`.
    init(serving request: Request, _ context: APIRequestContext) {
        let route: String = "\(request.method == .head ? .get : request.method) \(context.endpointPath ?? "")"
        guard let operation = Self.byRoute[route] else { preconditionFailure("\(route) is not described") }
        self = operation
    }

    /// The JSON schema of the request's body; nil if the route takes none.
    var bodySchema: JSONValue? { body.flatMap { Self.schemas[$0] } }

    /// Refuses unknown and repeated query parameters. Monitors add their own to defeat caches, so a `GET` refuses only
    /// what resembles one of its parameters, unless `isStrict` is set.
    func checkParameters(of request: Request, isStrict: Bool = false) throws(HTTPProblem) {
        let known: [String] = parameters.filter { $0.location == .query }.map(\.name)
        var seen: Set<String> = []
        for name in request.uri.queryParameters.map({ String($0.key) }) where !name.isEmpty {
            if known.contains(name) {
                guard method == "GET" || seen.insert(name).inserted else {
                    throw .badRequest("The parameter '\(name)' appears twice. Give it once.")
                }
            } else if let field = HTTPProblem.closest(to: name, in: bodySchema?.propertyNames ?? []),
                !Self.commonParameters.contains(name)
            {
                throw .badRequest(
                    "The parameter '\(name.prefix(80))' is not known here. Put the field '\(field)' into the JSON body."
                )
            } else if isStrict || HTTPProblem.closest(to: name, in: known) != nil
                || method != "GET" && !Self.commonParameters.contains(name)
            {
                throw .unknown("parameter", name, known: known)
            }
        }
    }

    /// Refuses a body that is not a JSON object, or that has an unknown or repeated field. It may be empty.
    func checkBody(_ body: ByteBuffer) throws(HTTPProblem) {
        guard body.readableBytes > 0 else { return }
        let json: JSONValue = try JSONValue(body: body)
        if json == .null, bodySchema == nil { return }
        try Self.check(JSONRequestFields(json), against: bodySchema ?? [:], prefix: "")
    }

    /// Checks the body and decodes it. An empty body counts as `{}`, and a field that is null counts as omitted.
    func decode<Body: Decodable>(_ type: Body.Type, from body: ByteBuffer) throws(HTTPProblem) -> Body {
        try checkBody(body)
        let isEmpty: Bool = body.readableBytes == 0 || bodySchema == nil
        do {
            return try JSONDecoder().decode(type, from: isEmpty ? Data("{}".utf8) : Data(body.readableBytesView))
        } catch let error as DecodingError {
            throw .badRequest(Self.text(error))
        } catch {
            throw .badRequest("The body is invalid: \(error).")
        }
    }

    /// The recursion follows the schema, so a client cannot deepen it.
    private static func check(_ fields: JSONRequestFields, against schema: JSONValue, prefix: String)
        throws(HTTPProblem)
    {
        try fields.allow(schema.propertyNames, prefix: prefix)
        for member in fields.members {
            guard case .object = member.value, let nested = schema["properties"]?[member.name],
                nested["properties"] != nil
            else { continue }
            try check(JSONRequestFields(member.value), against: nested, prefix: "\(prefix)\(member.name).")
        }
    }

    private static func text(_ error: DecodingError) -> String {
        func path(_ keys: [any CodingKey]) -> String { keys.map(\.stringValue).joined(separator: ".") }
        return switch error {
        case .keyNotFound(let key, let context): "The field '\(path(context.codingPath + [key]))' is missing."
        case .typeMismatch(_, let context), .valueNotFound(_, let context), .dataCorrupted(let context):
            context.codingPath.isEmpty
                ? "The body is invalid: \(context.debugDescription)"
                : "The field '\(path(context.codingPath))': \(context.debugDescription)"
        @unknown default: "The body is invalid."
        }
    }
}

/// Checks the query parameters of every route in a group.
struct QueryParameterMiddleware: RouterMiddleware {
    func handle(
        _ request: Request, context: APIRequestContext, next: (Request, APIRequestContext) async throws -> Response
    ) async throws -> Response {
        if request.uri.query != nil { try OpenAPIOperation(serving: request, context).checkParameters(of: request) }
        return try await next(request, context)
    }
}

extension HTTPProblem {
    /// The refusal of a name that a route does not take.
    ///
    /// - Parameter kind: `field` or `parameter`.
    /// - Parameter prefix: The path of a nested object, such as `source.`.
    static func unknown(_ kind: String, _ name: String, known: [String], prefix: String = "") -> HTTPProblem {
        let start: String = "The \(kind) '\(prefix)\(name.prefix(80))' is not known here"
        guard !known.isEmpty else { return .badRequest("\(start); this route takes no \(kind)s.") }
        let hint: String = closest(to: name, in: known).map { " Did you mean '\(prefix)\($0)'?" } ?? ""
        return .badRequest("\(start); the valid \(kind)s are \(known.joined(separator: ", ")).\(hint)")
    }

    fileprivate static func closest(to name: String, in known: [String]) -> String? {
        SpellingSuggestion.of(name.prefix(80).lowercased(), in: known)
    }
}

extension JSONValue {
    /// The member of an object; nil if it is missing, or if this is no object.
    subscript(name: String) -> JSONValue? {
        guard case .object(let members) = self else { return nil }
        return members.first { $0.name == name }?.value
    }

    /// The names of the fields that this JSON schema describes.
    var propertyNames: [String] {
        guard case .object(let properties)? = self["properties"] else { return [] }
        return properties.map(\.name)
    }
}
