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
    /// Sessions of the application's account at the local database.
    private let pool: SQLPool
    /// A separate pool for reads, so that slow queries do not delay writes.
    private let queries: SQLPool
    private let secret: String
    /// Nil when `proxy.enabled` is false.
    private let proxy: MySQLProxy?
    private let snowflake: Mutex<SnowflakeIDGenerator>

    init(node: Node, pool: SQLPool, queries: SQLPool, secret: String, proxy: MySQLProxy?) {
        self.node = node
        self.proxy = proxy
        self.pool = pool
        self.queries = queries
        self.secret = secret
        snowflake = Mutex(SnowflakeIDGenerator(node: node.environment.identity.number))
    }

    func status() async -> NodeStatus { await node.status }
    func cluster() async -> ClusterStatus { await node.clusterStatus }
    func health() async -> NodeRoleHealth { await node.health }
    func events(limit: Int) async -> [ClusterEventRecord] {
        // The stored history cannot be read while its disk hangs.
        guard await !node.environment.logDisk.isSuspect else {
            return await Array(node.history.recent.suffix(limit)).records
        }
        return await node.history.events(last: limit).records
    }

    func galeraEndpoints() async -> [GaleraNodeHealthSummary] { await node.backend.details.endpoints }

    func route() async -> NodeRoutingInfo? { await node.route }

    func proxyPolled(_ proxy: UInt32, drained: UInt32) async {
        await NodeLoop.run { [node] in node.leadership.drain.standaloneProxyPolled(proxy, completed: drained) }
    }

    func metrics() async -> [MetricFamily] {
        await node.metrics + (proxy?.metrics ?? []) + ProcessMetrics.families()
    }

    func traffic() async -> [String: MemberTrafficCounters] { await node.traffic }

    func writeRoute() async -> APIWriteDestination {
        switch await node.writeTarget {
        case .here: .local(pool)
        case .leader(let leader): .forward(LeaderAPITarget(leader, secret: secret))
        case .unavailable(let reason): .unavailable(reason: reason, retryAfterSeconds: 1)
        }
    }

    @NodeLoop func readTargets() async -> APIReadTargets {
        if let refusal = node.backend.traits.gatewayRefusal { return APIReadTargets(reason: refusal.read) }
        let replica = !node.cluster.isLeader && node.isReadableReplica ? queries : nil
        switch node.writeTarget {
        case .here: return APIReadTargets(here: queries, leads: true)
        case .unavailable(let reason): return APIReadTargets(here: replica, reason: reason)
        case .leader(let leader):
            return APIReadTargets(here: replica, leader: LeaderAPITarget(leader, secret: secret))
        }
    }

    func holdsLease() async -> Bool { await node.cluster.holdsLease }

    func waitForWrite(gtid: GTID?) async -> LSN? {
        guard let gtid else { return nil }
        return await NodeLoop.run { [node] in node.consensus.source?.intake.recent.lsn(of: gtid) }
    }

    func prepareIdempotency(account: String) async throws { try await node.prepareIdempotency(account: account) }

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
