import API
import AccessControl
import ClusterCore
import Config
import Jobs
import Logging
import MariaDBClient
import NIOCore
import NIOPosix
import Platform
import Proxy
import ServiceLifecycle
import StandaloneProxy
import Synchronization
import UnixSignals
import WANLink

/// Runs `wolfscale proxy`, a proxy without a local database, until SIGTERM or SIGINT.
package func runStandaloneProxy(configuration: Configuration) async throws {
    ReloadSignal.trap()
    AllocatorTuning.apply()
    ProcessMetrics.begin()
    let logger = Logger(label: "wolfscale")
    for notice in configuration.notices { logger.warning("\(notice)") }
    let tls = try ServiceTLS(configuration)
    let clock = SystemClock()
    let jobs = await JobRunner(clock: clock, logger: logger)
    let reloader = await FileReloader(clock: clock, logger: logger)
    await tls.register(with: reloader)
    await reloader.start(on: jobs)
    // The proxy's number appears only in connection IDs. A high one avoids those of members, which start at 1.
    var settings = try ProxySettings.make(configuration, tls: tls, number: UInt16.random(in: 512...1_023))
    settings.resolvesLoopback = false
    let accounts = StandaloneAccounts(
        user: configuration.database.user, password: try configuration.databasePassword(),
        tls: configuration.proxy.sqlTLS)
    let readiness = ServiceReadiness(awaiting: configuration.standaloneAPI == nil ? [.proxy] : [.proxy, .api]) {
        SystemdNotifier.send("READY=1\nSTATUS=running")
    }
    let proxy = MySQLProxy(
        settings, accounts: accounts, group: MultiThreadedEventLoopGroup.singleton, logger: logger
    ) { _ in readiness.reached(.proxy) }
    // No leader is trusted until one has reported a lease.
    proxy.trustLeader(for: .zero)
    let poller = try ClusterPoller(
        configuration, trust: tls.apiTrust, clock: clock, logger: logger, completedDrain: proxy.completedDrain
    ) { view in
        accounts.use(view)
        proxy.update(view)
        logger.notice(
            "routing changed",
            metadata: [
                "writes": "\(view.leader.map { "\($0.address)" } ?? "nowhere: \(view.reason)")",
                "reads":
                    "\(view.replicas.isEmpty ? "as writes" : view.replicas.map(\.description).joined(separator: ", "))",
            ])
    } onLease: { lease in
        proxy.trustLeader(for: .nanoseconds(Int64(lease / .nanoseconds(1))))
    }
    var services: [ServiceGroupConfiguration.ServiceConfiguration] = [
        .init(service: poller), .init(service: proxy, failureTerminationBehavior: .gracefullyShutdownGroup),
    ]
    if let bind = configuration.standaloneAPI {
        // The proxy's own API accepts the token with which it polls the members.
        var settings = HTTPAPIConfiguration(
            host: bind.host == "*" ? "0.0.0.0" : bind.host, port: bind.port,
            token: try configuration.apiToken().map { APIToken($0) })
        settings.security = tls.certificates[.api]
        let api = StandaloneAPI(
            settings,
            proxy: StandaloneProxyStatus(proxy: proxy, poller: poller, tls: tls),
            group: MultiThreadedEventLoopGroup.singleton, logger: logger
        ) { _ in readiness.reached(.api) }
        services.append(.init(service: api, failureTerminationBehavior: .gracefullyShutdownGroup))
    }
    let group = ServiceGroup(
        configuration: .init(
            services: services, gracefulShutdownSignals: [.sigterm, .sigint], logger: logger))
    try await group.run()
    await jobs.shutDown()
}

/// Reads accounts from the leader's database, or from the replica while there is no leader.
final class StandaloneAccounts: ProxyAccountSource {
    private struct AccountDatabase {
        var address: BackendAddress
        var accounts: ProxyAccounts
    }

    private let user: String
    private let password: String?
    private let tls: SQLConfiguration.TLS?
    private let current = Mutex<AccountDatabase?>(nil)

    /// - Parameter user: an account at the databases that may read `mysql.global_priv`.
    init(user: String, password: String?, tls: SQLConfiguration.TLS?) {
        self.user = user
        self.password = password
        self.tls = tls
    }

    func use(_ view: ProxyView) {
        guard let address = view.leader?.address ?? view.replicas.first?.address,
            case .tcp(let host, let port) = address
        else {
            return
        }
        current.withLock { current in
            guard current?.address != address else { return }
            current = AccountDatabase(
                address: address,
                accounts: ProxyAccounts(
                    SQLConfiguration(
                        address: .tcp(host: host, port: port), user: user, password: password, tls: tls,
                        connectTimeout: .seconds(2), readTimeout: .seconds(5))))
        }
    }

    func accounts(named user: String) async throws -> [ProxyAccount] {
        guard let accounts = current.withLock({ $0?.accounts }) else {
            throw AgentError("no member of the cluster has answered yet")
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

    func catchUp() async { await current.withLock { $0?.accounts }?.catchUp() }

    func serverVersion() async -> String? { await current.withLock { $0?.accounts }?.serverVersion() }
}
