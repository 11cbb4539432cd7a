import API
import APIModel
import AccessControl
import ClusterCore
import Config
import Foundation
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Routes HTTP requests and standalone proxies to this node's database, or to the leader's.
@NodeLoop
final class ClientRouter: NodeComponent {
    let environment: NodeEnvironment
    private let backend: any ClientRouteSource
    private let drain: ProxyDrain
    private let settings: SettingsDriftDetector
    private let credentials: NodeCredentials

    init(
        _ environment: NodeEnvironment, backend: any ClientRouteSource, drain: ProxyDrain,
        settings: SettingsDriftDetector, credentials: NodeCredentials
    ) {
        self.environment = environment
        self.backend = backend
        self.drain = drain
        self.settings = settings
        self.credentials = credentials
    }

    // MARK: Writes

    enum WriteTarget: Sendable {
        case here
        /// Forward the request to the leader's HTTP API.
        case leader(Member)
        case unavailable(String)
    }

    var writeTarget: WriteTarget {
        if cluster.isLeader {
            guard backend.isPrimary else {
                return .unavailable("this node leads, and its database is \(backend.state)")
            }
            if let expiry = backend.leaseExpiry, expiry <= clock.now {
                return .unavailable("The primary site's lease has expired.")
            }
            return .here
        }
        return remoteLeader {
            "the leader \($0) has no HTTP API for other hosts (see api.enabled and api.bind_address there)"
        }
    }

    /// Throws unless this node leads. The error makes the API forward the administrative request, if it can.
    func requireLeader(secret: String) throws(AdministrationError) {
        switch leaderAPI {
        case .here: return
        case .leader(let leader): throw .notLeader(LeaderAPITarget(leader, secret: secret))
        case .unavailable(let reason): throw .unavailable(reason: reason, retryAfterSeconds: 2)
        }
    }

    /// The API of the agent that has this site's name or `node.id`; nil if that is this agent.
    func agent(named name: String, secret: String) throws(AdministrationError) -> LeaderAPITarget? {
        if name == identity.nodeID { return nil }
        guard let member = cluster.knownMembership.agent(named: name) else {
            throw .notFound(reason: "there is no site \(name); `wolfscale status` lists the sites")
        }
        if member.number == identity.number { return nil }
        guard cluster.recentReport(of: member.number) != nil else {
            throw .unavailable(
                reason: "the agent of \(name) does not answer; start it, or restore the link", retryAfterSeconds: 2)
        }
        return LeaderAPITarget(member, secret: secret)
    }

    /// Where administrative requests go. Unlike writes, they need no writable database.
    private var leaderAPI: WriteTarget {
        if cluster.isLeader { return .here }
        return remoteLeader { "only the leader can do that, and it has no HTTP API for other hosts: run this on \($0)" }
    }

    private func remoteLeader(withoutAPI reason: (_ id: String) -> String) -> WriteTarget {
        guard let leader = cluster.leader.flatMap({ cluster.membership[$0] }) else {
            return .unavailable("the cluster has no leader at the moment")
        }
        let hasAPI = !leader.api.isEmpty || credentials.passes.isLinked(leader.number.rawValue)
        return hasAPI ? .leader(leader) : .unavailable(reason(leader.id))
    }

    // MARK: Reads

    var remoteDomains: Set<UInt32>? { backend.remoteDomains }

    /// The local replica's address, while its settings give the same query results as the leader's.
    var readableAddress: (address: BackendAddress, secondsBehind: Int)? {
        settings.matchesLeader ? backend.readableAddress : nil
    }

    /// Whether the local replica is running and within `proxy.max_staleness_seconds`. Without a leader its lag is
    /// unknown, so it fails any limit.
    var isReadableReplica: Bool {
        guard let replica = readableAddress else { return false }
        let bound = configuration.proxy.maxStalenessSeconds
        guard bound > 0 else { return true }
        guard cluster.leader != nil else { return false }
        return replica.secondsBehind <= bound
    }

    // MARK: Load balancers

    /// - Parameter lagSeconds: The age of the oldest transaction in this node's log that its database lacks.
    func health(for query: RoleHealthQuery, lagSeconds: Double?) -> NodeRoleHealth? {
        guard var database = backend.availability(of: query.endpoint) else { return nil }
        if !settings.matchesLeader { database.isReplica = false }
        // A bridge's lag includes an outage of the link. Elsewhere, the log itself may be behind by an unknown time.
        var lag: Double? = lagSeconds
        if cluster.capabilities.holdsCommits {
            let logAge: Double? = cluster.completeAsOf.map { (clock.now - $0) / .seconds(1) }
            lag = cluster.leader == nil && logAge == nil ? nil : lagSeconds.map { max($0, logAge ?? 0) }
        } else if let unshipped = cluster.leader.flatMap(cluster.recentReport(of:))?.atRiskSeconds {
            lag = lagSeconds.map { max($0, unshipped) }
        }
        return query.health(of: database, lagSeconds: lag)
    }

    // MARK: Standalone proxies

    /// The routing state that standalone proxies poll.
    var route: NodeRoutingInfo {
        let state = backend.routingState
        let isPrimary = state == .primary && cluster.isLeader
        let lease = isPrimary ? cluster.leaderKnownUntil.map { $0.duration(since: clock.now) } ?? .zero : .zero
        let leader = cluster.leader.flatMap { cluster.membership[$0]?.id }
        var route = NodeRoutingInfo(
            clusterID: identity.clusterID, number: identity.number, node: cluster.membership[identity.number]?.id,
            term: cluster.term,
            // A node that has lost leadership is not reported as the primary, even before its database is fenced.
            database: (state == .primary && !isPrimary ? .fencing : state).rawValue,
            address: state == .absent ? nil : configuration.advertisedSQL, lagSeconds: backend.lagSeconds,
            leaseMS: UInt64(min(max(lease, .zero), Raft.leaseMax) / .milliseconds(1)),
            reason: isPrimary
                ? "" : leader.map { "\($0) leads, and its database is not writable yet" } ?? "no member is leader",
            members: cluster.membership.members.map(\.api).filter { !$0.isEmpty }, takesReads: readableAddress != nil,
            drain: drain.announced)
        backend.fill(&route)
        return route
    }
}
