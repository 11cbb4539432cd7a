import API
import AccessControl
import Backups
import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import MariaDBServer
import MariaDBWire
import NIOCore
import NIOPosix
import Platform
import Proxy
import Reconciler
import ReplicatedLog
import Replication
import ServiceLifecycle
import WANLink

/// Puts an agent together: its links and its log, then the node, then the proxy and the HTTP API, which talk to the node.
/// docs/internals/architecture.md has a picture of it.
struct AgentBuilder {
    let configuration: Configuration
    let logger: Logger
    let clock = SystemClock()
    let threads = NIOThreadPool(numberOfThreads: 4)

    /// - Returns: The node, then the HTTP API and the proxy if they are enabled.
    func assemble(_ mode: NodeStartMode) async throws -> (node: NodeLifecycleService, listeners: [any Service]) {
        threads.start()
        let directory = try AgentDataDirectory.open(configuration.node.dataDirectory)
        if !configuration.hasLog, let weak = configuration.weakSecrets.first { throw AgentError(weak.refusal) }
        if let warning = try SharedSecretCertificates(configuration)?.install(now: clock.date) {
            logger.warning("\(warning)")
        }
        if case .join(let address, .some(let token)) = mode {
            try await CertificateEnrolmentClient(configuration: configuration, clock: clock, logger: logger).run(
                through: address, token: token)
        }
        for warning in configuration.warnings + configuration.notices + configuration.mistakes {
            logger.warning("\(warning)")
        }
        await MariaDBProcess.waitIfExiting(
            pidFile: MariaDBPaths(dataDirectory: configuration.node.dataDirectory).pidFile, clock: clock, logger: logger
        )
        try AgentStartupChecks(configuration: configuration).run()
        let rejoin: RejoinRequest? = try RejoinRequest.begin(in: directory)
        let store = try NodeStateStore.openOrReplace(in: directory, logger: logger)
        let network = try await startNetwork()
        let tls = try ListenerCertificates(configuration)
        let start = try await RaftLogInitializer(
            configuration: configuration, directory: directory, store: store, network: network,
            attached: try UnmanagedMariaDB(
                configuration, number: NodeNumber(1), clock: clock, threads: threads, logger: logger), clock: clock,
            logger: logger
        ).run(rejoin.map { .rejoin($0.addresses) } ?? mode)
        try rejoin?.finish(in: directory)
        let log = try OpenedRaftLog.open(directory.wal, options: try configuration.logOptions(), logger: logger)
        try KeyRing(configuration).saveLegacyKey()

        let (failures, failureSink) = AsyncStream.makeStream(of: NodeFailure.self, bufferingPolicy: .bufferingOldest(1))
        let node = try await makeNode(start.identity, log, store, network, tls) { failureSink.yield($0) }
        await node.start()
        if start.isCopyQuicker { await node.backend.serverRepair?.beginWithCopy() }

        let readiness = ServiceReadiness(awaiting: services) { SystemdNotifier.send("READY=1\nSTATUS=running") }
        let proxy = configuration.proxy.enabled ? try await makeProxy(node, readiness) : nil
        let api = configuration.api.enabled ? try await makeAPI(node, readiness, proxy) : nil
        let service = NodeLifecycleService(node: node, directory: directory, failures: failures, readiness: readiness)
        return (service, ([api, proxy] as [(any Service)?]).compactMap(\.self))
    }

    private var services: Set<ServiceReadiness.Service> {
        var services: Set<ServiceReadiness.Service> = [.node]
        if configuration.api.enabled { services.insert(.api) }
        if configuration.proxy.enabled { services.insert(.proxy) }
        return services
    }

    /// Creates the node. This reads a few small files on the node's loop, which is still idle.
    ///
    /// - Parameter failed: Called when the node must end.
    @NodeLoop
    private func makeNode(
        _ identity: MemberIdentity, _ log: OpenedRaftLog, _ store: NodeStateStore, _ network: PeerNetwork,
        _ tls: ListenerCertificates,
        failed: @escaping @Sendable (NodeFailure) -> Void
    ) async throws -> Node {
        network.setIdentity(
            LocalHandshakeIdentity(clusterID: identity.clusterID, number: identity.number, id: identity.nodeID))
        let replica = try ReplicatedLog(
            log, timing: configuration.raftConfiguration(identity.number), codec: configuration.logCodec,
            now: clock.now)
        let environment = NodeEnvironment(
            configuration: configuration, identity: identity, replica: replica, store: store, transport: network,
            clock: clock, threads: threads, logger: logger)
        let consensus = Consensus(environment) { failed(.logFailed($0)) }
        let relayServer = try await startServer(of: consensus.relay, identity, tls)
        consensus.relay.server = relayServer
        return try Node(consensus, network: network, relayServer: relayServer, tls: tls) { failed(.outdated($0)) }
    }

    /// Listens for other members. Until the node starts, requests can be sent, but incoming ones are refused.
    private func startNetwork() async throws -> PeerNetwork {
        if let problem = configuration.bindingProblem { throw AgentError("node.bind_address: \(problem)") }
        var network = configuration.peerNetwork(logger: logger)
        network.payloads = AppendEntriesTranscoder(codec: configuration.logCodec)
        if configuration.usesTLS {
            let material = try TLSLoader.load(configuration.tlsFiles, node: configuration.node.id)
            network.security = try PeerTLSContexts(material)
        }
        return try await PeerNetwork.start(network, identity: nil, on: NodeLoop.eventLoop).map {
            [configuration] started in
            started.invite(
                configuration.link.invite.compactMap { PeerAddress($0) }, as: configuration.node.id,
                at: configuration.advertisedAddress(port: started.localPort))
            return started
        }.get()
    }

    /// Lets databases connect to the relay.
    @NodeLoop
    private func startServer(of relay: BinlogRelay, _ identity: MemberIdentity, _ tls: ListenerCertificates)
        async throws
        -> BinlogServer
    {
        let bind = try PeerAddress(configuration.relay.bindAddress, setting: "relay.bind_address")
        let credentials = MariaDBCredentials(user: "wolfscale_relay", password: identity.clusterSecret.prefix(16).hex)
        var settings = BinlogServer.Configuration(
            host: bind.host, port: bind.port, credentials: credentials,
            serverID: 1024 + UInt32(identity.number.rawValue), logger: logger)
        settings.tls = tls.certificates[.relay]
        do {
            return try await BinlogServer.start(settings, on: NodeLoop.eventLoop, delegate: relay).get()
        } catch {
            throw AgentError("the relay can't listen on \(bind): \(error); change relay.bind_address")
        }
    }
}

/// Creates the listeners for a node's clients: the HTTP API and the MySQL proxy.
extension AgentBuilder {
    func makeAPI(_ node: Node, _ readiness: ServiceReadiness, _ proxy: MySQLProxy?) async throws -> HTTPAPI {
        let secret = node.environment.identity.clusterSecret.hex
        var settings = try configuration.apiListener()
        (settings.clusterSecret, settings.nodeID) = (StaticAPIToken(secret), node.environment.identity.nodeID)
        settings.writeTimeout = .milliseconds(configuration.api.writeTimeoutMs)
        settings.tokens = node.credentials.apiTokens.directory
        settings.socket = configuration.apiSocket
        settings.members = { [network = node.network] member, loop, setup in
            network.openTunnel(to: NodeNumber(member), on: loop, for: .api, initializer: setup) { _, _ in }
        }
        settings.passes = node.credentials.passes
        settings.requestsPerSecond = configuration.api.rateLimitPerSecond
        (settings.security, settings.trust) = (node.credentials.tls.certificates[.api], node.credentials.tls.apiTrust)
        settings.data.readConsistency = configuration.proxy.readConsistency
        settings.data.allowsStaleReads = configuration.proxy.staleReads == .allow
        settings.data.causalTimeout = .milliseconds(configuration.proxy.causalTimeoutMs)
        settings.data.queryTimeout = .milliseconds(configuration.api.queryTimeoutMs)
        settings.data.idempotencyHours = configuration.api.idempotencyHours
        settings.journal = await node.history.accessLog
        settings.charts = await chartStore(node.history)
        let adapter = try await NodeAPIAdapter(
            node: node, pools: APISessionPools(node.backend), durability: RemoteDurabilityTracker(node.backend),
            secret: secret, proxy: proxy)
        return HTTPAPI(
            settings, cluster: adapter, administration: await AdminAPIHandler(node: node, secret: secret),
            group: MultiThreadedEventLoopGroup.singleton, logger: logger
        ) { _ in readiness.reached(.api) }
    }

    @NodeLoop private func chartStore(_ history: NodeEventAndStateWriter) -> WebConsoleChartStore {
        let key: String = "console_charts"
        // Charts that cannot be read start empty.
        return WebConsoleChartStore(saved: try? history.store.value(key)) { bytes in
            await history.later { try $0.set(key, to: bytes, durably: false) }
        }
    }

    /// Creates the node's MySQL proxy, and subscribes it to changes in the cluster.
    func makeProxy(_ node: Node, _ readiness: ServiceReadiness) async throws -> MySQLProxy {
        let ownDatabase = configuration.hasDatabase(that: \.controlsServer) ? try administration() : nil
        let accounts = ProxyAccountLoader(
            database: { [weak node] in if let ownDatabase { ownDatabase } else { await node?.backend.administration } },
            isOutdated: { [weak node] user in await node?.lacksCurrentAccount(of: user) == true },
            waitUntilApplied: { [weak node] in await node?.backend.learnAccounts() },
            elsewhere: { [weak node] user in try await node?.backend.leadersAccounts(named: user) ?? [] })
        var settings = try ProxyConfigurationFactory.make(
            configuration, tls: node.credentials.tls, number: node.environment.identity.number.rawValue)
        settings.journal = await node.history.accessLog
        let durability = await RemoteDurabilityPolicy(
            RemoteDurabilityTracker(node.backend), timeoutMs: configuration.proxy.durabilityTimeoutMs)
        let proxy = MySQLProxy(
            settings, accounts: accounts,
            dialler: configuration.proxy.tunnel ? DatabaseTunnelDialler(network: node.network) : DirectBackendDialler(),
            finder: RemoteKillTargetFinder(environment: node.environment), durability: durability,
            group: MultiThreadedEventLoopGroup.singleton, logger: logger
        ) { _ in readiness.reached(.proxy) }
        await NodeLoop.run {
            node.dispatcher.proxy = proxy
            let topology = ProxyTopologyUpdater(
                node.backend, router: node.router, drain: node.leadership.drain, proxy: proxy)
            node.cluster.subscribe { event in
                if case .routingChanged = event {
                    topology.renewLease()
                    topology.refresh()
                }
                if case .tick = event { topology.renewLease() }
            }
            topology.refresh()
        }
        return proxy
    }

    /// The login with which the proxy reads accounts from the local server.
    private func administration() throws -> SQLConfiguration {
        let paths = MariaDBPaths(dataDirectory: configuration.node.dataDirectory)
        let isManaged = configuration.database.managed
        var login = try isManaged ? AgentAccount.load(paths).login(paths) : configuration.attachedAdministration()
        (login.connectTimeout, login.readTimeout) = (.seconds(2), .seconds(5))
        return login
    }
}

extension Node {
    /// A restore's account is only seconds old, so it does not reach a site that applies nothing, as in a drill.
    fileprivate func lacksCurrentAccount(of user: String) -> Bool {
        applyDelay.isInForce
            || !cluster.isLeader && backend.readableAddress == nil && RestoreAccount(user: user) != nil
    }
}

/// How the proxy finds an account that the local database does not have yet.
extension AppliedLSNProvider {
    fileprivate func leadersAccounts(named user: String) async throws -> [GlobalPrivRow] {
        switch try await peers.askLeader(.accounts(id: identity.nodeID, user: user)).get() {
        case .accounts(let rows): return rows
        case .refused(let reason), .tryLater(let reason): throw AgentError(reason)
        case .welcome, .done, .askLeader, .certificate, .baseline, .checks, .session, .recovery, .orphans, .formation,
            .addresses, .summary, .invitation:
            throw AgentError("the leader has changed while this node asked it for an account; log in again")
        }
    }

    /// Waits briefly for replication, because an unknown account may just have been created on the leader.
    fileprivate func learnAccounts() async {
        if applyDelay.isInForce { return }
        do { _ = try await waitUntilApplied(cluster.last, within: .seconds(1)) } catch {
            logger.debug("stopping while a login waits for the database")
        }
    }
}
