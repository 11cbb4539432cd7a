import API
import AccessControl
import ClusterCore
import Config
import Foundation
import Galera
import Jobs
import Logging
import NIOCore
import NIOPosix
import Platform
import Probes
import Proxy
import ReplicatedLog
import ServiceLifecycle
import StandaloneProxy
import UnixSignals
import WANLink

/// How a new node enters a cluster. An existing member always resumes.
package enum NodeStartMode: Sendable, Equatable {
    /// Makes a new cluster with this node as its first member.
    case bootstrap
    /// Joins through the member at `host:port`. A token first obtains a certificate.
    case join(String, JoinToken? = nil)
    /// Resumes an existing membership, or else joins through `cluster.peers`.
    case resume
    /// Joins through any of these members, after the agent has discarded its outdated state.
    case rejoin([String])
}

/// A service manager may still start a removed agent, and would repeat that without end if it failed.
private func refuseRemovedAgent(mode: NodeStartMode, logger: Logger) throws {
    let text: String =
        "this agent was removed from its bridge. To set the site up again, run `wolfscale bridge create` or "
        + "`wolfscale bridge join`. Otherwise run `systemctl disable wolfscale`"
    guard mode == .resume else { throw AgentError(text) }
    logger.notice("\(text)")
    SystemdNotifier.send("READY=1\nSTATUS=removed from its bridge")
}

/// Runs the agent until it is stopped or fails.
///
/// - Parameter stopsOnHangup: SIGHUP stops an agent that runs in a terminal. Otherwise it reloads certificates and
///   keys.
package func runAgent(configuration: Configuration, mode: NodeStartMode, stopsOnHangup: Bool = false) async throws {
    let logger = prepareProcess(stopsOnHangup: stopsOnHangup)
    if configuration.hasLeftBridge { return try refuseRemovedAgent(mode: mode, logger: logger) }
    let (node, listeners) = try await AgentBuilder(configuration: configuration, logger: logger).assemble(mode)
    try await serve(
        node, listeners + [PlannedStopAnnouncer(node: node.node)], stopsOnHangup: stopsOnHangup, logger: logger)
}

/// Sets up signals, the allocator and metrics for an agent or a standalone proxy, and returns its logger.
func prepareProcess(stopsOnHangup: Bool = false) -> Logger {
    if !stopsOnHangup { ReloadSignal.trap() }
    AllocatorTuning.apply()
    ProcessMetrics.begin()
    return Logger(label: "wolfscale")
}

/// Runs services until a signal or a failure. They stop in reverse order, so the listeners refuse new requests before a
/// node hands leadership over.
func serve(_ core: any Service, _ listeners: [any Service], stopsOnHangup: Bool = false, logger: Logger) async throws {
    var group = ServiceGroupConfiguration(services: [core], logger: logger)
    group.services += listeners.map { .init(service: $0, failureTerminationBehavior: .gracefullyShutdownGroup) }
    group.gracefulShutdownSignals = [.sigterm, .sigint] + (stopsOnHangup ? [.sighup] : [])
    try await ServiceGroup(configuration: group).run()
}

/// The service that stops first, while standalone proxies can still poll the HTTP API.
private struct PlannedStopAnnouncer: Service {
    let node: Node

    func run() async throws {
        do { try await gracefulShutdown() } catch is CancellationError { return }
        await node.announceStop()
    }
}

/// Why a node ends without a signal.
enum NodeFailure: Sendable {
    case logFailed(String)
    case outdated(RejoinRequest)
}

/// The node as a service: it runs until the shutdown, or until it fails.
final class NodeLifecycleService: Service {
    let node: Node
    /// Holds the data directory's lock while the node runs.
    private let directory: AgentDataDirectory
    private let failures: AsyncStream<NodeFailure>
    private let readiness: ServiceReadiness

    init(node: Node, directory: AgentDataDirectory, failures: AsyncStream<NodeFailure>, readiness: ServiceReadiness) {
        self.node = node
        self.directory = directory
        self.failures = failures
        self.readiness = readiness
    }

    func run() async throws {
        readiness.reached(.node)
        let failed = await withGracefulShutdownHandler {
            await cancelWhenGracefulShutdown { [failures] in await failures.first { _ in true } }
        } onGracefulShutdown: {
            SystemdNotifier.send("STOPPING=1\nSTATUS=handing over")
        }
        switch failed {
        case .logFailed(let reason):
            await node.fail(reason)
            throw AgentError(reason)
        case .outdated(let request):
            await node.stop()
            try request.save(in: directory)
            try RejoinRequest.restartProcess()
        case nil: await node.stop()
        }
    }
}

/// Runs `wolfscale proxy`, a proxy without a local database, until SIGTERM or SIGINT.
package func runStandaloneProxy(configuration: Configuration) async throws {
    let logger = prepareProcess()
    for notice in configuration.notices + configuration.weakSecrets.map(\.alarm) { logger.warning("\(notice)") }
    let tls = try ListenerCertificates(configuration)
    let clock = SystemClock()
    let jobs = await JobRunner(clock: clock, logger: logger)
    let reloader = await CredentialFileReloader(clock: clock, logger: logger)
    await tls.register(with: reloader)
    await reloader.start(on: jobs)
    // The proxy's number appears only in connection IDs. A high one avoids those of members, which start at 1.
    var settings = try ProxyConfigurationFactory.make(configuration, tls: tls, number: UInt16.random(in: 512...1_023))
    settings.resolvesLoopback = false
    let durability = try AgentDurabilityClient(configuration, trust: tls.apiTrust, clock: clock)
    let accounts = try StandaloneProxyAccounts(configuration)
    let readiness = ServiceReadiness(awaiting: configuration.standaloneAPI == nil ? [.proxy] : [.proxy, .api]) {
        SystemdNotifier.send("READY=1\nSTATUS=running")
    }
    let proxy = MySQLProxy(
        settings, accounts: accounts,
        durability: RemoteDurabilityPolicy(durability, timeoutMs: configuration.proxy.durabilityTimeoutMs),
        group: MultiThreadedEventLoopGroup.singleton, logger: logger
    ) { _ in readiness.reached(.proxy) }
    // No leader is trusted until one has reported a lease.
    proxy.trustLeader(for: .zero)
    let poller = try ProxyTopologyPoller(
        configuration, trust: tls.apiTrust, clock: clock, logger: logger, completedDrain: proxy.completedDrain
    ) { view in
        accounts.use(view)
        durability.use(view)
        proxy.update(view)
        logger.notice(
            "routing changed",
            metadata: [
                "writes": "\(view.leader.map { "\($0.address)" } ?? "nowhere: \(view.reason)")",
                "reads":
                    "\(view.replicas.isEmpty ? "as writes" : view.replicas.map(\.description).joined(separator: ", "))",
            ])
    } onLease: { lease, siteExpiry in
        proxy.setSiteLease(until: siteExpiry.map { .uptimeNanoseconds($0.nanoseconds) })
        proxy.trustLeader(for: .nanoseconds(Int64(lease / .nanoseconds(1))))
    }
    var listeners: [any Service] = [proxy]
    if let bind = configuration.standaloneAPI {
        // The proxy's own API accepts the token with which it polls the members.
        var settings = HTTPAPIConfiguration(
            host: bind.host == "*" ? "0.0.0.0" : bind.host, port: bind.port,
            token: try configuration.apiToken().map { StaticAPIToken($0) })
        settings.monitorToken = try configuration.apiMonitorToken().map { StaticAPIToken($0) }
        settings.security = tls.certificates[.api]
        let api = StandaloneProxyAPI(
            settings,
            proxy: ProxyStatusReporter(proxy: proxy, poller: poller, tls: tls),
            group: MultiThreadedEventLoopGroup.singleton, logger: logger
        ) { _ in readiness.reached(.api) }
        listeners.append(api)
    }
    try await serve(poller, listeners, logger: logger)
    await jobs.shutDown()
}
