import Foundation
import Glibc
import Hummingbird
import HummingbirdCore
import Logging
import NIOCore
import ServiceLifecycle

/// The HTTP API server. On graceful shutdown it finishes the requests in flight and then returns.
public struct HTTPAPI: Service, CustomStringConvertible {
    private let listener: APIListener
    private let cluster: any ClusterInformation
    private let administration: any ClusterAdministration
    private let consoleFeed: ConsoleFeed
    public var description: String { listener.description }

    /// - Parameter group: The event loops for HTTP connections. Must not be the replication loop.
    /// - Parameter onListening: Called once, with the port that was bound.
    public init(
        _ configuration: HTTPAPIConfiguration, cluster: any ClusterInformation,
        administration: any ClusterAdministration, group: any EventLoopGroup, logger: Logger,
        onListening: @escaping @Sendable (_ port: Int) async -> Void = { _ in }
    ) {
        listener = APIListener(configuration: configuration, group: group, logger: logger, onListening: onListening)
        self.cluster = cluster
        self.administration = administration
        consoleFeed = ConsoleFeed(cluster: cluster, logger: logger)
    }

    /// - Throws: ``HTTPAPIError`` when the address cannot be bound.
    public func run() async throws {
        let cleaner = IdempotencyCleaner(
            cluster: cluster, hours: listener.configuration.data.idempotencyHours, logger: listener.logger)
        try await cleaner.run { try await listener.run(router(), services: [consoleFeed]) }
    }

    func router() -> Router<APIContext> { APIListener.router(addRoutes) }

    private func addRoutes(to router: Router<APIContext>, metrics: APIMetrics) {
        let configuration = listener.configuration
        let policy = AccessPolicy(
            token: configuration.token, tokens: configuration.tokens, loopbackRole: configuration.loopbackRole,
            clusterSecret: configuration.clusterSecret, passes: configuration.passes)
        let intake = ChangeIntake(
            bodyBytesMax: configuration.bodyBytesMax,
            budget: BodyBudget(
                bytesMax: configuration.bodyBytesTotalMax, requestsMax: HTTPAPIConfiguration.requestsMax),
            forwarder: LeaderForwarder(
                caller: APICaller(
                    on: listener.group, trust: configuration.trust, members: configuration.members,
                    connectTimeout: configuration.connectTimeout),
                nodeID: configuration.nodeID,
                passes: configuration.passes))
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
        let writing = group(.write)
        WriteRoutes(
            cluster: cluster, intake: intake,
            executor: WriteExecutor(
                cluster: cluster, metadata: TableMetadataCache(), timeout: configuration.writeTimeout)
        ).add(to: writing)
        IdentifierRoutes(cluster: cluster).add(to: writing)
        QueryRoutes(service: QueryService(cluster: cluster, settings: configuration.data), intake: intake)
            .add(to: group(.query))
        let administrationRoutes = AdministrationRoutes(administration: administration, intake: intake)
        administrationRoutes.add(to: group(.administer))
        administrationRoutes.addStatus(to: reading)
        OpenAPIRoutes.add(to: reading, describing: router)
    }
}
