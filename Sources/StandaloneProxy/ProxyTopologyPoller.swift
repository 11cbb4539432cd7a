import API
import APIModel
import ClusterCore
import Config
import Foundation
import Logging
import NIOCore
import NIOHTTP1
import Platform
import Proxy
import ServiceLifecycle
import Synchronization

/// Polls each member's API several times a second for routing information, and updates a standalone proxy.
package final class ProxyTopologyPoller: Service {
    private struct State {
        var table: ProxyRoutingTable
        var known: Set<String> = []
        var publishedView: ProxyClusterView?
        var failures: [String: String] = [:]
        var hasCheckedNames = false
    }

    private static let interval = Duration.milliseconds(200)
    private static let drainInterval = Duration.milliseconds(20)
    private static let retryInterval = Duration.milliseconds(500)
    private static let timeout = Duration.seconds(1)
    private static let answerBytesMax = 1 << 20

    private let token: String?
    private let trust: APITrustStore
    private let clock: any NodeClock
    private let logger: Logger
    private let state: Mutex<State>
    private let discovered: AsyncStream<String>
    private let discoveries: AsyncStream<String>.Continuation
    /// Identifies this proxy to the members.
    private let id = UInt32.random(in: 0 ... .max)
    private let completedDrain: @Sendable () async -> UInt32?
    private let onChange: @Sendable (ProxyClusterView) -> Void
    private let onLease: @Sendable (Duration, Instant?) -> Void

    /// Starts from the APIs in `proxy.members`, and discovers the other members from them.
    ///
    /// - Parameter onChange: Called whenever the routing changes.
    /// - Parameter onLease: Called with the remaining time of the leader's lease, and the expiry of a Galera site's.
    package init(
        _ configuration: Configuration, trust: APITrustStore, clock: any NodeClock, logger: Logger,
        completedDrain: @escaping @Sendable () async -> UInt32?,
        onChange: @escaping @Sendable (ProxyClusterView) -> Void,
        onLease: @escaping @Sendable (Duration, Instant?) -> Void
    ) throws {
        let proxy = configuration.proxy
        let usesTLS = configuration.api.tls || configuration.api.tlsCA != nil
        let members = proxy.members.map { usesTLS ? APIBaseURL.url($0, tls: true) : $0 }
        let rules = ProxyRoutingTable.ReplicaSelection(
            stalenessMax: proxy.maxStalenessSeconds > 0 ? .seconds(proxy.maxStalenessSeconds) : nil,
            nearestWindow: .milliseconds(proxy.nearestWindowMs), weights: ReadWeights.weights(proxy.readWeights),
            localAPI: members.first)
        token = try configuration.apiToken()
        self.clock = clock
        self.trust = trust
        self.logger = logger
        self.completedDrain = completedDrain
        self.onChange = onChange
        self.onLease = onLease
        state = Mutex(State(table: ProxyRoutingTable(rules)))
        (discovered, discoveries) = AsyncStream.makeStream(
            of: String.self, bufferingPolicy: .bufferingOldest(ProxyRoutingTable.membersMax))
        discover(members)
    }

    /// The known members, and whether their APIs respond.
    var members: [ProxyStatus.MemberPollResult] {
        state.withLock { state in
            state.known.sorted().map { member in
                let failure = state.failures[member]
                let hasAnswered = failure == nil && state.table.hasAnswered(member)
                return ProxyStatus.MemberPollResult(
                    api: member, answers: hasAnswered, reason: hasAnswered ? nil : failure ?? "not asked yet")
            }
        }
    }

    /// The largest lag among the replicas that serve reads; nil if it is unknown.
    var readLagSeconds: Double? { state.withLock { $0.table.readLag(now: clock.now) }.map { $0 / .seconds(1) } }

    package func run() async throws {
        let client = AgentHTTPClient(trust: trust, connectTimeout: Self.timeout)
        await cancelWhenGracefulShutdown {
            await withDiscardingTaskGroup { group in
                for await member in self.discovered { group.addTask { await self.poll(member, client) } }
            }
        }
    }

    private func poll(_ member: String, _ client: AgentHTTPClient) async {
        while !Task.isCancelled {
            let askedAt = clock.now
            var pause = Self.interval
            do {
                let route = try await ask(member, client)
                if route.drain != nil { pause = Self.drainInterval }
                record(
                    ProxyRoutingTable.MemberResponse(
                        route: route, askedAt: askedAt, roundTrip: clock.now.duration(since: askedAt)), member)
            } catch {
                if Task.isCancelled { return }
                pause = Self.retryInterval
                reportFailure("\(error)", member)
                publish()
            }
            do { try await clock.sleep(for: pause) } catch { return }
        }
    }

    private func ask(_ member: String, _ client: AgentHTTPClient) async throws -> NodeRoutingInfo {
        let headers = ["accept": "application/json", "authorization": token.map { "Bearer \($0)" }]
        let path = "/cluster/route?proxy=\(id)&drained=\(await completedDrain() ?? 0)"
        let (answer, body) = try await client.call(
            AgentHTTPClient.Request("GET", path, headers: headers), at: .url(APIBaseURL.url(member)),
            timeout: Self.timeout, bytesMax: Self.answerBytesMax)
        switch answer.status {
        case .ok: return try JSONDecoder().decode(NodeRoutingInfo.self, from: Data(body.readableBytesView))
        case .unauthorized, .forbidden:
            throw AgentError(
                "it refuses the token in api.token_file. Make one there: wolfscale token create --role monitor --name proxy"
            )
        case .notFound:
            throw AgentError("it does not know /cluster/route. Check the address, and upgrade its agent")
        default: throw AgentError("it answered \(answer.status.code)")
        }
    }

    private func record(_ answer: ProxyRoutingTable.MemberResponse, _ member: String) {
        if let objection = state.withLock({ $0.table.record(answer, from: member) }) {
            return reportFailure(objection, member)
        }
        if state.withLock({ $0.failures.removeValue(forKey: member) }) != nil {
            logger.notice("a member answers", metadata: ["api": "\(member)"])
        }
        discover(answer.route.members)
        checkNames()
        publish()
    }

    /// Once all members have responded, warns about names in `proxy.read_weights` that match none of them.
    private func checkNames() {
        let unknown = state.withLock { state -> [String] in
            guard !state.hasCheckedNames, state.table.members == state.known.count else { return [] }
            state.hasCheckedNames = true
            return state.table.unknownNames
        }
        for name in unknown {
            logger.warning(
                """
                proxy.read_weights names an unknown node, so that weight is ignored. Use a name from \
                `wolfscale members`, and restart the proxy
                """, metadata: ["node": "\(name)"])
        }
    }

    /// Logs a failed poll, unless the member's previous poll failed for the same reason.
    private func reportFailure(_ reason: String, _ member: String) {
        if state.withLock({ $0.failures.updateValue(reason, forKey: member) }) != reason {
            logger.warning(
                """
                cannot get the state of the cluster from a member. The proxy keeps asking; check that member's agent, \
                and its address in proxy.members
                """,
                metadata: ["api": "\(member)", "reason": "\(reason)"])
        }
    }

    private func discover(_ members: [String]) {
        let new = state.withLock { state in
            let new = members.filter { !state.known.contains($0) }.prefix(
                ProxyRoutingTable.membersMax - state.known.count)
            state.known.formUnion(new)
            return new
        }
        for member in new { discoveries.yield(member) }
    }

    /// Passes the routing and lease to the proxy. The callbacks run under the lock to keep updates in order.
    private func publish() {
        state.withLock { state in
            let now = clock.now
            let view = state.table.view(now: now)
            if view != state.publishedView {
                state.publishedView = view
                onChange(view)
            }
            onLease(state.table.lease(now: now), state.table.bridge.leaseExpiry)
        }
    }
}
