/// Where a database can be reached from a proxy.
public enum BackendAddress: Sendable, Hashable, CustomStringConvertible {
    case tcp(host: String, port: Int)
    /// A database on the proxy's host. Reached by Unix socket if that matches the same account, otherwise by TCP.
    case local(socket: String, host: String, port: Int)
    /// Through the agent of the member with this number, over the cluster's own links.
    case member(UInt16)

    public var description: String {
        switch self {
        case .tcp(let host, let port), .local(_, let host, let port): "\(host):\(port)"
        case .member(let number): "member \(number)"
        }
    }
}

public struct KillTargetLookup: Codable, Sendable {
    /// The connection id from a proxy's greeting, or the leader database's thread id as `CONNECTION_ID()` returns it.
    public var connection: UInt32
    /// KILL CONNECTION: the client's session ends with its database connection.
    public var endsClient: Bool

    public init(connection: UInt32, endsClient: Bool) {
        self.connection = connection
        self.endsClient = endsClient
    }
}

/// The database thread on which a proxy session's statement runs.
public struct SessionBackendThread: Codable, Sendable {
    /// The connection's thread id on that database.
    public var thread: UInt32
    public var isAtLeader: Bool

    public init(thread: UInt32, isAtLeader: Bool) {
        self.thread = thread
        self.isAtLeader = isAtLeader
    }
}
