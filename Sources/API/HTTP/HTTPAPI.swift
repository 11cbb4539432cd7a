import Foundation
import Glibc
import Hummingbird
import HummingbirdCore
import Logging
import NIOCore
import ServiceLifecycle

/// The HTTP API server. On graceful shutdown it finishes the requests in flight and then returns.
public struct HTTPAPI: Service, CustomStringConvertible {
    private let configuration: HTTPAPIConfiguration
    private let cluster: any ClusterInformation
    private let administration: any ClusterAdministration
    private let group: any EventLoopGroup
    private let logger: Logger
    private let onListening: @Sendable (_ port: Int) async -> Void
    private let consoleFeed: ConsoleFeed
    /// Only the listen address, so that logging the service reveals no secrets.
    public var description: String { "the HTTP API at \(configuration.host):\(configuration.port)" }

    /// - Parameter group: The event loops for HTTP connections. Must not be the replication loop.
    /// - Parameter onListening: Called once, with the port that was bound.
    public init(
        _ configuration: HTTPAPIConfiguration, cluster: any ClusterInformation,
        administration: any ClusterAdministration, group: any EventLoopGroup, logger: Logger,
        onListening: @escaping @Sendable (_ port: Int) async -> Void = { _ in }
    ) {
        self.configuration = configuration
        self.cluster = cluster
        self.administration = administration
        self.group = group
        self.logger = logger
        self.onListening = onListening
        consoleFeed = ConsoleFeed(cluster: cluster, logger: logger)
    }

    /// - Throws: ``HTTPAPIError`` when the address cannot be bound.
    public func run() async throws {
        let cleaner = IdempotencyCleaner(cluster: cluster, hours: configuration.data.idempotencyHours, logger: logger)
        defer { if let socket = configuration.socket { unlink(socket) } }
        do { try await cleaner.run { try await application().run() } } catch let error as IOError {
            throw HTTPAPIError.bind(configuration, error)
        }
    }

    func application() -> some ApplicationProtocol {
        let responder = router().buildResponder()
        var services: [any Service] = [consoleFeed]
        if let socket = configuration.socket {
            services.append(
                Application(
                    responder: responder, server: .api(nil, idleTimeout: .seconds(120)),
                    configuration: ApplicationConfiguration(address: .unixDomainSocket(path: socket)),
                    eventLoopGroupProvider: .shared(group), logger: logger))
        }
        return Application(
            responder: responder,
            server: .api(configuration.security, idleTimeout: .seconds(120)),
            configuration: ApplicationConfiguration(
                address: .hostname(configuration.host, port: configuration.port),
                availableConnectionsDelegate: MaximumAvailableConnections(configuration.connectionsMax)),
            services: services,
            onServerRunning: { [onListening, configuration] channel in
                await onListening(channel.localAddress?.port ?? configuration.port)
            },
            eventLoopGroupProvider: .shared(group), logger: logger)
    }

    func router() -> Router<APIContext> {
        let policy = AccessPolicy(
            token: configuration.token, tokens: configuration.tokens, loopbackRole: configuration.loopbackRole,
            clusterSecret: configuration.clusterSecret, passes: configuration.passes)
        let intake = ChangeIntake(
            bodyBytesMax: configuration.bodyBytesMax,
            budget: BodyBudget(bytesMax: configuration.bodyBytesTotalMax, requestsMax: configuration.requestsMax),
            forwarder: LeaderForwarder(
                caller: APICaller(
                    on: self.group, trust: configuration.trust, members: configuration.members,
                    connectTimeout: configuration.connectTimeout),
                nodeID: configuration.nodeID,
                passes: configuration.passes))
        let router = Router(context: APIContext.self, options: .autoGenerateHeadEndpoints)
        let metrics = APIMetrics()
        router.add(middleware: RequestNameMiddleware())
        router.add(middleware: APIMetricsMiddleware(metrics: metrics))
        let allowed = AllowedMethods()
        router.add(middleware: ProblemMiddleware(allowed: allowed))
        HealthRoutes(cluster: cluster, policy: policy).add(to: router)
        ConsoleRoutes.addPage(to: router)
        let audit = AccessAudit(journal: configuration.journal)
        let limiter =
            configuration.requestsPerSecond > 0 ? RateLimiter(perSecond: configuration.requestsPerSecond) : nil
        func group(_ act: AccessPolicy.Act) -> RouterGroup<APIContext> {
            router.group("").add(middleware: AccessMiddleware(policy: policy, act: act, audit: audit, limiter: limiter))
        }
        let reading = group(.read)
        StatusRoutes(cluster: cluster).add(to: reading)
        ConsoleRoutes(feed: consoleFeed).add(to: reading)
        MetricsRoutes(cluster: cluster, metrics: metrics, tokens: configuration.tokens).add(to: reading)
        let changing = group(.write)
        WriteRoutes(
            cluster: cluster, intake: intake,
            executor: WriteExecutor(
                cluster: cluster, metadata: TableMetadataCache(), timeout: configuration.writeTimeout)
        ).add(to: changing)
        IdentifierRoutes(cluster: cluster).add(to: changing)
        QueryRoutes(
            service: QueryService(cluster: cluster, settings: configuration.data), intake: intake,
            timeout: configuration.data.queryTimeout
        ).add(to: group(.query))
        let administrationRoutes = AdministrationRoutes(
            administration: administration, intake: intake, timeout: configuration.administrationTimeout)
        let administering = group(.administer)
        administrationRoutes.add(to: administering)
        administrationRoutes.addBridge(to: administering)
        administrationRoutes.addOrphans(to: administering)
        administrationRoutes.addStatus(to: reading)
        OpenAPIRoutes.add(to: reading, describing: router)
        allowed.learn(from: router)
        return router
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
