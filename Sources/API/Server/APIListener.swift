import Glibc
import Hummingbird
import HummingbirdCore
import Logging
import NIOCore
import ServiceLifecycle

/// Serves a router on the configured TCP address and Unix socket, for both ``HTTPAPI`` and ``StandaloneAPI``.
struct APIListener: CustomStringConvertible {
    let configuration: HTTPAPIConfiguration
    let group: any EventLoopGroup
    let logger: Logger
    let onListening: @Sendable (_ port: Int) async -> Void

    /// Only the listen address, so that logging the service reveals no secrets.
    var description: String { "the HTTP API at \(configuration.host):\(configuration.port)" }

    /// Builds a router whose routes all get request IDs, metrics and RFC 9457 error responses.
    static func router(_ addRoutes: (Router<APIContext>, APIMetrics) -> Void) -> Router<APIContext> {
        let router = Router(context: APIContext.self, options: .autoGenerateHeadEndpoints)
        let metrics = APIMetrics()
        let allowed = AllowedMethods()
        router.add(middleware: RequestNameMiddleware())
        router.add(middleware: metrics)
        router.add(middleware: ProblemMiddleware(allowed: allowed))
        addRoutes(router, metrics)
        allowed.learn(from: router)
        return router
    }

    /// Serves `router`, and runs `services` alongside it, until graceful shutdown.
    func run(_ router: Router<APIContext>, services: [any Service] = []) async throws {
        defer { if let socket = configuration.socket { unlink(socket) } }
        let responder = router.buildResponder()
        var application = Application(
            responder: responder, server: .api(configuration.security),
            configuration: ApplicationConfiguration(
                address: .hostname(configuration.host, port: configuration.port),
                availableConnectionsDelegate: MaximumAvailableConnections(HTTPAPIConfiguration.connectionsMax)),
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
            throw HTTPAPIError.bind(configuration, error)
        }
    }
}

/// A failure to start the HTTP API's listener.
public struct HTTPAPIError: Error, Sendable, CustomStringConvertible {
    public let description: String

    static func bind(_ configuration: HTTPAPIConfiguration, _ error: IOError) -> HTTPAPIError {
        let address = "\(configuration.host):\(configuration.port)"
        let reason =
            switch error.errnoCode {
            case EADDRINUSE: "another program listens there already"
            case EADDRNOTAVAIL: "this machine does not have the address"
            case EACCES: "the port needs more rights than the agent has"
            default: error.description
            }
        return HTTPAPIError(description: "cannot listen on \(address): \(reason); change api.bind_address")
    }
}
