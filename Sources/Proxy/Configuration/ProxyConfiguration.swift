import Channels
import ClusterCore
import NIOCore
import Statements
import TLS

public struct ProxyConfiguration: Sendable {
    public var host: String
    public var port: Int
    public var readConsistency = ReadConsistency.causal
    public var connectionsMax = 2_000
    /// How long a statement may wait for a leader.
    public var failoverWait: TimeAmount = .seconds(10)
    /// How long a session may still use a former leader that responds.
    public var formerLeaderWait: TimeAmount = .seconds(2)
    /// How long a causal read may wait for the replica before it goes to the leader.
    public var causalTimeout: TimeAmount = .milliseconds(500)
    /// Whether replicas keep serving reads while there is no leader.
    public var allowsStaleReads = true
    /// The time limit from accepting a connection to the end of its authentication.
    public var loginTimeout: TimeAmount = .seconds(10)
    /// Whether the databases resolve loopback addresses to `localhost`; false with `skip_name_resolve`.
    public var resolvesLoopback = true
    /// How many idle database connections each event loop pools; 0 disables pooling.
    public var poolMax = 0
    /// The networks that may send a PROXY header before a client's login.
    public var proxyProtocolNetworks: [IPNetwork] = []
    /// Whether every database connection starts with a PROXY header that carries the client's address.
    public var sendsProxyHeader = false
    /// Whether the databases accept PROXY headers from their local agents.
    public var databasesAcceptProxyHeader = false
    /// Whether a write is confirmed only while the leader's binary log is on; otherwise it has bypassed the quorum.
    public var requiresBinlog = false
    /// Records a failed login in the event history.
    public var journal: @Sendable (String) -> Void = { _ in }
    /// The certificate for clients that request TLS; nil disables TLS.
    public var tls: ServerCertificate?
    public var requiresTLS = false
    /// TLS for direct (not tunnelled) database connections; nil for plain text.
    public var databaseTLS: DatabaseTLS?
    /// TLS inside tunnels, for databases that are not on the host where the tunnel ends.
    public var tunnelledDatabaseTLS: DatabaseTLS?
    /// The member's number; makes connection ids differ between proxies.
    public var number: UInt16

    public init(host: String, port: Int, number: UInt16) {
        self.host = host
        self.port = port
        self.number = number
    }

    func tls(to address: BackendAddress, in view: ProxyClusterView) -> DatabaseTLS? {
        switch address {
        case .tcp, .local: databaseTLS
        case .member: view.encryptsTunnels ? tunnelledDatabaseTLS : nil
        }
    }
}
