import API
import Cryptography
import Foundation
import MariaDBClient
import Platform
import Proxy
import Replication
import Synchronization

/// Reads accounts from the local database for the proxy's logins.
package final class ProxyAccountLoader: ProxyAccountSource {
    /// The database to ask now: the local one, or the best node of a Galera cluster. Nil if there is none.
    private let database: @Sendable () async -> SQLConfiguration?
    private let lastRunner = Mutex<(database: SQLConfiguration, runner: SQLRunner)?>(nil)
    private let isOutdated: @Sendable (_ user: String) async -> Bool
    private let waitUntilApplied: @Sendable () async -> Void
    private let elsewhere: (@Sendable (_ user: String) async throws -> [GlobalPrivRow])?

    /// - Parameter database: Returns a login that may read `mysql.global_priv`.
    /// - Parameter isOutdated: Whether the database may lack the user's account, or still have a revoked one.
    /// - Parameter waitUntilApplied: Waits for a replica to apply new accounts.
    /// - Parameter elsewhere: Reads the accounts from another member.
    package init(
        database: @escaping @Sendable () async -> SQLConfiguration?,
        isOutdated: @escaping @Sendable (_ user: String) async -> Bool = { _ in false },
        waitUntilApplied: @escaping @Sendable () async -> Void = {},
        elsewhere: (@Sendable (_ user: String) async throws -> [GlobalPrivRow])? = nil
    ) {
        self.elsewhere = elsewhere
        self.database = database
        self.isOutdated = isOutdated
        self.waitUntilApplied = waitUntilApplied
    }

    package convenience init(_ database: SQLConfiguration) { self.init(database: { database }) }

    private var runner: SQLRunner? {
        get async {
            guard let database = await database() else { return nil }
            return lastRunner.withLock { last in
                if let last, last.database == database { return last.runner }
                let runner = SQLRunner(database, deadline: .seconds(5), name: "proxy-accounts")
                last = (database, runner)
                return runner
            }
        }
    }

    package func accounts(named user: String) async throws -> [ProxyAccount] {
        let rows: [GlobalPrivRow]
        do {
            guard await !isOutdated(user), let runner = await runner else {
                throw AgentError("this node has no current database at the moment; `wolfscale status` says why")
            }
            rows = try await GlobalPrivRow.read(named: user, runner)
        } catch {
            // While the local database starts or is rebuilt, clients can still log in and use the other members.
            guard let elsewhere else { throw error }
            rows = try await elsewhere(user)
        }
        return rows.compactMap { ProxyAccount(host: $0.host, user: $0.user, privileges: $0.privileges) }
    }

    /// The account with which this type logs in, for a caller that cannot read `mysql.global_priv`.
    package func ownAccount(password: String?) async throws -> [ProxyAccount] {
        guard let runner = await runner, let name = try await runner.query("SELECT CURRENT_USER()").scalar,
            let separator = name.lastIndex(of: "@")
        else { return [] }
        let needsTLS = try await runner.query("SHOW GRANTS").rows.contains { $0[0]?.contains(" REQUIRE ") == true }
        let secret = Array((password ?? "").utf8)
        return [
            ProxyAccount(
                host: String(name[separator...].dropFirst()), user: String(name[..<separator]),
                methods: [secret.isEmpty ? .empty : .native(CryptoHash.sha1(CryptoHash.sha1(secret)))],
                transport: needsTLS ? .encrypted : .any)
        ]
    }

    package func catchUp() async { await waitUntilApplied() }

    package func serverVersion() async -> String? { try? await runner?.query("SELECT VERSION()").scalar }
}

extension ProxyAccount {
    private struct Privileges: Decodable {
        struct AuthMethod: Decodable {
            var plugin: String?
            var authentication: String?

            enum CodingKeys: String, CodingKey {
                case plugin
                case authentication = "authentication_string"
            }
        }
        var alternatives: [AuthMethod]?
        var isLocked: Bool?
        var isRole: Bool?
        /// The account's `REQUIRE` clause: 0 is NONE, 1 is SSL, 2 is X509, 3 is any other.
        var transport: Int?

        enum CodingKeys: String, CodingKey {
            case alternatives = "auth_or"
            case isLocked = "account_locked"
            case isRole = "is_role"
            case transport = "ssl_type"
        }
    }

    /// - Parameter privileges: The `Priv` column of `mysql.global_priv`. A role or invalid JSON gives no account.
    init?(host: String, user: String, privileges text: String) {
        let (decoder, json) = (JSONDecoder(), Data(text.utf8))
        guard let privileges = try? decoder.decode(Privileges.self, from: json), privileges.isRole != true,
            let own = try? decoder.decode(Privileges.AuthMethod.self, from: json)
        else { return nil }
        // An `auth_or` entry without a plugin refers to the account's top-level plugin and password.
        let methods = (privileges.alternatives ?? [own]).map { $0.plugin == nil ? own : $0 }
        self.init(
            host: host, user: user, methods: methods.map(Self.method),
            isLocked: privileges.isLocked ?? false,
            transport: Self.transport(privileges.transport ?? 0))
        passwordKey = methods.lazy.compactMap(Self.key).first
    }

    /// `ed25519` writes `KEY`, and `parsec` writes `P0:SALT:KEY`, where the digit says how often it hashes. Base64, without padding.
    private static func key(_ method: Privileges.AuthMethod) -> [UInt8]? {
        func bytes(_ text: Substring) -> [UInt8] {
            Array(Data(base64Encoded: String(text) + String(repeating: "=", count: -text.count & 3)) ?? Data())
        }
        let parts = (method.authentication ?? "").split(separator: ":")
        if method.plugin == "ed25519", parts.count == 1 { return bytes(parts[0]) }
        guard method.plugin == "parsec", parts.count == 3, let rounds = UInt8(parts[0].dropFirst(), radix: 36) else {
            return nil
        }
        return [UInt8(ascii: "P"), rounds] + bytes(parts[1]) + bytes(parts[2])
    }

    private static func transport(_ type: Int) -> TLSRequirement {
        switch type {
        case ...0: .any
        case 1: .encrypted
        default: .certified
        }
    }

    private static func method(_ method: Privileges.AuthMethod) -> AuthMethod {
        let plugin = method.plugin ?? ""
        guard plugin.isEmpty || plugin == "mysql_native_password" else { return .other(plugin: plugin) }
        let text = method.authentication ?? ""
        if text.isEmpty { return .empty }
        guard text.hasPrefix("*"), let digest = Hexadecimal.bytes(text.dropFirst()), digest.count == 20 else {
            // The hash is the placeholder "invalid", or in the format from before MySQL 4.1.
            return .other(plugin: "an unusable password")
        }
        return .native(digest)
    }
}
