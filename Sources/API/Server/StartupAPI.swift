import APIModel
import HTTPTypes
import Hummingbird
import Logging
import NIOCore

/// The HTTP API of a node that waits for its peers. The node is live but not ready, and `/status` reports why.
public struct StartupAPI: Sendable {
    private let listener: APIListener
    private let reason: @Sendable () async -> String

    /// - Parameter configuration: Only the listener, token, loopback role and TLS settings are used.
    /// - Parameter reason: Returns why the node is not running yet.
    public init(
        _ configuration: HTTPAPIConfiguration, group: any EventLoopGroup, logger: Logger,
        reason: @escaping @Sendable () async -> String
    ) {
        // Hummingbird would log the cancellation that ends this server as an error.
        var logger = logger
        logger.logLevel = .critical
        listener = APIListener(configuration: configuration, group: group, logger: logger, onListening: { _ in })
        self.reason = reason
    }

    /// Serves until the task is cancelled.
    public func run() async throws { try await listener.run(APIListener.router(addRoutes)) }

    private func addRoutes(to router: Router<APIRequestContext>, metrics: APIMetrics) {
        let policy = listener.configuration.accessPolicy
        let health: HealthRoutes.Check = { [reason] in .failing(reason: await reason()) }
        HealthRoutes.addChecks(to: router, policy: policy, health: health, readiness: health) { _ in await health() }
        for path: RouterPath in ["/status", "/cluster", "/cluster/nodes", "/metrics"] {
            router.get(path) { [reason] request, context -> Response in
                let detail =
                    await policy.mayRead(request, context)
                    ? await reason() : "This node is starting. Try again in a moment."
                throw HTTPProblem(.unavailable, status: 503, detail)
            }
        }
    }
}
