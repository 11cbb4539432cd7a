import API
import Config
import Logging
import MariaDBClient
import NIOCore
import NIOPosix
import Platform
import Proxy
import ServiceLifecycle
import UnixSignals

/// Runs `wolfscale proxy`, a proxy without a local database, until SIGTERM or SIGINT.
package func runStandaloneProxy(configuration: Configuration) async throws {
    Hangup.trap()
    AllocatorTuning.apply()
    ProcessMetrics.begin()
    let logger = Logger(label: "wolfscale")
    for notice in configuration.notices { logger.warning("\(notice)") }
    let tls = try ServiceTLS(configuration)
    let reloader = await FileReloader(logger: logger)
    await tls.register(with: reloader)
    await reloader.start()
    // The proxy's number appears only in connection IDs. A high one avoids those of members, which start at 1.
    var settings = try ProxySettings.make(configuration, tls: tls, number: UInt16.random(in: 512...1_023))
    settings.resolvesLoopback = false
    let accounts = StandaloneAccounts(
        user: configuration.database.user, password: try configuration.databasePassword(),
        tls: configuration.proxy.sqlTLS)
    let readiness = Readiness(awaiting: configuration.standaloneAPI == nil ? [.proxy] : [.proxy, .api]) {
        SystemdNotifier.send("READY=1\nSTATUS=running")
    }
    let proxy = MySQLProxy(
        settings, accounts: accounts, group: MultiThreadedEventLoopGroup.singleton, logger: logger
    ) { _ in readiness.reached(.proxy) }
    // No leader is trusted until one has reported a lease.
    proxy.trustLeader(for: .zero)
    let bound = configuration.proxy.maxStalenessSeconds
    let usesTLS = configuration.api.tls || configuration.api.tlsCA != nil
    let poller = ClusterPoller(
        members: configuration.proxy.members.map { usesTLS ? APIAddress.url($0, tls: true) : $0 },
        token: try configuration.apiToken(), trust: tls.apiTrust,
        rules: RouteTable.Rules(
            stalenessMax: bound > 0 ? .seconds(bound) : nil,
            nearestWindow: .milliseconds(configuration.proxy.nearestWindowMs),
            weights: ReadWeights.weights(configuration.proxy.readWeights)),
        logger: logger, completedDrain: proxy.completedDrain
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
        let api = StandaloneAPI(
            try configuration.standaloneAPISettings(bind, tls: tls),
            proxy: StandaloneInformation(proxy: proxy, poller: poller, tls: tls),
            group: MultiThreadedEventLoopGroup.singleton, logger: logger
        ) { _ in readiness.reached(.api) }
        services.append(.init(service: api, failureTerminationBehavior: .gracefullyShutdownGroup))
    }
    let group = ServiceGroup(
        configuration: .init(
            services: services, gracefulShutdownSignals: [.sigterm, .sigint], logger: logger))
    try await group.run()
    await reloader.stop()
}
