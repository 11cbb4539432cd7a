import AccessControl
import Channels
import ClusterCore
import Config
import Foundation
import NIOCore
import Platform
import Proxy
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Derives the proxy's view of the cluster from the node's state, and updates the proxy when it changes.
@NodeLoop
final class ProxyTopologyUpdater: NodeComponent {
    /// Identifies the primary. When it changes, the proxy starts a new epoch and moves its sessions.
    private struct PrimaryIdentity: Equatable {
        var leader: NodeNumber
        var term: Term
        var address: BackendAddress
    }

    let environment: NodeEnvironment
    private let backend: any ClientRouteSource
    private let router: ClientRouter
    private let drain: ProxyDrain
    private let proxy: MySQLProxy
    private var key: PrimaryIdentity?
    private var epoch: UInt64 = 0
    private var predecessorIsUnresponsive = false
    private var published: ProxyClusterView?
    private var leaderlessSince: ClusterCore.Instant?

    init(_ backend: any ClientRouteSource, router: ClientRouter, drain: ProxyDrain, proxy: MySQLProxy) {
        environment = backend.environment
        self.backend = backend
        self.router = router
        self.drain = drain
        self.proxy = proxy
    }

    func refresh() {
        let view = view
        guard view != published else { return }
        published = view
        proxy.update(view)
        drain.watch(proxy.view.drain) { [proxy] in await proxy.completedDrain() }
    }

    /// Passes the expiry of the leader's lease and of the site's lease to the proxy.
    func renewLease() {
        let now = clock.now
        let left = cluster.leaderKnownUntil.map { $0.duration(since: now) } ?? .zero
        proxy.trustLeader(for: .nanoseconds(Int64(min(left, Raft.leaseMax) / .nanoseconds(1))))
        proxy.setSiteLease(until: backend.leaseExpiry.map { .uptimeNanoseconds($0.nanoseconds) })
    }

    private var view: ProxyClusterView {
        var view = ProxyClusterView(reason: reason)
        if let now = leader {
            if now != key {
                predecessorIsUnresponsive =
                    key.flatMap { cluster.lastHeard[$0.leader] }
                    .map { clock.now.duration(since: $0) > ProxyClusterView.Leader.silence } ?? false
                key = now
                epoch += 1
            }
            view.leader = ProxyClusterView.Leader(
                address: now.address, epoch: epoch, predecessorIsUnresponsive: predecessorIsUnresponsive)
            view.reason = ""
            view.encryptsTunnels = cluster.reports[now.leader]?.content.nodeTLS == true
            if let id = drain.current { view.beginDrain(id) }
            leaderlessSince = nil
        } else {
            leaderlessSince = leaderlessSince ?? clock.now
        }
        view.bridgedDomains = backend.remoteDomains
        view.offersRemoteDurability = cluster.hasStandbyGaleraSite
        view.replicas = replica.map { [ProxyClusterView.Replica(address: $0)] } ?? []
        return view
    }

    private var leader: PrimaryIdentity? {
        if cluster.isLeader {
            return backend.writableAddress.map {
                PrimaryIdentity(leader: environment.identity.number, term: cluster.term, address: $0)
            }
        }
        guard let number = cluster.leader, let report = cluster.reports[number]?.content, report.database == .primary,
            report.term == cluster.term, let member = cluster.membership[number]
        else { return nil }
        // A bridge's site may have lost all nodes that take writes.
        if report.site != nil, report.sql == nil { return nil }
        return PrimaryIdentity(leader: number, term: cluster.term, address: environment.address(of: member, report))
    }

    private var replica: BackendAddress? {
        guard !cluster.isLeader || cluster.capabilities.outlivesAgent, let own = router.readableAddress else {
            return nil
        }
        let bound = environment.configuration.proxy.maxStalenessSeconds
        guard bound > 0 else { return own.address }
        var behind = Duration.seconds(own.secondsBehind)
        if let leaderlessSince { behind += clock.now.duration(since: leaderlessSince) }
        return behind <= .seconds(bound) ? own.address : nil
    }

    private var reason: String {
        guard let number = cluster.leader else { return "no member is leader" }
        let id = cluster.membership[number]?.id ?? "\(number)"
        return "\(id) leads, and its database is not writable yet"
    }
}

extension NodeEnvironment {
    /// A member's database address: via its agent if tunnels are on or it is loopback-only, otherwise direct.
    fileprivate func address(of member: Member, _ report: PeerStatusReport) -> BackendAddress {
        if configuration.proxy.tunnel { return .member(member.number.rawValue) }
        guard let sql = report.sql.flatMap({ PeerAddress($0) }) else { return .member(member.number.rawValue) }
        let isElsewhere = PeerAddress(member.address).map { !$0.isLoopback } ?? true
        return sql.isLoopback && isElsewhere
            ? .member(member.number.rawValue) : .tcp(host: sql.host, port: sql.port)
    }
}

/// Finds the session that a KILL is for at the proxies of the other members.
struct RemoteKillTargetFinder: KillTargetFinder {
    let environment: NodeEnvironment

    func find(_ question: KillTargetLookup, at proxy: UInt16?) async -> (SessionBackendThread, BackendAddress?)? {
        let members = await environment.cluster.answeringMembers.filter {
            $0 != environment.identity.number && (proxy == nil || $0.rawValue == proxy)
        }
        return await withTaskGroup(of: (SessionBackendThread, BackendAddress?)?.self) { group in
            for member in members { group.addTask { await ask(member, question) } }
            for await case let found? in group {
                group.cancelAll()
                return found
            }
            return nil
        }
    }

    @NodeLoop
    private func ask(_ number: NodeNumber, _ question: KillTargetLookup) async -> (
        SessionBackendThread, BackendAddress?
    )? {
        let cluster = environment.cluster
        guard let address = cluster.membership[number]?.address,
            case .success(.session(let location?)) = await environment.peers.client.ask(
                .session(id: environment.identity.nodeID, question), address, within: .seconds(2))
        else { return nil }
        guard let member = cluster.membership[number] else { return (location, nil) }
        return (location, cluster.reports[number].map { environment.address(of: member, $0.content) })
    }
}

/// Reaches other members' databases through their agents, and all others directly.
struct DatabaseTunnelDialler: BackendDialler {
    let network: PeerNetwork
    let direct = DirectBackendDialler()

    func connect(
        to address: BackendAddress, on eventLoop: any EventLoop,
        initializer: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>
    ) -> EventLoopFuture<any Channel> {
        guard case .member(let number) = address, let member = NodeNumber(rawValue: number) else {
            return direct.connect(to: address, on: eventLoop, initializer: initializer)
        }
        return network.openTunnel(to: member, on: eventLoop, initializer: initializer) { channel, seen in
            channel.pipeline.fireUserInboundEventTriggered(SourceAddressSeenByBackend(address: seen))
        }
    }
}

/// Derives the proxy's settings from the configuration file.
enum ProxyConfigurationFactory {
    static func make(_ configuration: Configuration, tls: ListenerCertificates, number: UInt16) throws
        -> ProxyConfiguration
    {
        let proxy = configuration.proxy
        let bind = try PeerAddress(proxy.bindAddress, setting: "proxy.bind_address")
        var settings = ProxyConfiguration(
            host: bind.host == "*" ? "0.0.0.0" : bind.host, port: bind.port, number: number)
        settings.readConsistency = proxy.readConsistency
        settings.connectionsMax = proxy.maxConnections
        settings.failoverWait = .milliseconds(Int64(proxy.failoverWaitMs))
        settings.causalTimeout = .milliseconds(Int64(proxy.causalTimeoutMs))
        settings.resolvesLoopback = resolvesLoopback(configuration.database)
        let loops = max(1, System.coreCount)
        settings.poolMax = (proxy.pool + loops - 1) / loops
        settings.proxyProtocolNetworks = proxy.proxyProtocolNetworks.compactMap { IPNetwork($0) }
        settings.sendsProxyHeader = proxy.proxyProtocolToServer
        settings.databasesAcceptProxyHeader =
            configuration.database.managed && configuration.capabilities.controlsServer
        settings.requiresBinlog = configuration.capabilities.holdsCommits
        settings.allowsStaleReads = proxy.staleReads == .allow
        (settings.tls, settings.requiresTLS) = (tls.certificates[.proxy], proxy.tlsRequired)
        (settings.databaseTLS, settings.tunnelledDatabaseTLS) = (tls.databases, tls.tunnelledDatabases)
        return settings
    }

    /// The agent's own servers run with `skip_name_resolve`, unless the user wants it otherwise.
    private static func resolvesLoopback(_ database: Configuration.Database) -> Bool {
        let skips = MariaDBOptionFileBuilder.value(of: "skip_name_resolve", in: database.serverOptions) ?? "ON"
        return !database.managed || ["OFF", "0", "FALSE"].contains(skips.uppercased())
    }
}
