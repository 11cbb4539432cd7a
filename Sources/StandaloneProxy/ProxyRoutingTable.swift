import APIModel
import ClusterCore
import Proxy
import WANLink

/// Routes a standalone proxy's reads and writes from the members' own reports. Uses no I/O and no clock.
struct ProxyRoutingTable {
    /// One member's response to `GET /cluster/route`.
    struct MemberResponse: Equatable {
        var route: NodeRoutingInfo
        /// When the request was sent. The response's age and its lease count from then.
        var askedAt: Instant
        var roundTrip: Duration
    }

    /// A member's response is ignored once it is older than this.
    static let answerLifetime = Duration.seconds(3)
    static let membersMax = 64
    /// How many round-trip samples are kept per member: about half a minute of polls.
    private static let samplesMax = 128

    /// The settings that decide which replicas serve reads.
    struct ReplicaSelection {
        /// The maximum lag of a replica that serves reads; nil for no limit.
        var stalenessMax: Duration?
        /// Replicas serve reads if their round-trip time is within this margin of the nearest one's.
        var nearestWindow = Duration.milliseconds(15)
        /// Read weights by node ID. The default is 1, and 0 excludes a replica.
        var weights: [String: Int] = [:]
        /// On a Galera bridge, the API of the agent at the proxy's site. No other standby site serves reads.
        var localAPI: String?
    }

    let rules: ReplicaSelection
    private(set) var clusterID: String?
    private(set) var bridge: BridgeRouteTracker = .init()
    /// The latest response of each member, by API address.
    private var answers: [String: MemberResponse] = [:]
    private var leader: (number: NodeNumber, term: Term, address: String)?
    private var epoch: UInt64 = 0
    private var predecessorIsUnresponsive = false
    /// Each member's recent round trips. Their minimum estimates the network latency, without queueing and connection setup.
    private var roundTrips: [String: [Duration]] = [:]
    /// The replicas that currently serve reads.
    private var reading: Set<NodeNumber> = []
    private var leaderlessSince: Instant?

    init(_ rules: ReplicaSelection) { self.rules = rules }

    /// How many members have responded.
    var members: Int { answers.count }

    func hasAnswered(_ api: String) -> Bool { answers[api] != nil }

    /// The node IDs that have a read weight, but match no member that has responded.
    var unknownNames: [String] {
        let known = answers.values.compactMap(\.route.node)
        return rules.weights.keys.filter { !known.contains($0) }.sorted()
    }

    /// Stores a member's response. Returns the reason if it is rejected, and otherwise nil.
    mutating func record(_ answer: MemberResponse, from api: String) -> String? {
        if let clusterID, clusterID != answer.route.clusterID {
            return """
                it belongs to another cluster (\(answer.route.clusterID)) than the members before (\(clusterID)); \
                correct proxy.members
                """
        }
        clusterID = answer.route.clusterID
        answers[api] = answer
        bridge.record(answer, isLocal: api == rules.localAPI)
        roundTrips[api] = roundTrips[api, default: []].suffix(Self.samplesMax - 1) + [answer.roundTrip]
        return nil
    }

    /// An unreachable member's last response counts for a while, because its database may still be up.
    mutating func view(now: Instant) -> ProxyClusterView {
        let fresh = answers.values.filter { now.duration(since: $0.askedAt) < Self.answerLifetime }
        var view = ProxyClusterView(reason: reason(fresh, now: now))
        if bridge.isBridge { view.bridgedDomains = bridge.remoteDomains }
        if let primary = bridge.isBridge ? bridge.primary(now: now) : primary(fresh),
            let address = primary.route.address, let target = PeerAddress(address)
        {
            let current = (primary.route.number, primary.route.term, address)
            // A Galera node keeps its sessions when its agent starts a new term.
            let isSame = leader.map { bridge.isBridge ? $0.address == address : $0 == current } ?? false
            if !isSame {
                predecessorIsUnresponsive = answers.values.contains {
                    $0.route.number == leader?.number
                        && now.duration(since: $0.askedAt) > ProxyClusterView.Leader.silence
                }
                epoch += 1
            }
            leader = current
            view.leader = .init(
                address: .tcp(host: target.host, port: target.port), epoch: epoch,
                predecessorIsUnresponsive: predecessorIsUnresponsive)
            view.reason = ""
            if let id = primary.route.drain, fresh.contains(primary) { view.beginDrain(id) }
            leaderlessSince = nil
        } else {
            leaderlessSince = leaderlessSince ?? now
        }
        view.replicas = chooseReplicas(now: now)
        view.durabilityAgents = durabilityAgents(now: now)
        view.offersRemoteDurability = answers.values.contains { $0.route.confirmsDurability == true }
        return view
    }

    /// The answering agents that can confirm remote durability, nearest first.
    private func durabilityAgents(now: Instant) -> [String] {
        answers.filter { $1.route.confirmsDurability == true && now.duration(since: $1.askedAt) < Self.answerLifetime }
            .keys.map { (milliseconds: Int((roundTrips[$0]?.min() ?? .zero) / .milliseconds(1)), api: $0) }
            .sorted(by: <).map(\.api)
    }

    /// The remaining time of the leader's lease, during which no other primary can exist.
    func lease(now: Instant) -> Duration {
        // The proxy enforces a Galera site's lease separately.
        if bridge.isBridge { return bridge.primary(now: now) == nil ? .zero : Self.answerLifetime }
        guard let leader, let answer = answers.values.first(where: { $0.route.number == leader.number }),
            answer.route.database == "primary", answer.route.term == leader.term
        else { return .zero }
        return max(.zero, .milliseconds(Int64(answer.route.leaseMS)) - now.duration(since: answer.askedAt))
    }

    /// The primary of the highest term that any member reports. A primary of an older term is about to be demoted.
    private func primary(_ fresh: [MemberResponse]) -> MemberResponse? {
        let term = fresh.map(\.route.term).max()
        return fresh.first { $0.route.term == term && $0.route.database == "primary" }
    }

    private func reason(_ fresh: [MemberResponse], now: Instant) -> String {
        if bridge.hasLeaseExpired(now: now) { return "the lease of the primary site has expired" }
        guard let newest = fresh.max(by: { $0.route.term < $1.route.term }) else {
            return "no member of the cluster answers"
        }
        if bridge.isBridge, !fresh.contains(where: { $0.route.site?.leads == true }) {
            return "the agent of the primary site does not answer this proxy, or no site leads"
        }
        return newest.route.reason.isEmpty ? "the leader is changing" : newest.route.reason
    }

    /// Chooses the nearest replica that is fresh enough, and all within the latency window. A replica in use gets a
    /// wider window, so that sessions do not flap.
    private mutating func chooseReplicas(now: Instant) -> [ProxyClusterView.Replica] {
        var fit: [(number: NodeNumber, replica: ProxyClusterView.Replica, distance: Duration)] = []
        for (api, answer) in answers where now.duration(since: answer.askedAt) < Self.answerLifetime {
            let weight = answer.route.node.flatMap { rules.weights[$0] } ?? 1
            guard answer.route.database == "replica", answer.route.takesReads != false, weight > 0,
                isFresh(answer, now: now), !bridge.isBridge || answer.route.node == bridge.localAgent,
                let address = answer.route.address.flatMap({ PeerAddress($0) }),
                let distance = roundTrips[api]?.min()
            else { continue }
            let replica = ProxyClusterView.Replica(
                address: .tcp(host: address.host, port: address.port), weight: weight)
            fit.append((answer.route.number, replica, distance))
        }
        let nearest = fit.map(\.distance).min() ?? .zero
        let window = rules.nearestWindow
        fit.removeAll { $0.distance - nearest > (reading.contains($0.number) ? window + window / 2 : window) }
        reading = Set(fit.map(\.number))
        return fit.sorted { $0.number.rawValue < $1.number.rawValue }.map(\.replica)
    }

    /// The largest lag among the replicas that serve reads; nil if there are none, or if one's lag is unknown.
    func readLag(now: Instant) -> Duration? {
        let lags: [Duration?] = answers.values.filter { reading.contains($0.route.number) }.map { lag($0, now: now) }
        return lags.contains(nil) ? nil : lags.compactMap(\.self).max()
    }

    private func isFresh(_ answer: MemberResponse, now: Instant) -> Bool {
        guard let stalenessMax = rules.stalenessMax else { return true }
        return lag(answer, now: now).map { $0 <= stalenessMax } ?? false
    }

    /// A replica's reported lag, plus the response's age or the time without a leader.
    private func lag(_ answer: MemberResponse, now: Instant) -> Duration? {
        let leaderless = leaderlessSince.map { now.duration(since: $0) } ?? .zero
        return answer.route.lagSeconds.map { .seconds($0) + max(leaderless, now.duration(since: answer.askedAt)) }
    }
}
