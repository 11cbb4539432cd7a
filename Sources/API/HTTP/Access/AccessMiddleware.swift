import HTTPTypes
import Hummingbird

/// Authorizes, rate-limits and audits each request to the routes behind it.
struct AccessMiddleware: RouterMiddleware {
    let policy: AccessPolicy
    let act: AccessPolicy.Act
    let audit: AccessAudit
    /// Nil if rate limiting is disabled.
    let limiter: RateLimiter?

    func handle(
        _ request: Request, context: APIContext, next: (Request, APIContext) async throws -> Response
    ) async throws -> Response {
        var context = context
        await context.identifyCaller(of: request)
        switch policy.decide(
            act, peer: context.peer, authority: request.head.authority, headers: request.headers,
            request: "\(request.method) \(request.uri.path)")
        {
        case .failure(let problem):
            audit.refused(request, context, problem)
            // Denied requests count against the rate limit too, which slows down token guessing.
            try limit("address \(context.address ?? "")")
            throw problem
        case .success(let principal):
            try limit(principal, context)
            context.principal = principal
            let begun = ContinuousClock.now
            return try await Response.observingStatus {
                try await next(request, context)
            } onStatus: {
                audit.done(act, request, context, status: $0, since: begun)
            }
        }
    }

    /// Applies the rate limit. Status requests are exempt, so that monitoring works while an application floods the
    /// API. Forwarded requests were already counted by the forwarding member.
    private func limit(_ principal: Principal, _ context: APIContext) throws(Problem) {
        guard act != .read else { return }
        switch principal {
        case .token(let name, _): try limit("token \(name)")
        case .secret, .loopback: try limit("address \(context.address ?? "")")
        case .member, .owner: break
        }
    }

    private func limit(_ caller: String) throws(Problem) {
        guard let seconds = limiter?.secondsToWait(caller) else { return }
        throw Problem(
            .tooManyRequests, status: 429, "More requests than api.rate_limit_per_second. Nothing was executed.",
            retryAfterSeconds: seconds)
    }
}
