import Channels
import HTTPTypes
import Hummingbird
import Logging
import NIOCore
import Synchronization

/// Authorizes, rate-limits and audits each request to the routes behind it.
struct AccessMiddleware: RouterMiddleware {
    let policy: APIAccessPolicy
    let permission: APIAccessPolicy.Permission
    let audit: APIAuditLog
    /// Nil if rate limiting is disabled.
    let limiter: APIRateLimiter?

    func handle(
        _ request: Request, context: APIRequestContext, next: (Request, APIRequestContext) async throws -> Response
    ) async throws -> Response {
        var context = context
        await context.identifyCaller(of: request)
        switch policy.decide(
            permission, peer: context.peer, authority: request.head.authority, headers: request.headers,
            request: "\(request.method) \(request.uri.path)")
        {
        case .failure(let problem):
            audit.recordDenied(request, context, problem)
            // Denied requests count against the rate limit too, which slows down token guessing.
            try limit("address \(context.address ?? "")")
            throw problem
        case .success(let principal):
            try limit(principal, context)
            context.principal = principal
            context.mayReadRows = policy.mayReadRows(principal, headers: request.headers)
            guard APIConnectionLimiter.current?.beginRequest(isPrivileged: permission == .administer) != false else {
                throw HTTPProblem.overloaded
            }
            let begun = ContinuousClock.now
            return try await Response.observingStatus {
                try await next(request, context)
            } onStatus: {
                audit.recordCompleted(permission, request, context, status: $0, since: begun)
            }
        }
    }

    /// Applies the rate limit. Status requests are exempt, so that monitoring works while an application floods the
    /// API. Forwarded requests were already counted by the forwarding member.
    private func limit(_ principal: APIPrincipal, _ context: APIRequestContext) throws(HTTPProblem) {
        guard permission != .read else { return }
        switch principal {
        case .token(let name, _): try limit("token \(name)")
        case .secret, .loopback: try limit("address \(context.address ?? "")")
        case .member, .owner: break
        }
    }

    private func limit(_ caller: String) throws(HTTPProblem) {
        guard let seconds = limiter?.secondsToWait(caller) else { return }
        throw HTTPProblem(
            .tooManyRequests, status: 429,
            """
            More requests than api.rate_limit_per_second. Nothing was executed. Try again after Retry-After, or raise \
            that setting.
            """,
            retryAfterSeconds: seconds)
    }
}

/// The audit log of the HTTP API. It logs administration as notices, writes and queries at debug level, and denials as
/// at most one warning in ten seconds. It logs a token's name, never its secret. Administration and denials also go to
/// the node's history.
final class APIAuditLog: Sendable {
    private let refusals = Mutex(LogLineRateLimiter())
    private let journal: @Sendable (String) -> Void

    init(journal: @escaping @Sendable (String) -> Void = { _ in }) { self.journal = journal }

    func recordCompleted(
        _ permission: APIAccessPolicy.Permission, _ request: Request, _ context: APIRequestContext, status: Int,
        since begun: ContinuousClock.Instant
    ) {
        lazy var caller = Self.caller(context)
        let isDryRun: Bool = context.dryRun.isSet
        if permission == .administer {
            let action: String = (isDryRun ? "dry run of " : "") + "\(request.method) \(request.uri.path.prefix(200))"
            journal("\(action) by \(caller) from \(Self.origin(request, context)): \(status)")
        }
        let level: Logger.Level =
            switch permission {
            case .read: .trace
            case .query, .write: .debug
            case .administer: .notice
            }
        guard context.logger.logLevel <= level else { return }
        var metadata: Logger.Metadata = [
            "method": "\(request.method)", "path": "\(request.uri.path.prefix(200))",
            "from": "\(Self.origin(request, context))", "by": "\(caller)", "status": "\(status)",
            "ms": "\((ContinuousClock.now - begun) / .milliseconds(1))",
        ]
        if isDryRun { metadata["dry_run"] = "true" }
        context.logger.log(level: level, "api", metadata: metadata)
    }

    func recordDenied(_ request: Request, _ context: APIRequestContext, _ problem: HTTPProblem) {
        let line = refusals.withLock { limiter in
            limiter.warn(
                context.logger,
                "the API refused \(request.method) \(request.uri.path.prefix(200)) of \(Self.origin(request, context)): "
                    + "\(problem.status) \(problem.detail)")
        }
        if let line { journal(line) }
    }

    private static func caller(_ context: APIRequestContext) -> String {
        let name = context.principal?.name ?? "?"
        guard let user = context.localUser else { return name }
        return "user \(user.name) of this machine"
            + ([.loopback, .owner].contains(context.principal) ? "" : " with \(name)")
    }

    private static func origin(_ request: Request, _ context: APIRequestContext) -> String {
        if context.principal == .member, let member = request.headers[.forwardedBy] { return member }
        return context.address ?? "the agent's socket"
    }
}

/// Enforces `api.rate_limit_per_second` with a token bucket per caller (an API token's name or an IP address). The
/// burst size is one second's worth of requests.
final class APIRateLimiter: Sendable {
    /// The maximum number of callers tracked. Further callers share one bucket.
    static let callersMax = 10_000

    private struct TokenBucket {
        var tokens: Double
        var filledAt: NIODeadline
    }
    private struct State {
        var buckets: [String: TokenBucket] = [:]
        var sweptAt = NIODeadline.uptimeNanoseconds(0)
    }

    private let state = Mutex(State())
    private let perSecond: Double

    /// - Parameter perSecond: The requests allowed per caller and second. Must be positive.
    init(perSecond: Int) {
        precondition(perSecond > 0, "a rate limit of 0 would reject every request")
        self.perSecond = Double(perSecond)
    }

    /// Charges one request to the caller's bucket.
    /// - Returns: Nil if the request is allowed, otherwise the whole seconds until a retry is.
    func secondsToWait(_ caller: String, now: NIODeadline = .now()) -> Int? {
        state.withLock { state in
            let key = bucketKey(for: caller, &state, now)
            var bucket = state.buckets[key] ?? TokenBucket(tokens: perSecond, filledAt: now)
            let passed = max(0, Double((now - bucket.filledAt).nanoseconds) / 1e9)
            bucket.tokens = min(perSecond, bucket.tokens + passed * perSecond)
            bucket.filledAt = now
            let isGranted = bucket.tokens >= 1
            if isGranted { bucket.tokens -= 1 }
            state.buckets[key] = bucket
            return isGranted ? nil : max(1, Int(((1 - bucket.tokens) / perSecond).rounded(.up)))
        }
    }

    var callerCount: Int { state.withLock { $0.buckets.count } }

    /// Picks the caller's bucket. If the table is full, evicts callers idle for a second, whose buckets have refilled.
    private func bucketKey(for caller: String, _ state: inout State, _ now: NIODeadline) -> String {
        guard state.buckets.count >= Self.callersMax, state.buckets[caller] == nil else { return caller }
        if now - state.sweptAt >= .seconds(1) {
            state.sweptAt = now
            state.buckets = state.buckets.filter { now - $0.value.filledAt < .seconds(1) }
        }
        return state.buckets.count < Self.callersMax ? caller : ""
    }
}
