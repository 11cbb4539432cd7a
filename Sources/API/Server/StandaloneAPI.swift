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
        reading.get("/status") { [proxy] _, _ in APIResponse.json(await proxy.status()) }
        reading.get("/metrics") { [proxy] _, _ in MetricsRoutes.response(await proxy.metrics() + metrics.families) }
    }
}

/// The state that a standalone proxy exposes through ``StandaloneAPI``. Every method must return at once.
public protocol ProxyInformation: Sendable {
    /// Reports failure if the proxy has no database to send statements to.
    func health() async -> Health
    func status() async -> ProxyStatus
    /// The proxy's Prometheus metrics, excluding those of the HTTP API.
    func metrics() async -> [MetricFamily]
}

/// The response of `GET /status` on a standalone proxy.
public struct ProxyStatus: Sendable, Equatable, Encodable {
    public struct ClientConnections: Sendable, Equatable, Encodable {
        public var connected: Int
        /// The client connection limit, `proxy.max_connections`.
        public var max: Int

        public init(connected: Int, max: Int) {
            self.connected = connected
            self.max = max
        }
    }

    public struct Backend: Sendable, Hashable, Codable {
        /// `host:port` of a database.
        public var address: String
        /// The replica's relative share of reading sessions; nil for the leader's database.
        public var weight: Int?

        public init(address: String, weight: Int? = nil) {
            self.address = address
            self.weight = weight
        }
    }

    public struct MemberPollResult: Sendable, Equatable, Encodable {
        /// The address of the member's HTTP API.
        public var api: String
        /// Whether the member responded to the last poll.
        public var answers: Bool
        /// Why the last poll of the member failed.
        public var reason: String?

        public init(api: String, answers: Bool, reason: String? = nil) {
            self.api = api
            self.answers = answers
            self.reason = reason
        }
    }

    public var version: String
    public var clients: ClientConnections
    /// The database that receives writes; nil if none is writable.
    @OrNull public var writes: Backend?
    /// Why no database is writable.
    public var reason: String?
    /// The databases that receive reads. If empty, reads go to the database that receives writes.
    public var reads: [Backend]
    public var members: [MemberPollResult]

    public init(
        version: String, clients: ClientConnections, writes: Backend?, reason: String?, reads: [Backend],
        members: [MemberPollResult]
    ) {
        self.version = version
        self.clients = clients
        self.writes = writes
        self.reason = reason
        self.reads = reads
        self.members = members
    }
}
