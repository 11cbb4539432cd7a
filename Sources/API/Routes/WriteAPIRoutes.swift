import ClusterCore
import Hummingbird

/// `POST /write/{insert,update,delete,ddl,transaction}`. Other nodes forward them to the leader.
struct WriteAPIRoutes {
    let cluster: any APIClusterStateProvider
    let intake: HTTPRequestBodyReader
    let executor: APIWriteExecutor

    func add(to router: RouterGroup<APIRequestContext>) {
        for form in APIWriteRequest.WriteKind.allCases {
            router.post("/write/\(form.rawValue)") { request, _ in
                try await intake.receive(request, needsBody: true) { body in
                    try await write(form, request, body)
                }
            }
        }
    }

    private func write(_ form: APIWriteRequest.WriteKind, _ request: Request, _ body: ByteBuffer) async throws
        -> Response
    {
        if let key = request.headers[.idempotencyKey] { _ = try IdempotentRequest.key(key) }
        let integers = try JSONBigIntEncoding(request) ?? .number
        let durability = try await durability(of: request)
        switch await cluster.beginWrite(isHousekeeping: false) {
        case .local(let pool):
            return try await cluster.endingWrite {
                let (write, key) = try Self.parse(form, request, body)
                return Self.response(try await executor.execute(write, key: key, durability, on: pool), integers)
            }
        case .forward(let target):
            return try await intake.forwarder.forward(request, body: body, to: target, timeout: executor.timeout)
        case .unavailable(let reason, let retryAfterSeconds):
            throw HTTPProblem.unavailable(
                "\(reason.withFullStop) Nothing was executed. Try again; if it persists, see `wolfscale status`.",
                retryAfterSeconds: retryAfterSeconds)
        }
    }

    /// The parsed JSON is released before the write is executed.
    private static func parse(_ form: APIWriteRequest.WriteKind, _ request: Request, _ body: ByteBuffer)
        throws(HTTPProblem) -> (APIWriteRequest, IdempotentRequest?)
    {
        let json: JSONValue = try JSONValue(body: body)
        return (
            try APIWriteRequest(form, body: json),
            try IdempotentRequest(request.headers, path: request.uri.path, body: json)
        )
    }

    /// Checked before forwarding, because a leader of an earlier release would ignore the parameter.
    private func durability(of request: Request) async throws(HTTPProblem) -> Durability {
        guard let text = request.uri.queryParameters["durability"] else { return .local }
        guard let wanted = Durability(requested: String(text)) else {
            throw .badRequest("durability must be local or remote, not '\(text.prefix(40))'.")
        }
        if wanted == .remote, await !cluster.durabilityOptions().offersRemote {
            // Not 409, after which clients repeat a write that has an idempotency key.
            throw .badRequest("Nothing was executed: \(Durability.remoteRequirement).")
        }
        return wanted
    }

    private static func response(_ reply: AnyAPIWriteResponse, _ integers: JSONBigIntEncoding) -> Response {
        switch reply {
        case .single(var response):
            if integers == .string { response.id = response.id?.asText }
            return JSONResponseBuilder.json(response, headers: headers(response.replayed))
        case .transaction(var response):
            if integers == .string {
                for index in response.results.indices {
                    response.results[index].id = response.results[index].id?.asText
                }
            }
            return JSONResponseBuilder.json(response, headers: headers(response.replayed))
        }
    }

    private static func headers(_ replayed: Bool?) -> HTTPFields {
        replayed == true ? [.idempotentReplayed: "true"] : [:]
    }
}

/// `POST /ids?count=N` generates Snowflake IDs on any node. The embedded node number makes them unique in the cluster.
struct SnowflakeIDRoutes {
    static let countMax = 10_000

    let cluster: any APIClusterStateProvider
    let intake: HTTPRequestBodyReader

    func add(to router: RouterGroup<APIRequestContext>) {
        router.post("/ids") { request, context in
            try await intake.receive(request, needsBody: false) { body in
                try OpenAPIOperation(serving: request, context).checkBody(body)
                return try await respond(to: request)
            }
        }
    }

    private func respond(to request: Request) async throws -> Response {
        let text = request.uri.queryParameters["count"].map { String($0) } ?? "1"
        guard let count = Int(text), (1...SnowflakeIDRoutes.countMax).contains(count) else {
            throw HTTPProblem.badRequest(
                "count must be a whole number from 1 to \(SnowflakeIDRoutes.countMax), not '\(text.prefix(40))'.")
        }
        let integers = try JSONBigIntEncoding(request) ?? .number
        var ids: [UInt64] = []
        do {
            while ids.count < count { ids.append(try await cluster.nextID()) }
        } catch {
            throw HTTPProblem.unavailable("No identifiers could be made: \(error)", retryAfterSeconds: 1)
        }
        switch integers {
        case .number: return JSONResponseBuilder.json(["ids": ids])
        case .string: return JSONResponseBuilder.json(["ids": ids.map { String($0) }])
        }
    }
}
