import APIModel
import Foundation
import HTTPTypes
import MariaDBClient
import NIOCore
import Synchronization
import Testing

@testable import API

@Suite("Misspelt requests") struct MisspeltRequestTests {
    private static let changing: [OpenAPIOperation] = OpenAPIOperation.all.filter { $0.method != "GET" }
    /// Only a leader reads the body of a write. The pool connects on demand, so a refused write does not use it.
    private let leader: FakeCluster = FakeCluster(
        route: .local(SQLPool(SQLConfiguration(address: .unix("/nonexistent"), user: "nobody"), size: 1)))

    @Test func everyRouteRefusesAnUnknownFieldAndNamesTheClosestOne() async throws {
        let administration: FakeAdministration = FakeAdministration()
        try await withAPI(cluster: leader, administration: administration) { client in
            for route in Self.changing {
                let stranger: APIAnswer = try await client.send(route, body: #"{"dryRun": true}"#)
                #expect(stranger.status == .badRequest, "\(route.path)")
                #expect(stranger.text.contains("'dryRun' is not known"), "\(route.path): \(stranger.text)")
                for field in route.bodySchema?.propertyNames ?? [] {
                    let answer: APIAnswer = try await client.send(route, body: #"{"\#(field.uppercased())_": null}"#)
                    #expect(answer.text.contains("Did you mean '\(field)'?"), "\(route.path): \(answer.text)")
                }
            }
        }
        #expect(administration.state.withLock { $0.received.isEmpty })
    }

    @Test func everyRouteThatChangesSomethingRefusesADryRunInTheQuery() async throws {
        let administration: FakeAdministration = FakeAdministration()
        try await withAPI(administration: administration) { client in
            for route in Self.changing {
                for query in ["?dry_run=true", "?dry_run"] {
                    let answer: APIAnswer = try await client.send(route, query: query, body: "{}")
                    #expect(answer.text.contains("parameter 'dry_run' is not known"), "\(route.path): \(answer.text)")
                }
            }
        }
        #expect(administration.state.withLock { $0.received.isEmpty })
    }

    @Test(arguments: [
        ("/bridge/resync", #"{"dryRun": true}"#, "Did you mean 'dry_run'?"),
        ("/bridge/resync?dryRun=1", "{}", "Put the field 'dry_run' into the JSON body"),
        ("/bridge/resync", #"{"dry_run": true, "dry_run": false}"#, "appears twice"),
        ("/bridge/resync", #"{"dry_run": "true"}"#, "The field 'dry_run'"),
        ("/bridge/resync", #"[{"dry_run": true}]"#, "must be a JSON object"),
        ("/delay/suspend", #"{"dry_run": true}"#, "takes no fields"),
        ("/drill/end", #"{"dry_run": true}"#, "the valid fields are compare"),
        ("/bridge/adopt", #"{"source": {"host": "a", "tsl": true}}"#, "Did you mean 'source.tls'?"),
        ("/bridge/adopt", #"{"source": {"host": "a"}}"#, "'source.port' is missing"),
        ("/write/transaction", #"{"operations": [{"insrt": {}}]}"#, "Did you mean 'insert'?"),
        ("/write/delete?durabilty=remote", "{}", "Did you mean 'durability'?"),
        ("/write/delete?durability=local&durability=remote", "{}", "appears twice"),
        ("/ids", #"{"count": 5}"#, "takes no fields"),
    ])
    func aRefusalSaysWhatToCorrect(_ path: String, _ body: String, _ advice: String) async throws {
        try await withAPI(cluster: leader) { client in
            let answer: APIAnswer = try await client.post(path, body)
            #expect(answer.status == .badRequest && answer.text.contains(advice), "\(answer.text)")
        }
    }

    @Test func harmlessHabitsOfClientsStillWork() async throws {
        try await withAPI { client in
            for (path, body) in [
                ("/cluster/switchover", #"{"to": null, "force": null}"#), ("/cluster/restart-database", "{}"),
                ("/cluster/restart-database", "null"), ("/cluster/switchover?big_integers=string", ""),
            ] { #expect(try await client.post(path, body).status == .ok, "\(path) \(body)") }
            for route in OpenAPIOperation.all where route.method == "GET" && route.access != .nothing {
                // The event stream does not end.
                if route.path == "/console/events" { continue }
                let plain: APIAnswer = try await client.send(route)
                #expect(try await client.send(route, query: "?_=1").status == plain.status, "\(route.path)")
            }
            #expect(try await client.execute(uri: "/events/?limit=1", method: .head).status == .ok)
            for uri in ["/events?limt=1", "/health/galera?endpont=a:1"] {
                #expect(try await client.execute(uri: uri, method: .get).status == .badRequest, "\(uri)")
            }
        }
    }

    /// A field that the description lacks would be refused, and one that the type lacks would be ignored.
    @Test func theDescribedFieldsAreExactlyThoseThatAreRead() async throws {
        let administration: FakeAdministration = FakeAdministration()
        try await withAPI(administration: administration) { client in
            for route in Self.changing where route.access == .administer {
                guard let schema = route.bodySchema else { continue }
                let example: JSONValue = Self.example(of: schema)
                let answer: APIAnswer = try await client.send(route, body: example.text)
                let command = try #require(administration.state.withLock { $0.received.popLast() }, "\(answer.text)")
                let request: any Encodable = Self.request(in: command) ?? "none"
                let unset = Mirror(reflecting: request).children.filter { "\($0.value)" == "nil" }.map(\.label)
                // A switchover's origin comes from a header.
                #expect(unset.allSatisfy { $0 == "origin" }, "\(route.path): \(unset)")
                let read: JSONValue = try JSONValue(body: Array(JSONEncoder().encode(request)))
                #expect(read.canonicalText == example.canonicalText, "\(route.path)")
            }
        }
    }

    private static func request(in value: Any) -> (any Encodable)? {
        if let request = value as? any Encodable, !(value is String) { return request }
        return Mirror(reflecting: value).children.lazy.compactMap { request(in: $0.value) }.first
    }

    /// A value that has every field of `schema`.
    private static func example(of schema: JSONValue) -> JSONValue {
        if case .array(let choices)? = schema["enum"] { return choices[0] }
        if case .object(let fields)? = schema["properties"] {
            return .object(fields.map { JSONObjectField(name: $0.name, value: example(of: $0.value)) })
        }
        if let items = schema["items"] { return .array([example(of: items)]) }
        return schema["type"] == "string" ? "a" : schema["type"] == "boolean" ? .bool(true) : .number("1")
    }
}

extension APIClient {
    fileprivate func send(_ route: OpenAPIOperation, query: String = "", body: String? = nil) async throws -> APIAnswer
    {
        try await execute(
            uri: route.path.replacing(/\{\w+\}/, with: "a") + query, method: #require(HTTPRequest.Method(route.method)),
            headers: [.contentType: "application/json"], body: body.map { ByteBuffer(string: $0) })
    }
}
