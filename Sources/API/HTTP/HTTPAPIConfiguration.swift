import TLS

/// The HTTP API's settings, from the configuration's section `[api]`.
public struct HTTPAPIConfiguration: Sendable {
    /// The host and port of `api.bind_address`. Port 0 picks a free port.
    public var host: String
    public var port: Int
    /// The path of the Unix socket for commands of root and the agent's user, and for requests tunnelled over peer
    /// links.
    public var socket: String?
    /// Opens a connection to another member's API through the peer link.
    public var members: APICaller.MemberDialler?
    /// The timeout for connecting to the leader when forwarding a request.
    var connectTimeout = Duration.seconds(2)
    /// The secret in `api.token_file`, which grants the admin role.
    public var token: APIToken?
    /// The tokens issued by `wolfscale token create`.
    public var tokens = TokenDirectory()
    /// The listener's TLS certificate; nil for plain HTTP.
    public var security: ServerCertificate?
    /// The CAs that this node trusts when it forwards a request over HTTPS.
    public var trust: APITrust?
    /// `api.rate_limit_per_second`, applied per token or IP address; 0 disables the limit.
    public var requestsPerSecond = 0
    /// `api.loopback_role`: the role of local callers that send no token; nil denies them everything.
    public var loopbackRole: APIRole?
    /// The secret that all members share. A request that carries it was authorized by another member.
    public var clusterSecret: APIToken?
    /// Signs and verifies forwarded requests. If nil, only the shared cluster secret authenticates them.
    public var passes: MemberPasses?
    /// This node's `node.id`.
    public var nodeID: String
    /// `api.write_timeout_ms`: how long a client waits for a write to be confirmed.
    public var writeTimeout: Duration
    /// The largest body of one request.
    public var bodyBytesMax: Int
    /// The limit on the total size of all buffered request bodies.
    var bodyBytesTotalMax: Int { max(128 << 20, bodyBytesMax) }
    /// The limit on writes, queries and administrative requests in flight.
    static let requestsMax = 1024
    static let connectionsMax = 4096
    public var data = HTTPDataConfiguration()
    /// Records a line in the node's history for each administrative request, and for denied requests.
    public var journal: @Sendable (String) -> Void = { _ in }

    public init(
        host: String = "127.0.0.1", port: Int = 8080, token: APIToken? = nil, loopbackRole: APIRole? = .admin,
        clusterSecret: APIToken? = nil, nodeID: String = "", writeTimeout: Duration = .seconds(10),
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
