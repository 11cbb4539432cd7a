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

/// What the HTTP API asks of the node.
final class NodeInformation: ClusterInformation {
    let node: Node
    /// Sessions of the application's account at the local database.
    private let pool: SQLPool
    /// The same account's, for reading: queries that take long hold up no write.
    private let queries: SQLPool
    private let secret: String
    /// Nil when `proxy.enabled` is false.
    private let proxy: MySQLProxy?
    private let snowflake: Mutex<Snowflake>

    init(node: Node, pool: SQLPool, queries: SQLPool, secret: String, proxy: MySQLProxy?) {
        self.node = node
        self.proxy = proxy
        self.pool = pool
        self.queries = queries
        self.secret = secret
        snowflake = Mutex(Snowflake(node: node.environment.identity.number))
    }

    func status() async -> NodeStatus { await node.status }
    func cluster() async -> ClusterStatus { await node.clusterStatus }
    func health() async -> Health { await node.health }
    func events(limit: Int) async -> [EventRecord] {
        // The stored history cannot be read while its disk hangs.
        guard await !node.environment.logDisk.isSuspect else {
            return await Array(node.history.recent.suffix(limit)).records
        }
        return await node.history.events(last: limit).records
    }

    func galeraEndpoints() async -> [EndpointHealth] { await node.backend.details.endpoints }

    func route() async -> NodeRoute? { await node.route }

    func proxyPolled(_ proxy: UInt32, drained: UInt32) async {
        await NodeLoop.run { [node] in node.leadership.drain.standaloneProxyPolled(proxy, completed: drained) }
    }

    func metrics() async -> [MetricFamily] {
        await node.metrics + (proxy?.metrics ?? []) + ProcessMetrics.families()
    }

    func traffic() async -> [String: MemberTraffic] { await node.traffic }

    func writeRoute() async -> WriteRoute {
        switch await node.writeTarget {
        case .here: .local(pool)
        case .leader(let leader): .forward(ForwardTarget(leader, secret: secret))
        case .nobody(let reason): .unavailable(reason: reason, retryAfterSeconds: 1)
        }
    }

    func readTargets() async -> ReadTargets {
        let state = await node.reading
        var places = ReadTargets(
            here: state.isReadable ? queries : nil, leads: state.leads, reason: state.reason)
        places.leader = state.leader.map { ForwardTarget($0, secret: secret) }
        return places
    }

    func holdsLease() async -> Bool { await node.cluster.holdsLease }

    func nextIDs(_ count: Int) async throws -> [UInt64] {
        var ids: [UInt64] = []
        ids.reserveCapacity(count)
        while ids.count < count { ids.append(try await nextID()) }
        return ids
    }

    func waitForWrite(gtid: GTID?) async -> LSN? {
        guard let gtid else { return nil }
        return await NodeLoop.run { [node] in node.consensus.source?.intake.recent.lsn(of: gtid) }
    }

    func prepareIdempotency(account: String) async throws { try await node.prepareIdempotency(account: account) }

    func nextID() async throws -> UInt64 {
        while true {
            switch snowflake.withLock({ $0.next(nowMs: UInt64(max(0, Date().timeIntervalSince1970 * 1_000))) }) {
            case .id(let id): return id
            case .waitUntil(let ms):
                let now = UInt64(Date().timeIntervalSince1970 * 1_000)
                try await Task.sleep(for: .milliseconds(Int64(ms > now ? min(ms - now, 1_000) : 1)))
            case .clockOutOfRange:
                throw AgentError("this machine's clock is wrong (before 2024 or after 2093); set it to make new ids")
            }
        }
    }
}
