import Hummingbird
import Logging
import NIOCore
import ServiceLifecycle
import TLS

/// The HTTP API server. On graceful shutdown it finishes the requests in flight and then returns.
public struct HTTPAPI: Service, CustomStringConvertible {
    private let listener: APIListener
    private let cluster: any APIClusterStateProvider
    private let administration: any ClusterAdministration
    private let consoleFeed: WebConsoleFeed
    public var description: String { listener.description }

    /// - Parameter group: The event loops for HTTP connections. Must not be the replication loop.
    /// - Parameter onListening: Called once, with the port that was bound.
    public init(
        _ configuration: HTTPAPIConfiguration, cluster: any APIClusterStateProvider,
        administration: any ClusterAdministration, group: any EventLoopGroup, logger: Logger,
        onListening: @escaping @Sendable (_ port: Int) async -> Void = { _ in }
    ) {
        listener = APIListener(configuration: configuration, group: group, logger: logger, onListening: onListening)
        self.cluster = cluster
        self.administration = administration
        consoleFeed = WebConsoleFeed(cluster: cluster, store: configuration.charts, logger: logger)
    }

    /// - Throws: ``APIListenError`` when the address cannot be bound.
    public func run() async throws {
        let cleaner = IdempotencyCleaner(
            cluster: cluster, hours: listener.configuration.data.idempotencyHours, logger: listener.logger)
        try await cleaner.run { try await listener.run(router(), services: [consoleFeed]) }
    }

    func router() -> Router<APIRequestContext> { APIListener.router(addRoutes) }

    private func addRoutes(to router: Router<APIRequestContext>, metrics: APIMetrics) {
        let configuration = listener.configuration
        let policy = configuration.accessPolicy
        let intake = HTTPRequestBodyReader(
            bodyBytesMax: configuration.bodyBytesMax,
            budget: RequestBodyBudget(
                bodyBytesMax: configuration.bodyBytesMax, requestsMax: HTTPAPIConfiguration.requestsMax),
            forwarder: HTTPLeaderForwarder(
                caller: AgentHTTPClient(
                    on: listener.group, trust: configuration.trust, members: configuration.members,
                    connectTimeout: configuration.connectTimeout),
                nodeID: configuration.nodeID,
                passes: configuration.passes))
        HealthRoutes(cluster: cluster, policy: policy).add(to: router)
        WebConsoleRoutes.addPage(to: router)
        let audit = APIAuditLog(journal: configuration.journal)
        let limiter =
            configuration.requestsPerSecond > 0 ? APIRateLimiter(perSecond: configuration.requestsPerSecond) : nil
        func group(_ permission: APIAccessPolicy.Permission) -> RouterGroup<APIRequestContext> {
            router.group("").add(
                middleware: AccessMiddleware(policy: policy, permission: permission, audit: audit, limiter: limiter)
            ).add(middleware: QueryParameterMiddleware())
        }
        let reading = group(.read)
        StatusRoutes(cluster: cluster).add(to: reading)
        DurabilityRoutes(cluster: cluster).add(to: reading)
        WebConsoleRoutes(feed: consoleFeed).add(to: reading)
        MetricsRoutes(cluster: cluster, metrics: metrics, tokens: configuration.tokens).add(to: reading)
        let writing = group(.write)
        WriteAPIRoutes(
            cluster: cluster, intake: intake,
            executor: APIWriteExecutor(
                cluster: cluster, metadata: PrimaryKeyMetadataCache(), timeout: configuration.writeTimeout)
        ).add(to: writing)
        SnowflakeIDRoutes(cluster: cluster, intake: intake).add(to: writing)
        QueryAPIRoutes(service: APIQueryDispatcher(cluster: cluster, settings: configuration.data), intake: intake)
            .add(to: group(.query))
        let adminIntake: HTTPRequestBodyReader = HTTPRequestBodyReader(
            bodyBytesMax: configuration.bodyBytesMax,
            budget: RequestBodyBudget(
                bodyBytesMax: configuration.bodyBytesMax, requestsMax: HTTPAPIConfiguration.adminRequestsMax),
            forwarder: intake.forwarder)
        AdministrationRoutes(administration: administration, intake: adminIntake).add(to: group(.administer))
        AdministrationRoutes(administration: administration, intake: intake).addStatus(to: reading)
        AdministrationRoutes(administration: administration, intake: adminIntake).addRenewal(to: writing)
        OpenAPIRoutes.add(to: reading, describing: router)
    }
}

/// The HTTP API's settings, from the configuration's section `[api]`.
public struct HTTPAPIConfiguration: Sendable {
    /// The host and port of `api.bind_address`. Port 0 picks a free port.
    public var host: String
    public var port: Int
    /// The Unix socket's path, for commands of root and the agent's user, and requests tunnelled by peers.
    public var socket: String?
    /// Opens a connection to another member's API through the peer link.
    public var members: AgentHTTPClient.MemberConnector?
    /// The timeout for connecting to the leader when forwarding a request.
    var connectTimeout = Duration.seconds(2)
    /// The secret in `api.token_file`, which grants the admin role.
    public var token: StaticAPIToken?
    /// The secret in `api.monitor_token_file`, which grants the monitor role.
    public var monitorToken: StaticAPIToken?
    /// The tokens issued by `wolfscale token create`.
    public var tokens = LockedAPITokenRegistry()
    /// The listener's TLS certificate; nil for plain HTTP.
    public var security: ServerCertificate?
    /// The CAs that this node trusts when it forwards a request over HTTPS.
    public var trust: APITrustStore?
    /// `api.rate_limit_per_second`, applied per token or IP address; 0 disables the limit.
    public var requestsPerSecond = 0
    /// `api.loopback_role`: the role of local callers that send no token; nil denies them everything.
    public var loopbackRole: APIRole?
    /// The secret that all members share. A request that carries it was authorized by another member.
    public var clusterSecret: StaticAPIToken?
    /// Signs and verifies forwarded requests. If nil, only the shared cluster secret authenticates them.
    public var passes: ForwardedRequestAuth?
    public var nodeID: String
    /// `api.write_timeout_ms`: how long a client waits for a write to be confirmed.
    public var writeTimeout: Duration
    /// The largest body of one request.
    public var bodyBytesMax: Int
    /// The limit on writes and queries in flight.
    static let requestsMax = 1024
    /// The limit on administrative requests in flight. They have their own, so that applications cannot use it up.
    static let adminRequestsMax: Int = 64
    var connectionsMax: Int = 1_536
    public var data = APIReadWriteSettings()
    /// Records a line in the node's history for each administrative request, and for denied requests.
    public var journal: @Sendable (String) -> Void = { _ in }
    public var charts: WebConsoleChartStore = WebConsoleChartStore()

    var accessPolicy: APIAccessPolicy {
        APIAccessPolicy(
            token: token, monitorToken: monitorToken, tokens: tokens, loopbackRole: loopbackRole,
            clusterSecret: clusterSecret, passes: passes)
    }

    public init(
        host: String = "127.0.0.1", port: Int = 8080, token: StaticAPIToken? = nil, loopbackRole: APIRole? = .admin,
        clusterSecret: StaticAPIToken? = nil, nodeID: String = "", writeTimeout: Duration = .seconds(10),
        bodyBytesMax: Int = 16 << 20
    ) {
        self.host = host
        self.port = port
        self.token = token
        self.loopbackRole = loopbackRole
        self.clusterSecret = clusterSecret
        self.nodeID = nodeID
        self.writeTimeout = writeTimeout
        self.bodyBytesMax = bodyBytesMax
    }
}
