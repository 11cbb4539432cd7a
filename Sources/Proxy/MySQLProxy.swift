import Channels
import ClusterCore
import Logging
import MariaDBWire
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import Probes
import ServiceLifecycle

/// The MySQL endpoint as a service: reads go to a replica, everything else to the current leader.
///
/// It runs on its own event loops, and learns the cluster's state only through ``update(_:)``.
public final class MySQLProxy: Service {
    private let configuration: ProxyConfiguration
    private let workers: [ProxyEventLoopState]
    private let group: any EventLoopGroup
    private let accounts: ProxyAccountCache
    let shared: ProxySharedState
    private let latestView = NIOLockedValueBox(ProxyClusterView())
    private let logger: Logger
    private let onListening: @Sendable (_ port: Int) async -> Void

    /// - Parameters:
    ///   - finder: asks the other members' proxies for a session that is to be killed.
    ///   - onListening: called once, with the port that was bound.
    public init(
        _ configuration: ProxyConfiguration, accounts: any ProxyAccountSource,
        dialler: any BackendDialler = DirectBackendDialler(), finder: (any KillTargetFinder)? = nil,
        durability: RemoteDurabilityPolicy? = nil, group: any EventLoopGroup, logger: Logger,
        onListening: @escaping @Sendable (_ port: Int) async -> Void = { _ in }
    ) {
        let cache = ProxyAccountCache(accounts)
        let shared = ProxySharedState(
            number: configuration.number, connectionsMax: configuration.connectionsMax, journal: configuration.journal,
            finder: finder, durability: durability)
        self.configuration = configuration
        self.accounts = cache
        self.shared = shared
        self.group = group
        self.logger = logger
        self.onListening = onListening
        workers = group.makeIterator().map { loop in
            ProxyEventLoopState(
                eventLoop: loop, configuration: configuration, accounts: cache, dialler: dialler, shared: shared,
                logger: logger)
        }
    }

    /// Publishes a new cluster view to all sessions.
    public func update(_ view: ProxyClusterView) {
        latestView.withLockedValue { $0 = view }
        for worker in workers { worker.eventLoop.execute { worker.update(view) } }
    }

    /// Looks up a local session for a KILL that another member's proxy received.
    public func find(_ question: KillTargetLookup) async -> SessionBackendThread? {
        do {
            guard let found = try await shared.find(question.connection, on: group.next()).get() else { return nil }
            if question.endsClient { found.session.eventLoop.execute { found.session.expectKill() } }
            return SessionBackendThread(thread: found.target.threadID, isAtLeader: !found.target.isReplica)
        } catch { return nil }
    }

    public var view: ProxyClusterView { latestView.withLockedValue { $0 } }

    /// Extends the leader lease: for this long, no other leader can have been elected. Reads that must be up to date
    /// wait once it expires. Until the first call they never wait.
    public func trustLeader(for time: TimeAmount) { shared.trustLeader(until: .now() + time) }

    /// On a bridge with automatic failover, no command goes to the primary site after `deadline`. Nil sets no limit.
    public func setSiteLease(until deadline: NIODeadline?) { shared.setSiteLease(until: deadline) }

    /// The id of the current switchover drain once no session is busy on the leader; nil until then.
    public func completedDrain() async -> UInt32? {
        guard let id = view.drain else { return nil }
        for worker in workers {
            guard (try? await worker.eventLoop.submit { worker.drain(id) }.get()) == true else { return nil }
        }
        return id
    }

    public var connectionsMax: Int { configuration.connectionsMax }

    public var connectionCount: Int { shared.count }

    /// The proxy's counters since startup, summed over all event loops.
    public func counters() async -> ProxyCounters {
        var sum = ProxyCounters()
        for worker in workers {
            // Skip event loops that have shut down.
            do { sum.add(try await worker.eventLoop.submit { worker.snapshot }.get()) } catch { continue }
        }
        return sum
    }

    public var metrics: [MetricFamily] {
        get async {
            let (counters, view) = (await counters(), view)
            return counters.families(connected: connectionCount, connectionsMax: configuration.connectionsMax) + [
                .gauge(
                    "wolfscale_proxy_has_leader", "1 while the proxy knows a writable database.", view.leader != nil),
                .gauge(
                    "wolfscale_proxy_replicas", "Replicas that the proxy can read from.", UInt64(view.replicas.count)),
            ]
        }
    }

    /// Accepts clients until graceful shutdown, then closes all sessions.
    public func run() async throws {
        let listener: any Channel
        do { listener = try await bind() } catch {
            throw ProxySetupError.bind(
                "the proxy can't listen on \(configuration.host):\(configuration.port): \(error); stop what uses it, or set "
                    + "proxy.bind_address")
        }
        if let version = await accounts.serverVersion() {
            shared.setServerVersion(version.hasPrefix("10.") ? "5.5.5-" + version : version)
        }
        await onListening(listener.localAddress?.port ?? configuration.port)
        logger.notice("the proxy listens", metadata: ["address": "\(configuration.host):\(configuration.port)"])
        do { try await gracefulShutdown() } catch is CancellationError {}
        try await listener.close()
        for worker in workers { try await worker.eventLoop.submit { worker.closeAll() }.get() }
    }

    private func bind() async throws -> any Channel {
        let workers = Dictionary(uniqueKeysWithValues: workers.map { (ObjectIdentifier($0.eventLoop), $0) })
        return try await TCPKeepalive.fromClients(ServerBootstrap(group: group))
            .serverChannelOption(.backlog, value: 1_024)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.writeBufferWaterMark, value: ProxyBufferLimits.waterMark)
            .childChannelOption(.recvAllocator, value: ProxyBufferLimits.reads)
            .childChannelOption(.maxMessagesPerRead, value: ProxyBufferLimits.messagesPerRead)
            .childChannelInitializer { [logger] channel in
                guard let worker = workers[ObjectIdentifier(channel.eventLoop)] else {
                    preconditionFailure("a connection on a loop without a worker")
                }
                return channel.eventLoop.makeCompletedFuture {
                    if let session = worker.admit() {
                        try channel.pipeline.syncOperations.addHandlers(
                            DirectSocketWriter(), FlushReentrancyGuard(), session)
                    } else {
                        logger.warning(
                            """
                            the proxy is full: proxy.max_connections is reached, so new clients get error 1040. Make \
                            the applications' pools smaller, or raise that setting and restart the agent
                            """)
                        try channel.pipeline.syncOperations.addHandler(ConnectionLimitHandler())
                    }
                }
            }
            .bind(host: configuration.host, port: configuration.port).get()
    }
}

/// Rejects a client with MariaDB's "Too many connections" error.
private final class ConnectionLimitHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    func channelActive(context: ChannelHandlerContext) {
        var payload = ByteBuffer()
        // An ERR packet has no SQLSTATE before capabilities are negotiated.
        payload.writeInteger(UInt8(0xFF))
        payload.writeInteger(UInt16(1040), endianness: .little)
        payload.writeString("Too many connections")
        context.writeAndFlush(wrapOutboundOut(payload.framed()), promise: nil)
        context.close(promise: nil)
    }
}
