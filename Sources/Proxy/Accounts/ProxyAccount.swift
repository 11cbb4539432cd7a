/// One row of `mysql.global_priv`, as far as a login needs it.
public struct ProxyAccount: Sendable, Equatable {
    /// The pattern of the client's host: `%`, `10.0.%`, `192.168.0.0/255.255.0.0`, `localhost`.
    public var host: String
    public var user: String
    /// In the order in which the server tries them; one suffices.
    public var methods: [Method]
    public var isLocked: Bool
    public var transport: Transport
    /// What the server keeps of a password for `ed25519` or `parsec`. Clients trust the certificate of whoever knows it.
    public var passwordKey: [UInt8]?

    /// What `REQUIRE` says of the connection.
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

/// Where the proxy learns of accounts.
public protocol ProxyAccountSource: Sendable {
    /// The accounts of this name, those of the anonymous user included.
    func accounts(named user: String) async throws -> [ProxyAccount]
    /// Waits a moment until the database knows the accounts that the cluster has by now.
    func catchUp() async
    /// As `SELECT VERSION()` gives it; nil when no server answers.
    func serverVersion() async -> String?
}
