import AccessControl
import ClusterCore
import Config
import MariaDBClient
import Platform
import Proxy
import Synchronization

/// Reads accounts from the leader's database, or from the replica while there is no leader.
package final class StandaloneProxyAccounts: ProxyAccountSource {
    private let user: String
    private let password: String?
    private let tls: SQLConfiguration.TLS?
    private let current = Mutex<(login: SQLConfiguration, accounts: ProxyAccountLoader)?>(nil)

    /// Logs in as `database.user`, which should be allowed to read `mysql.global_priv`.
    package init(_ configuration: Configuration) throws {
        user = configuration.database.user
        password = try configuration.databasePassword()
        tls = configuration.proxy.sqlTLS
    }

    package func use(_ view: ProxyClusterView) {
        guard case .tcp(let host, let port)? = view.leader?.address ?? view.replicas.first?.address else { return }
        let login = SQLConfiguration(
            address: .tcp(host: host, port: port), user: user, password: password, tls: tls,
            connectTimeout: .seconds(2), readTimeout: .seconds(5))
        current.withLock { if $0?.login != login { $0 = (login, ProxyAccountLoader(login)) } }
    }

    package func accounts(named user: String) async throws -> [ProxyAccount] {
        guard let accounts = current.withLock({ $0?.accounts }) else {
            throw AgentError("no member of the cluster has answered yet; check proxy.members and api.token_file")
        }
        do { return try await accounts.accounts(named: user) } catch let error as SQLError
            where error.errno == Self.tableAccessDenied
        {
            // The application account in a node's configuration may not read `mysql.global_priv`, but the proxy knows
            // its password.
            if user == self.user { return try await accounts.ownAccount(password: password) }
            throw AgentError(
                "only \(self.user) can log in through this proxy. For other accounts, set database.user to one that has SELECT on "
                    + "mysql.global_priv")
        }
    }

    private static let tableAccessDenied: UInt32 = 1142

    package func catchUp() async {}

    package func serverVersion() async -> String? { await current.withLock { $0?.accounts }?.serverVersion() }
}
