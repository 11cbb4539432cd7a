import API
import AccessControl
import Config
import Jobs
import Logging
import NIOCore
import NIOPosix
import Platform
import Proxy
import ServiceLifecycle
import StandaloneProxy
import UnixSignals
import WANLink

/// Runs `wolfscale proxy`, a proxy without a local database, until SIGTERM or SIGINT.
package func runStandaloneProxy(configuration: Configuration) async throws {
    let logger = prepareProcess()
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
    let accounts = try StandaloneAccounts(configuration)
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
    var listeners: [any Service] = [proxy]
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
        listeners.append(api)
    }
    try await serve(poller, listeners, logger: logger)
    await jobs.shutDown()
}
