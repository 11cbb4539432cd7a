import APIModel
import Probes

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
    public struct Clients: Sendable, Equatable, Encodable {
        public var connected: Int
        /// The client connection limit, `proxy.max_connections`.
        public var max: Int

        public init(connected: Int, max: Int) {
            self.connected = connected
            self.max = max
        }
    }

    public struct Place: Sendable, Hashable, Codable {
        /// `host:port` of a database.
        public var address: String
        /// The replica's relative share of reading sessions; nil for the leader's database.
        public var weight: Int?

        public init(address: String, weight: Int? = nil) {
            self.address = address
            self.weight = weight
        }
    }

    public struct MemberAnswer: Sendable, Equatable, Encodable {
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
    public var clients: Clients
    /// The database that receives writes; nil if none is writable.
    @OrNull public var writes: Place?
    /// Why no database is writable.
    public var reason: String?
    /// The databases that receive reads. If empty, reads go to the database that receives writes.
    public var reads: [Place]
    public var members: [MemberAnswer]

    public init(
        version: String, clients: Clients, writes: Place?, reason: String?, reads: [Place], members: [MemberAnswer]
    ) {
        self.version = version
        self.clients = clients
        self.writes = writes
        self.reason = reason
        self.reads = reads
        self.members = members
    }
}
