/// One row of `mysql.global_priv`, as far as a login needs it.
public struct ProxyAccount: Sendable, Equatable {
    /// The pattern of the client's host: `%`, `10.0.%`, `192.168.0.0/255.255.0.0`, `localhost`.
    public var host: String
    public var user: String
    /// The account's authentication methods, in the order in which the server tries them. One must succeed.
    public var methods: [Method]
    public var isLocked: Bool
    public var transport: Transport
    /// The stored public key of an `ed25519` or `parsec` password. Clients trust the TLS certificate of a server that
    /// proves it knows this key.
    public var passwordKey: [UInt8]?

    /// The TLS requirement in an account's `REQUIRE` clause.
    public enum Transport: Sendable, Equatable {
        case any
        case encrypted
        /// `REQUIRE X509`, `ISSUER`, `SUBJECT`, `CIPHER`.
        case certified
    }

    public enum Method: Sendable, Equatable {
        /// SHA1(SHA1(password)).
        case native([UInt8])
        /// `mysql_native_password` without a password.
        case empty
        case other(plugin: String)
    }

    public init(host: String, user: String, methods: [Method], isLocked: Bool = false, transport: Transport = .any) {
        self.host = host
        self.user = user
        self.methods = methods
        self.isLocked = isLocked
        self.transport = transport
    }
}

/// Supplies the database accounts against which the proxy authenticates clients.
public protocol ProxyAccountSource: Sendable {
    /// The accounts of this name, those of the anonymous user included.
    func accounts(named user: String) async throws -> [ProxyAccount]
    /// Waits briefly until the database has applied the cluster's latest account changes.
    func catchUp() async
    /// The database's `SELECT VERSION()`; nil when no server responds.
    func serverVersion() async -> String?
}
