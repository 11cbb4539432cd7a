import APIModel
import ClusterCore

/// Tracks the primary site of a Galera bridge for a standalone proxy. (Decision 49)
///
/// A Galera cluster keeps taking writes without its agent. So the agent's last report stays in force until the site's
/// lease expires, the agent withdraws it, or another site takes over.
struct BridgeRouteTracker {
    typealias MemberResponse = ProxyRoutingTable.MemberResponse

    /// The `node.id` of the agent at the proxy's own site; nil until it has responded.
    private(set) var localAgent: String?
    /// When the lease of the last known primary site expires; nil if that site needs none.
    private(set) var leaseExpiry: Instant?
    private var lastPrimary: MemberResponse?
    /// The highest term in which a site was seen taking over.
    private var term: Term = .zero
    /// The latest response of each site's agent, by `node.id`.
    private var sites: [String: MemberResponse] = [:]

    var isBridge: Bool { !sites.isEmpty }

    /// The GTID domains that the proxy's site receives from the others.
    var remoteDomains: Set<UInt32> {
        Set(sites.filter { $0.key != localAgent }.compactMap { $0.value.route.site?.domain })
    }

    /// - Parameter isLocal: Whether the response is from the agent at the proxy's own site.
    mutating func record(_ answer: MemberResponse, isLocal: Bool) {
        let route = answer.route
        guard let site = route.site, let agent = route.node else { return }
        if isLocal { localAgent = agent }
        // An agent that is known under two addresses is polled twice, so its responses can overtake each other.
        if let latest = sites[agent], latest.askedAt > answer.askedAt { return }
        sites[agent] = answer

        let isSuccessor = site.leads && route.term > term
        if isSuccessor { term = route.term }
        if route.database == "primary", route.address != nil, route.term >= term {
            lastPrimary = answer
            leaseExpiry = site.leaseMS.map { answer.askedAt + .milliseconds($0) }
        } else if agent == lastPrimary?.route.node {
            if !site.isResuming { lastPrimary = nil }
        } else if isSuccessor {
            lastPrimary = nil
        }
    }

    /// The report of the site that takes writes; nil if none does.
    func primary(now: Instant) -> MemberResponse? { hasLeaseExpired(now: now) ? nil : lastPrimary }

    func hasLeaseExpired(now: Instant) -> Bool { lastPrimary != nil && leaseExpiry.map { now >= $0 } == true }
}
