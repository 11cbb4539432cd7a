import API
import APIModel
import ClusterCore
import Config
import Foundation
import MariaDBClient
import Platform
import Probes
import Proxy
import Reconciler
import ReplicatedLog
import Replication
import Synchronization

/// Gives the HTTP API the node's status, routes and Snowflake ids.
final class NodeAPIAdapter: APIClusterStateProvider {
    let node: Node
    private let pools: APISessionPools
    private let durability: RemoteDurabilityTracker
    private let secret: String
    /// Nil when `proxy.enabled` is false.
    private let proxy: MySQLProxy?
    private let snowflake: Mutex<SnowflakeIDGenerator>

    init(node: Node, pools: APISessionPools, durability: RemoteDurabilityTracker, secret: String, proxy: MySQLProxy?) {
        self.node = node
        self.proxy = proxy
        self.pools = pools
        self.durability = durability
        self.secret = secret
        snowflake = Mutex(SnowflakeIDGenerator(node: node.environment.identity.number))
    }

    func status() async -> NodeStatus { await node.ownStatus.status }
    func cluster() async -> ClusterStatus { await node.clusterStatus.status }
    func health() async -> NodeRoleHealth { await node.health.verdict }
    func readiness() async -> NodeRoleHealth { await node.health.readiness }
    @NodeLoop func health(for query: RoleHealthQuery) async -> NodeRoleHealth? {
        node.router.health(for: query, lagSeconds: node.health.lagSeconds)
    }

    func events(limit: Int, excluding kind: String?) async -> [ClusterEventRecord] {
        // The stored history cannot be read while its disk hangs.
        guard await !node.environment.logDisk.isSuspect else {
            return await Array(node.history.recent.filter { $0.kind != kind }.suffix(limit)).records
        }
        return await node.history.events(last: limit, excluding: kind).records
    }

    func galeraEndpoints() async -> [GaleraNodeHealthSummary] { await node.ownStatus.galeraEndpoints }
    func route() async -> NodeRoutingInfo? { await node.router.route }

    func proxyPolled(_ proxy: UInt32, drained: UInt32) async {
        await NodeLoop.run { [node] in node.leadership.drain.standaloneProxyPolled(proxy, completed: drained) }
    }

    func metrics() async -> [MetricFamily] {
        await node.metrics.all + (proxy?.metrics ?? []) + ProcessMetrics.families()
    }

    func traffic() async -> [String: MemberTrafficCounters] { await node.links.traffic }
    func jobs() async -> [JobStatus] { await node.jobReporter.all }

    @NodeLoop func atRiskSeconds() async -> Double? {
        node.cluster.leader.flatMap { node.cluster.report(of: $0) }?.atRiskSeconds
    }

    @NodeLoop func beginWrite(isHousekeeping: Bool) async -> APIWriteDestination {
        switch node.router.writeTarget {
        case .leader(let leader): return .forward(LeaderAPITarget(leader, secret: secret))
        case .unavailable(let reason): return .unavailable(reason: reason, retryAfterSeconds: 1)
        case .here:
            guard node.leadership.drain.beginAPIWrite() else {
                return .unavailable(reason: "A switchover is in progress.", retryAfterSeconds: 1)
            }
            do { return .local(try await pools.current(mayCreateAccount: !isHousekeeping).writes) } catch {
                await endWrite()
                return .unavailable(reason: "\(error).", retryAfterSeconds: 1)
            }
        }
    }

    @NodeLoop func endWrite() async { node.leadership.drain.endAPIWrite() }

    @NodeLoop func readTargets() async -> APIReadTargets {
        var targets = APIReadTargets()
        switch node.router.writeTarget {
        case .here: targets.leads = true
        case .unavailable(let reason): targets.reason = reason
        case .leader(let leader): targets.leader = LeaderAPITarget(leader, secret: secret)
        }
        guard targets.leads || !node.cluster.isLeader && node.router.isReadableReplica else { return targets }
        if let filter = ShippedGTIDFilter(node.cluster.membership) {
            targets.galera = GaleraReadScope(filter, receivedDomains: targets.leads ? nil : node.router.remoteDomains)
        }
        // The first query may have to create the API's account, which is a write.
        let mayWrite = targets.leads && node.leadership.drain.beginAPIWrite()
        defer { if mayWrite { node.leadership.drain.endAPIWrite() } }
        do { targets.here = try await pools.current(mayCreateAccount: mayWrite).queries } catch {
            targets.reason = "\(error)."
        }
        return targets
    }

    @NodeLoop func durabilityOptions() async -> APIDurabilityOptions {
        APIDurabilityOptions(
            standard: node.cluster.capabilities.holdsCommits ? .quorum : .local,
            offersRemote: node.cluster.hasStandbyGaleraSite)
    }

    func waitForRemoteSite(toStore position: GTIDPosition, timeout: Duration) async -> RemoteConfirmation {
        await durability.waitForRemoteSite(toStore: position, timeout: timeout)
    }

    func holdsLease() async -> Bool { await node.cluster.holdsLease }

    func waitForWrite(gtid: GTID?) async -> LSN? {
        guard let gtid else { return nil }
        return await NodeLoop.run { [node] in node.consensus.capture?.intake.recent.lsn(of: gtid) }
    }

    /// Creates the replicated table of idempotency keys on the primary, unless it exists.
    @NodeLoop func prepareIdempotency(account: String) async throws {
        guard case .here = node.router.writeTarget, let login = pools.administration else {
            throw AgentError("this node does not lead any more")
        }
        let statements = try IdempotencyStore.creation(account: account)
        // These statements wait for their quorum, so they must not block the monitor's session.
        let runner = SQLRunner(login, deadline: .seconds(10), name: "idempotency")
        defer { runner.close(interrupting: false) }
        try await runner.run { session throws(SQLError) in
            try session.runUnlessReadOnly(statements)
        }
    }

    func nextID() async throws -> UInt64 {
        let clock = node.environment.clock
        while true {
            let now = { UInt64(max(0, clock.date.timeIntervalSince1970 * 1_000)) }
            switch snowflake.withLock({ $0.next(nowMs: now()) }) {
            case .id(let id): return id
            case .waitUntil(let ms):
                let now = now()
                try await clock.sleep(for: .milliseconds(Int64(ms > now ? min(ms - now, 1_000) : 1)))
            case .clockOutOfRange:
                throw AgentError("this machine's clock is wrong (before 2024 or after 2093); set it to make new ids")
            }
        }
    }
}
