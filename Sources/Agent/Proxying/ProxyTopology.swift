import ClusterCore
import Config
import Galera
import NIOCore
import Platform
import Probes
import Proxy
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Makes what the proxy knows of the cluster out of what the node knows, and tells it when that changes.
@NodeLoop
final class ProxyTopology: NodeComponent {
    /// Whose database takes writes: a new key is a new epoch, and sessions move.
    private struct Key: Equatable {
        var leader: NodeNumber
        var term: Term
        var address: BackendAddress
    }

    private let node: Node
    var environment: NodeEnvironment { node.environment }
    private var backend: any DatabaseBackend { node.backend }
    private let proxy: MySQLProxy
    private var key: Key?
    private var epoch: UInt64 = 0
    private var predecessorIsUnresponsive = false
    private var told: ProxyView?
    /// Since when no leader is known.
    private var leaderlessSince: ClusterCore.Instant?

    init(_ node: Node, proxy: MySQLProxy) {
        self.node = node
        self.proxy = proxy
    }

    func refresh() {
        let view = view
        guard view != told else { return }
        told = view
        proxy.update(view)
        node.leadership.drain.watch(proxy.view.drain) { [proxy] in await proxy.completedDrain() }
    }

    /// Tells the proxy until when reads at the leader may count on its being the leader.
    func renewLease() {
        let now = clock.now
        let left = cluster.leaderKnownUntil.map { $0.duration(since: now) } ?? .zero
        proxy.trustLeader(for: .nanoseconds(Int64(min(left, Raft.leaseMax) / .nanoseconds(1))))
        proxy.setSiteLease(until: backend.leaseExpiry.map { .uptimeNanoseconds($0.nanoseconds) })
    }

    private var view: ProxyView {
        var view = ProxyView(reason: reason)
        if let now = leader {
            if now != key {
                predecessorIsUnresponsive =
                    key.flatMap { cluster.lastHeard[$0.leader] }
                    .map { clock.now.duration(since: $0) > ProxyView.Leader.silence } ?? false
                key = now
                epoch += 1
            }
            view.leader = ProxyView.Leader(
                address: now.address, epoch: epoch, predecessorIsUnresponsive: predecessorIsUnresponsive)
            view.reason = ""
            view.encryptsTunnels = cluster.reports[now.leader]?.content.nodeTLS == true
            if let id = node.leadership.drain.current { view.beginDrain(id) }
            leaderlessSince = nil
        } else {
            leaderlessSince = leaderlessSince ?? clock.now
        }
        view.bridgedDomains = backend.remoteDomains
        view.replicas = replica.map { [ProxyView.Replica(address: $0)] } ?? []
        return view
    }

    private var leader: Key? {
        if cluster.isLeader {
            return backend.writableAddress.map {
                Key(leader: environment.identity.number, term: cluster.term, address: $0)
            }
        }
        guard let number = cluster.leader, let report = cluster.reports[number]?.content, report.database == .primary,
            report.term == cluster.term, let member = cluster.membership[number]
        else { return nil }
        // A bridge's site may have lost all nodes that take writes.
        if report.site != nil, report.sql == nil { return nil }
        return Key(leader: number, term: cluster.term, address: environment.address(of: member, report))
    }

    private var replica: BackendAddress? {
        guard !cluster.isLeader, let own = node.readableAddress else { return nil }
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
    /// Another machine's database is reached through that machine's agent if so configured; then it may listen on loopback only.
    fileprivate func address(of member: Member, _ report: PeerReport) -> BackendAddress {
        if configuration.proxy.tunnel { return .member(member.number.rawValue) }
        guard let sql = report.sql.flatMap({ PeerAddress($0) }) else { return .member(member.number.rawValue) }
        let isElsewhere = PeerAddress(member.address).map { !$0.isLoopback } ?? true
        return sql.isLoopback && isElsewhere
            ? .member(member.number.rawValue) : .tcp(host: sql.host, port: sql.port)
    }

    func databaseAddress(of number: NodeNumber) -> BackendAddress? {
        guard let member = cluster.membership[number], let report = cluster.reports[number]?.content else { return nil }
        return address(of: member, report)
    }
}
