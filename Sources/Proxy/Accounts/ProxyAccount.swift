import ClusterCore
import NIOConcurrencyHelpers
import NIOCore

/// One row of `mysql.global_priv`, as far as a login needs it.
public struct ProxyAccount: Sendable, Equatable {
    /// The pattern of the client's host: `%`, `10.0.%`, `192.168.0.0/255.255.0.0`, `localhost`.
    public var host: String
    public var user: String
    /// The account's authentication methods, in the order in which the server tries them. One must succeed.
    public var methods: [AuthMethod]
    public var isLocked: Bool
    public var transport: TLSRequirement
    /// The stored public key of an `ed25519` or `parsec` password. Clients trust the TLS certificate of a server that
    /// proves it knows this key.
    public var passwordKey: [UInt8]?

    /// The TLS requirement in an account's `REQUIRE` clause.
    public enum TLSRequirement: Sendable, Equatable {
        case any
        case encrypted
        /// `REQUIRE X509`, `ISSUER`, `SUBJECT`, `CIPHER`.
        case certified
    }

    public enum AuthMethod: Sendable, Equatable {
        /// SHA1(SHA1(password)).
        case native([UInt8])
        /// `mysql_native_password` without a password.
        case empty
        case other(plugin: String)
    }

    public init(
        host: String, user: String, methods: [AuthMethod], isLocked: Bool = false, transport: TLSRequirement = .any
    ) {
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

/// Caches database accounts for a few seconds, so that a burst of logins queries the database once.
package final class ProxyAccountCache: Sendable {
    private struct Entry {
        var accounts: [ProxyAccount]
        var read: NIODeadline
        /// Whether the database had caught up with the cluster before these accounts were read.
        var isFresh: Bool
    }

    private let source: any ProxyAccountSource
    private let entries = NIOLockedValueBox<[ExactText: Entry]>([:])
    private static let keep = TimeAmount.seconds(5)
    /// The minimum interval at which refused logins reload a user's accounts.
    private static let refresh = TimeAmount.milliseconds(250)
    private static let entriesMax = 1_024

    package init(_ source: any ProxyAccountSource) { self.source = source }

    /// The user's cached accounts; nil if they are missing or expired. Never queries a database.
    func recent(named user: String, fresh: Bool, at now: NIODeadline) -> [ProxyAccount]? {
        guard let entry = entries.withLockedValue({ $0[user.exact] }), entry.isFresh || !fresh else { return nil }
        return now - entry.read < (fresh ? Self.refresh : Self.keep) ? entry.accounts : nil
    }

    /// - Parameter fresh: Makes the database catch up first. Set after a refused login, as the account may be new.
    package func accounts(named user: String, fresh: Bool, at now: NIODeadline = .now()) async throws -> [ProxyAccount]
    {
        if let accounts = recent(named: user, fresh: fresh, at: now) { return accounts }
        if fresh { await source.catchUp() }
        let accounts: [ProxyAccount]
        do { accounts = try await source.accounts(named: user) } catch {
            // While the local database is rebuilt, use the expired accounts. Clients continue on the leader's database,
            // which verifies their logins too.
            guard !fresh, let known = entries.withLockedValue({ $0[user.exact] }) else { throw error }
            return known.accounts
        }
        entries.withLockedValue { entries in
            if entries.count >= Self.entriesMax { entries.removeAll() }
            entries[user.exact] = Entry(accounts: accounts, read: now, isFresh: fresh)
        }
        return accounts
    }

    func serverVersion() async -> String? { await source.serverVersion() }
}
