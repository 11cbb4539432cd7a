import Channels
import Hummingbird
import Logging
import Synchronization

/// The audit log of the HTTP API. It logs administration as notices, writes and queries at debug level, and denials as
/// at most one warning in ten seconds. It logs a token's name, never its secret. Administration and denials also go to
/// the node's history.
final class AccessAudit: Sendable {
    private let refusals = Mutex(LogLimiter())
    private let journal: @Sendable (String) -> Void

    init(journal: @escaping @Sendable (String) -> Void = { _ in }) { self.journal = journal }

    func done(
        _ act: AccessPolicy.Act, _ request: Request, _ context: APIContext, status: Int,
        since begun: ContinuousClock.Instant
    ) {
        lazy var caller = Self.caller(context)
        if act == .administer {
            journal(
                "\(request.method) \(request.uri.path.prefix(200)) by \(caller) from \(Self.origin(request, context)): \(status)"
            )
        }
        let level: Logger.Level =
            switch act {
            case .read: .trace
            case .query, .write: .debug
            case .administer: .notice
            }
        guard context.logger.logLevel <= level else { return }
        var metadata = Self.metadata(request, context)
        metadata["by"] = "\(caller)"
        metadata["status"] = "\(status)"
        metadata["ms"] = "\((ContinuousClock.now - begun) / .milliseconds(1))"
        context.logger.log(level: level, "api", metadata: metadata)
    }

    func refused(_ request: Request, _ context: APIContext, _ problem: Problem) {
        let metadata = Self.metadata(request, context)
        let line = refusals.withLock { limiter in
            limiter.warn(
                context.logger,
                "the API refused \(request.method) \(request.uri.path.prefix(200)) of \(metadata["from"].map { "\($0)" } ?? "?"): "
                    + "\(problem.status) \(problem.detail)")
        }
        if let line { journal(line) }
    }

    private static func caller(_ context: APIContext) -> String {
        let name = context.principal?.name ?? "?"
        guard let user = context.localUser else { return name }
        return "user \(user.name) of this machine"
            + ([.loopback, .owner].contains(context.principal) ? "" : " with \(name)")
    }

    private static func origin(_ request: Request, _ context: APIContext) -> String {
        if context.principal == .member, let member = request.headers[.forwardedBy] { return member }
        return context.address ?? "the agent's socket"
    }

    private static func metadata(_ request: Request, _ context: APIContext) -> Logger.Metadata {
        [
            "method": "\(request.method)", "path": "\(request.uri.path.prefix(200))",
            "from": "\(origin(request, context))",
        ]
    }
}
