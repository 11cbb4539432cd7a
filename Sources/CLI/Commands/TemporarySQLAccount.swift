import APIModel
import Backups
import ClusterCore
import Config
import Foundation
import Galera
import MariaDBClient
import MariaDBWire
import Platform
import WANLink

/// A temporary SQL account with which a command writes to the leader through the proxy. Without a proxy it connects to
/// the local database, which is writable only on the leader.
///
/// The leader drops the account when the command releases it, or when its lease is no longer renewed.
struct TemporarySQLAccount: Sendable {
    let name: RestoreAccount
    let login: SQLConfiguration
    private let api: LocalAgentClient
    /// False if the leader runs an earlier release, which neither renews nor drops accounts.
    private let isLeased: Bool

    private static let leaseSeconds: Int = 30
    private static let renewalInterval: Duration = .seconds(5)
    private static let route: String = "/cluster/restore-account"

    /// Throws unless this host has a way to the leader's database.
    static func requireRoute(_ configuration: Configuration) async throws(CLIError) {
        let database: NodeStatus.Database = try await LocalAgentClient(configuration).status().database
        // A site in a drill is writable too.
        guard configuration.proxy.enabled || database.writable && database.state == "primary" else {
            throw CLIError(
                "this host does not lead, and has no proxy. Run the command on the leader's host, or set proxy.enabled = true"
            )
        }
    }

    /// Asks the leader for the account. The caller must continue with ``use(_:)``.
    init(writing schemas: [String], _ configuration: Configuration) async throws {
        let password: String = "Ws1-" + (0..<24).map { _ in UInt8.random(in: 0...255) }.hex
        var login: SQLConfiguration = SQLConfiguration(
            address: configuration.sqlAddress, user: "", password: password, connectTimeout: .seconds(30))
        if configuration.proxy.enabled, let address = PeerAddress(configuration.proxy.bindAddress)?.wildcardAsLoopback {
            login.address = .tcp(host: address.host, port: address.port)
            if configuration.proxy.tlsRequired { login.tls = SQLConfiguration.TLS(verifiesServer: false) }
        } else if configuration.capabilities.discoversServers, let node = try configuration.syncedGaleraNode() {
            login.address = node.address
            login.tls = node.tls
        }
        let api: LocalAgentClient = try LocalAgentClient(configuration)
        let request: RestoreAccountRequest = RestoreAccountRequest(
            passwordHash: NativePassword.stored(password), schemas: schemas, leaseSeconds: Self.leaseSeconds)
        // A switchover must not cost the hours that the scratch server has taken.
        let account: TemporaryRestoreAccount = try await SwitchoverCommand.repeatingWhileUnavailable {
            try await api.call(.post, Self.route, body: request, timeout: .seconds(60))
        }
        guard let name = RestoreAccount(user: account.user) else {
            throw CLIError(
                "the leader made the account \(account.user), which this release cannot use; upgrade this host")
        }
        login.user = account.user
        self.name = name
        self.login = login
        self.api = api
        isLeased = account.leaseSeconds != nil
    }

    /// Runs `body` on its own thread while the lease is renewed, and then releases the account.
    func use<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value {
        let result: Result<Value, any Error> = await withTaskGroup(of: Void.self) { group in
            if isLeased { group.addTask { await renewUntilCancelled() } }
            defer { group.cancelAll() }
            do {
                try await waitUntilUsable()
                return .success(try await BlockingThread.run("restore", body))
            } catch { return .failure(error) }
        }
        await release()
        return try result.get()
    }

    /// Releases the account from a signal handler's thread. It does not wait longer than the lease would last.
    func releaseAndWait() {
        let released: DispatchSemaphore = DispatchSemaphore(value: 0)
        Task.detached {
            await release()
            released.signal()
        }
        _ = released.wait(timeout: .now() + .seconds(Self.leaseSeconds))
    }

    private func renewUntilCancelled() async {
        while (try? await Task.sleep(for: Self.renewalInterval)) != nil {
            // A renewal may fail during a change of leader. If the lease expires, the restore's statements fail.
            _ = try? await api.send(.post, "\(Self.route)/\(name.user)", timeout: Self.renewalInterval)
        }
    }

    /// Waits until the new account has been replicated to this site.
    private func waitUntilUsable() async throws {
        let accessDenied: UInt32 = 1045
        let deadline: ContinuousClock.Instant = .now + .seconds(30)
        while true {
            do throws(SQLError) { return try SQLSession(login).close() } catch {
                guard error.errno == accessDenied else { throw error }
                guard .now < deadline else {
                    throw CLIError(
                        "the account for the restore has not arrived here (\(error)). Run the command on the leader's host"
                    )
                }
                try await Task.sleep(for: .seconds(1))
            }
        }
    }

    private func release() async {
        do {
            if isLeased {
                try await api.send(.delete, "\(Self.route)/\(name.user)", timeout: .seconds(60))
            } else {
                let session: SQLSession = try SQLSession(login)
                defer { session.close() }
                try session.query("DROP USER \(name.quoted)")
            }
        } catch {
            let remedy: String =
                isLeased
                ? "The leader drops it within a minute of taking writes"
                : "To remove it, run DROP USER \(name.quoted) on the leader"
            printError("the account \(name.user) could not be dropped now (\(error)). \(remedy)")
        }
    }
}
