import API
import APIModel
import AccessControl
import ClusterCore
import Platform
import Probes
import Proxy

/// The health, status and metrics of a standalone proxy.
package struct ProxyStatusReporter: ProxyStatusProvider {
    let proxy: MySQLProxy
    let poller: ProxyTopologyPoller
    let tls: ListenerCertificates

    package init(proxy: MySQLProxy, poller: ProxyTopologyPoller, tls: ListenerCertificates) {
        self.proxy = proxy
        self.poller = poller
        self.tls = tls
    }

    package func health() async -> NodeRoleHealth {
        let view = proxy.view
        guard view.leader == nil, view.replicas.isEmpty else { return .ok }
        return .failing(reason: view.reason)
    }

    package func health(for query: RoleHealthQuery) async -> NodeRoleHealth? {
        let view: ProxyClusterView = proxy.view
        func matches(_ address: BackendAddress) -> Bool { query.endpoint.map { $0 == "\(address)" } ?? true }
        let hasPrimary: Bool = view.leader.map { matches($0.address) } ?? false
        let hasReplica: Bool = view.replicas.contains { matches($0.address) }
        // While the proxy has replicas, they get its reads, so their lag counts.
        let database: DatabaseAvailability = DatabaseAvailability(
            takesWrites: hasPrimary, isPrimary: hasPrimary && !hasReplica, isReplica: hasReplica)
        return query.health(of: database, lagSeconds: poller.readLagSeconds)
    }

    package func status() async -> any Encodable & Sendable {
        let view = proxy.view
        return ProxyStatus(
            version: AgentVersion.text, clients: .init(connected: proxy.connectionCount, max: proxy.connectionsMax),
            writes: view.leader.map { .init(address: "\($0.address)") },
            reason: view.leader == nil ? view.reason : nil,
            reads: view.replicas.map { .init(address: "\($0.address)", weight: $0.weight) }, members: poller.members)
    }

    package func metrics() async -> [MetricFamily] {
        [
            .each(
                .gauge, "wolfscale_build_info", "Always 1. The label is the version of the agent.", [AgentVersion.text]
            ) { (["version": $0], 1) },
            .gauge("wolfscale_healthy", "1 while GET /health answers 200.", await health() == .ok),
            .each(
                .gauge, "wolfscale_proxy_member_answers", "1 for members whose API answers.", poller.members
            ) { (["api": $0.api], $0.answers ? 1 : 0) },
        ] + (await proxy.metrics) + tls.metrics + ProcessMetrics.families()
    }
}

/// The response of `GET /status` on a standalone proxy.
struct ProxyStatus: Encodable {
    struct ClientConnections: Encodable {
        var connected: Int
        /// The client connection limit, `proxy.max_connections`.
        var max: Int
    }

    struct Backend: Sendable, Hashable, Codable {
        /// `host:port` of a database.
        var address: String
        /// The replica's relative share of reading sessions; nil for the leader's database.
        var weight: Int?
    }

    struct MemberPollResult: Encodable {
        /// The address of the member's HTTP API.
        var api: String
        /// Whether the member responded to the last poll.
        var answers: Bool
        /// Why the last poll of the member failed.
        var reason: String?
    }

    var version: String
    var clients: ClientConnections
    /// The database that receives writes; nil if none is writable.
    @ExplicitJSONNull var writes: Backend?
    /// Why no database is writable.
    var reason: String?
    /// The databases that receive reads. If empty, reads go to the database that receives writes.
    var reads: [Backend]
    var members: [MemberPollResult]
}
