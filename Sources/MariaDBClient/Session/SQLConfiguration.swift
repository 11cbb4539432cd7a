/// Where a MariaDB server is and how to log in to it.
public struct SQLConfiguration: Sendable, Hashable {
    public enum Address: Sendable, Hashable, CustomStringConvertible {
        /// A Unix socket, on which the server may authenticate the OS user (`unix_socket` authentication).
        case unix(_ path: String)
        case tcp(host: String, port: Int)

        public var description: String {
            switch self {
            case .unix(let path): path
            case .tcp(let host, let port): "\(host.contains(":") ? "[\(host)]" : host):\(port)"
            }
        }
    }

    public struct TLS: Sendable, Hashable {
        /// A PEM file of trusted CAs; nil accepts the server's certificate as presented.
        public var authorities: String?
        /// Whether the certificate must name the host and be signed by one of `authorities`.
        public var verifiesServer: Bool

        public init(authorities: String? = nil, verifiesServer: Bool = true) {
            self.authorities = authorities
            self.verifiesServer = verifiesServer
        }
    }

    public var address: Address
    public var user: String
    public var password: String?
    /// The default schema.
    public var database: String?
    public var tls: TLS?
    /// The timeout for connecting and for the server's greeting. Rounded up to whole seconds for libmariadb.
    public var connectTimeout: Duration
    /// The timeout for one read from the server. Nil waits forever, as a commit that waits for the quorum must.
    public var readTimeout: Duration?
    /// The largest packet, and thus row, accepted from the server; nil for libmariadb's default of 1 GiB.
    public var packetBytesMax: Int?
    /// A character set to request in the handshake, which the server may ignore. If it is nil, the session has
    /// utf8mb4 on any server, as ``SQL`` requires. Results are always decoded as UTF-8.
    public var characterSet: String?
    /// Statements that run in order after each login, before the session is used.
    public var initStatements: [SQL]
    /// If set, a login that finds the server at `max_connections` is repeated for a moment.
    public var fullServerHandler: FullServerHandler?

    public init(
        address: Address, user: String, password: String? = nil, database: String? = nil, tls: TLS? = nil,
        connectTimeout: Duration = .seconds(5), readTimeout: Duration? = nil, initStatements: [SQL] = []
    ) {
        self.address = address
        self.user = user
        self.password = password
        self.database = database
        self.tls = tls
        self.connectTimeout = connectTimeout
        self.readTimeout = readTimeout
        self.initStatements = initStatements
    }
}

/// Keeps the password out of logs and debug output.
extension SQLConfiguration: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    public var debugDescription: String { description }
    public var customMirror: Mirror { Mirror(self, children: ["login": description]) }

    public var description: String { "\(user)@\(address)\(database.map { "/\($0)" } ?? "")" }

    private static let gtidTracking: SQL = "SET SESSION session_track_system_variables = 'last_gtid'"

    /// A copy that makes the server return each write's GTID (`last_gtid` in ``SQLResult/trackedVariables``), which
    /// saves a round trip.
    public func trackingLastGTID() -> SQLConfiguration {
        var configuration = self
        if !tracksLastGTID { configuration.initStatements.append(SQLConfiguration.gtidTracking) }
        return configuration
    }

    public var tracksLastGTID: Bool { initStatements.contains(SQLConfiguration.gtidTracking) }
}

extension Duration {
    /// Whole seconds for libmariadb, rounded up, at least 1.
    var secondsForClientLibrary: UInt32 {
        let (seconds, attoseconds) = components
        return UInt32(clamping: max(1, seconds + (attoseconds > 0 ? 1 : 0)))
    }
}

/// Makes room on a server that refuses logins with "Too many connections".
public final class FullServerHandler: Sendable, Hashable {
    public static let errno: UInt32 = 1040
    public static let retriesMax: Int = 10
    public static let retryPause: Duration = .milliseconds(40)

    /// Called on any thread before each retry. It must return at once.
    public let makeRoom: @Sendable () -> Void

    public init(makeRoom: @escaping @Sendable () -> Void) { self.makeRoom = makeRoom }

    public static func == (a: FullServerHandler, b: FullServerHandler) -> Bool { a === b }
    public func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }
}
