import NIOCore
import Statements
import TLS

public struct ProxyConfiguration: Sendable {
    public var host: String
    public var port: Int
    public var readConsistency = ReadConsistency.causal
    public var connectionsMax = 2_000
    /// How long a statement may wait for a leader.
    public var failoverWait = TimeAmount.seconds(10)
    /// How long a causal read may wait for the replica before it goes to the leader.
    public var causalTimeout = TimeAmount.milliseconds(500)
    /// Whether reads go on at the replica while there is no leader.
    public var allowsStaleReads = true
    /// For logging in: from the connection to the end of the authentication.
    public var loginTimeout = TimeAmount.seconds(10)
    /// Whether the databases take loopback for `localhost`: not with `skip_name_resolve`.
    public var resolvesLoopback = true
    /// Connections to databases that are kept for the next clients, on each event loop; 0 for none.
    public var poolMax = 0
    /// From where a PROXY header may come before a client's login.
    public var proxyProtocolNetworks: [IPNetwork] = []
    /// Whether databases are told the clients' addresses, by a header of the same kind.
    public var tellsClientAddress = false
    /// Whether the databases would believe that of the agents beside them.
    public var databasesTakeHeaders = false
    /// Whether a write is confirmed only while the leader's binary log is on. In a cluster, it has bypassed the quorum otherwise.
    public var requiresBinlog = false
    /// Gets a line for wrong logins, for the history.
    public var journal: @Sendable (String) -> Void = { _ in }
    /// For clients that ask for TLS; nil offers none.
    public var tls: ServerCertificate?
    /// Whether others are refused.
    public var requiresTLS = false
    /// For connections to databases, those through tunnels excepted; nil: without TLS.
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

    func tls(to address: BackendAddress, in view: ProxyView) -> DatabaseTLS? {
        switch address {
        case .tcp, .local: databaseTLS
        case .member: view.encryptsTunnels ? tunnelledDatabaseTLS : nil
        }
    }
}
