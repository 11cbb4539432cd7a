import APIModel
import Glibc
import Hummingbird
import HummingbirdCore
import Logging
import NIOCore
import Probes
import ServiceLifecycle

/// Serves a router on the configured TCP address and Unix socket.
struct APIListener: CustomStringConvertible {
    let configuration: HTTPAPIConfiguration
    let group: any EventLoopGroup
    let logger: Logger
    let onListening: @Sendable (_ port: Int) async -> Void

    /// Only the listen address, so that logging the service reveals no secrets.
    var description: String { "the HTTP API at \(configuration.host):\(configuration.port)" }

    /// Builds a router whose routes all get request IDs, metrics and RFC 9457 error responses.
    static func router(_ addRoutes: (Router<APIRequestContext>, APIMetrics) -> Void) -> Router<APIRequestContext> {
        let router = Router(context: APIRequestContext.self, options: .autoGenerateHeadEndpoints)
        let metrics = APIMetrics()
        let allowed = AllowedHTTPMethods()
        router.add(middleware: RequestIDMiddleware())
        router.add(middleware: metrics)
        router.add(middleware: ErrorResponseMiddleware(allowed: allowed))
        addRoutes(router, metrics)
        allowed.record(from: router)
        return router
    }

    /// Serves `router`, and runs `services` alongside it, until graceful shutdown.
    func run(_ router: Router<APIRequestContext>, services: [any Service] = []) async throws {
        defer { if let socket = configuration.socket { unlink(socket) } }
        let responder = router.buildResponder()
        var application = Application(
            responder: responder,
            server: .api(
                configuration.security, limiter: APIConnectionLimiter(connectionsMax: configuration.connectionsMax)),
            configuration: ApplicationConfiguration(address: .hostname(configuration.host, port: configuration.port)),
            services: services,
            onServerRunning: { await onListening($0.localAddress?.port ?? configuration.port) },
            eventLoopGroupProvider: .shared(group), logger: logger)
        if let socket = configuration.socket {
            application.addServices(
                Application(
                    responder: responder, server: .api(nil),
                    configuration: ApplicationConfiguration(address: .unixDomainSocket(path: socket)),
                    eventLoopGroupProvider: .shared(group), logger: logger))
        }
        do { try await application.run() } catch let error as IOError {
            throw APIListenError.bind(configuration, error)
        }
    }
}

public struct APIListenError: Error, Sendable, CustomStringConvertible {
    public let description: String

    static func bind(_ configuration: HTTPAPIConfiguration, _ error: IOError) -> APIListenError {
        let address = "\(configuration.host):\(configuration.port)"
        let reason =
            switch error.errnoCode {
            case EADDRINUSE: "another program listens there already"
            case EADDRNOTAVAIL: "this machine does not have the address"
            case EACCES: "the port needs more rights than the agent has"
            default: error.description
            }
        return APIListenError(description: "cannot listen on \(address): \(reason); change api.bind_address")
    }
}

/// Serves `GET /health` for load balancers, `/status` for people and `/metrics` for Prometheus.
public struct StandaloneProxyAPI: Service, CustomStringConvertible {
    private let listener: APIListener
    private let proxy: any ProxyStatusProvider
    public var description: String { listener.description }

    /// - Parameter configuration: Only the listener, token, loopback role and TLS settings are used.
    /// - Parameter onListening: Called once, with the port that was bound.
    public init(
        _ configuration: HTTPAPIConfiguration, proxy: any ProxyStatusProvider, group: any EventLoopGroup,
        logger: Logger,
        onListening: @escaping @Sendable (_ port: Int) async -> Void = { _ in }
    ) {
        listener = APIListener(configuration: configuration, group: group, logger: logger, onListening: onListening)
        self.proxy = proxy
    }

    /// - Throws: ``APIListenError`` when the address cannot be bound.
    public func run() async throws { try await listener.run(APIListener.router(addRoutes)) }

    private func addRoutes(to router: Router<APIRequestContext>, metrics: APIMetrics) {
        let policy = listener.configuration.accessPolicy
        let health: HealthRoutes.Check = { [proxy] in await proxy.health() }
        HealthRoutes.addChecks(to: router, policy: policy, health: health, readiness: health, role: proxy.health(for:))
        let reading = router.group("").add(
            middleware: AccessMiddleware(policy: policy, permission: .read, audit: APIAuditLog(), limiter: nil))
        reading.get("/status") { [proxy] _, _ in
            let status = await proxy.status()
            return JSONResponseBuilder.json(status)
        }
        reading.get("/metrics") { [proxy] _, _ in MetricsRoutes.response(await proxy.metrics() + metrics.families) }
    }
}

/// The state that a standalone proxy exposes through ``StandaloneProxyAPI``. Every method must return at once.
public protocol ProxyStatusProvider: Sendable {
    /// Reports failure if the proxy has no database to send statements to.
    func health() async -> NodeRoleHealth
    /// Whether the proxy has a database in the role that a load balancer asks for.
    func health(for query: RoleHealthQuery) async -> NodeRoleHealth?
    /// The response body of `GET /status`.
    func status() async -> any Encodable & Sendable
    /// The proxy's Prometheus metrics, excluding those of the HTTP API.
    func metrics() async -> [MetricFamily]
}
