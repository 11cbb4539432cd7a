import Hummingbird
import HummingbirdCore
import Logging
import NIOCore
import ServiceLifecycle

/// The HTTP API of a standalone proxy: `GET /health` for load balancers, `/status` for people, `/metrics` for
/// Prometheus.
public struct StandaloneAPI: Service, CustomStringConvertible {
    private let listener: APIListener
    private let proxy: any ProxyInformation
    public var description: String { listener.description }

    /// - Parameter configuration: Only the listener, token, loopback role and TLS settings are used.
    /// - Parameter onListening: Called once, with the port that was bound.
    public init(
        _ configuration: HTTPAPIConfiguration, proxy: any ProxyInformation, group: any EventLoopGroup, logger: Logger,
        onListening: @escaping @Sendable (_ port: Int) async -> Void = { _ in }
    ) {
        listener = APIListener(configuration: configuration, group: group, logger: logger, onListening: onListening)
        self.proxy = proxy
    }

    /// - Throws: ``HTTPAPIError`` when the address cannot be bound.
    public func run() async throws { try await listener.run(APIListener.router(addRoutes)) }

    private func addRoutes(to router: Router<APIContext>, metrics: APIMetrics) {
        let policy = AccessPolicy(
            token: listener.configuration.token, loopbackRole: listener.configuration.loopbackRole)
        router.get("/health") { [proxy] request, context in
            HealthRoutes.answer(await proxy.health(), showsReason: await policy.mayRead(request, context))
        }
        let reading = router.group("").add(
            middleware: AccessMiddleware(policy: policy, act: .read, audit: AccessAudit(), limiter: nil))
        reading.get("/status") { [proxy] _, _ in APIResponse.json(await proxy.status()) }
        reading.get("/metrics") { [proxy] _, _ in MetricsRoutes.answer(await proxy.metrics() + metrics.families) }
    }
}
