import APIModel
import Hummingbird
import Logging
import NIOCore
import Probes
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
            HealthRoutes.response(await proxy.health(), showsReason: await policy.mayRead(request, context))
        }
        let reading = router.group("").add(
            middleware: AccessMiddleware(policy: policy, permission: .read, audit: AccessAudit(), limiter: nil))
        reading.get("/status") { [proxy] _, _ in
            let status = await proxy.status()
            return APIResponse.json(status)
        }
        reading.get("/metrics") { [proxy] _, _ in MetricsRoutes.response(await proxy.metrics() + metrics.families) }
    }
}

/// The state that a standalone proxy exposes through ``StandaloneAPI``. Every method must return at once.
public protocol ProxyInformation: Sendable {
    /// Reports failure if the proxy has no database to send statements to.
    func health() async -> Health
    /// The response body of `GET /status`.
    func status() async -> any Encodable & Sendable
    /// The proxy's Prometheus metrics, excluding those of the HTTP API.
    func metrics() async -> [MetricFamily]
}
