import API
import AccessControl
import ClusterCore
import Config
import Logging
import NIOCore
import NIOPosix
import Platform
import Replication
import WANLink

/// Runs a ``ClusterFormation``: polls the peers, answers their polls, and serves the health routes meanwhile.
@NodeLoop
final class AutomaticBootstrap {
    private let configuration: Configuration
    private let network: PeerNetwork
    private let clock: any NodeClock
    private let logger: Logger
    private var formation: ClusterFormation
    /// Why the node is not a member yet.
    private var status = "it is polling cluster.peers"
    private var loggedReasons: Set<String> = []

    private static let loggedReasonsMax = 100
    private static let pollInterval = Duration.milliseconds(500)
    private static let surveyInterval: Duration = .seconds(2)
    private nonisolated static let pollTimeout = Duration.seconds(5)

    /// - Parameter report: The node's initial report to its peers.
    init(
        _ report: ClusterFormation.Report, configuration: Configuration, network: PeerNetwork, clock: any NodeClock,
        logger: Logger
    ) {
        formation = ClusterFormation(report)
        self.configuration = configuration
        self.network = network
        self.clock = clock
        self.logger = logger
    }

    /// Returns the result of `join` or `bootstrap`, whichever the formation decides on. There is no time limit.
    ///
    /// - Parameter survey: Makes a current report, with a new epoch.
    func run<Outcome: Sendable>(
        survey: @escaping @Sendable () async throws -> ClusterFormation.Report,
        join: @escaping @Sendable ([String], PeerRequestClient.PostponementHandler) async throws -> Outcome,
        bootstrap: @escaping @Sendable () async throws -> Outcome
    ) async throws -> Outcome {
        network.setDelegate(self)
        defer { network.setDelegate(nil) }
        let api = try makeAPI()
        return try await withThrowingTaskGroup(of: Outcome?.self) { group in
            group.addTask {
                try await api?.run()
                return nil
            }
            group.addTask { try await self.form(survey: survey, join: join, bootstrap: bootstrap) }
            // The group waits for the API to close its port, which the node's own API needs next.
            defer { group.cancelAll() }
            for try await case let outcome? in group { return outcome }
            throw CancellationError()
        }
    }

    private func form<Outcome: Sendable>(
        survey: @Sendable () async throws -> ClusterFormation.Report,
        join: @Sendable ([String], PeerRequestClient.PostponementHandler) async throws -> Outcome,
        bootstrap: @Sendable () async throws -> Outcome
    ) async throws -> Outcome {
        var surveyed: ClusterCore.Instant = clock.now
        while true {
            let answers = await poll(formation.others)
            switch formation.decide(answers) {
            case .confirm: continue
            case .bootstrap:
                if configuration.node.role == .voter || isSite { return try await bootstrap() }
                let role = configuration.node.role.rawValue
                try await wait(
                    "this \(role) is first in cluster.peers, but only a voter can create a cluster. Put a voter first on all hosts, and restart their agents"
                )
            case .join(let members):
                let joining: String = "it is joining through \(members.joined(separator: ", "))"
                status = joining
                do { return try await join(members) { self.status = "\(joining), but \($0)" } } catch let error
                    as JoinTimeout
                {
                    logger.warning(
                        """
                        no member answered the request to join; retrying. If this repeats, check that the agents in \
                        cluster.peers run and have a leader
                        """, metadata: ["reason": "\(error)"])
                    var report = formation.report
                    (report.epoch, report.isJoining) = (.random(in: 0 ... .max), false)
                    formation = ClusterFormation(report)
                }
            case .wait(let obstacle):
                try await wait(obstacle.description)
                // A Galera cluster stays writable while its agent waits.
                guard isSite, clock.now - surveyed >= Self.surveyInterval else { continue }
                do { formation.update(try await survey()) } catch {
                    logger.debug("cannot read the Galera cluster", metadata: ["error": "\(error)"])
                }
                surveyed = clock.now
            }
        }
    }

    private var isSite: Bool { formation.report.ownDomain != nil }

    private func wait(_ reason: String) async throws {
        if reason != status { SystemdNotifier.send("STATUS=waiting to form the cluster: \(reason)") }
        status = reason
        if loggedReasons.count < Self.loggedReasonsMax, loggedReasons.insert(reason).inserted {
            logger.notice("waiting to form the cluster", metadata: ["reason": "\(reason)"])
        }
        try await clock.sleep(for: Self.pollInterval)
    }

    private func poll(_ peers: [String]) async -> [ClusterFormation.Answer] {
        let client = PeerRequestClient(network: network, logger: logger)
        let request = PeerRequest.formation(id: configuration.node.id)
        return await withTaskGroup(of: (Int, ClusterFormation.Answer).self) { group in
            for (index, peer) in peers.enumerated() {
                group.addTask {
                    switch await client.ask(request, peer, within: Self.pollTimeout) {
                    case .success(.formation(let report)): return (index, .nonMember(report))
                    // Only members send other answers. Those of earlier releases refuse the request as unknown.
                    case .success: return (index, .member)
                    case .failure(let error):
                        return (index, .unreachable(reason: (error as? PeerNetworkError)?.message ?? "\(error)"))
                    }
                }
            }
            var answers: [(index: Int, answer: ClusterFormation.Answer)] = []
            for await answer in group { answers.append(answer) }
            return answers.sorted { $0.index < $1.index }.map(\.answer)
        }
    }

    private func makeAPI() throws -> StartupAPI? {
        guard configuration.api.enabled else { return nil }
        var settings = try configuration.apiListener()
        settings.security = try ListenerCertificates(configuration).certificates[.api]
        return StartupAPI(settings, group: MultiThreadedEventLoopGroup.singleton, logger: logger) {
            "this node is not in a cluster yet: \(await self.status)"
        }
    }
}

/// A node without a cluster has no links, so it receives only requests.
extension AutomaticBootstrap: PeerNetworkDelegate {
    private nonisolated static let refusal = "this node does not belong to a cluster yet"

    nonisolated func peerNetwork(
        _ network: PeerNetwork, request: ByteBuffer, from hello: PeerHello
    ) -> EventLoopFuture<ByteBuffer> {
        network.eventLoop.makeCompletedFuture {
            guard case .formation = try request.decodeJSON(PeerRequest.self) else { throw AgentError(Self.refusal) }
            return try ByteBuffer(json: PeerAnswer.formation(NodeLoop.assumeIsolated { formation.report }))
        }
    }

    nonisolated func peerNetwork(_: PeerNetwork, authorize _: PeerHello) -> String? { Self.refusal }
    nonisolated func peerNetwork(_: PeerNetwork, tunnelFor _: PeerHello) -> TunnelTarget { .refused(Self.refusal) }
    nonisolated func peerNetwork(_: PeerNetwork, copyFor _: PeerHello) -> DatabaseCopyResponse {
        .refused(Self.refusal)
    }
    nonisolated func peerNetwork(_: PeerNetwork, idOf _: NodeNumber) -> String? { nil }
    nonisolated func peerNetwork(_: PeerNetwork, control _: ByteBuffer, from _: NodeNumber) {}
    nonisolated func peerNetwork(_: PeerNetwork, bulk _: ByteBuffer, from _: NodeNumber) {}
    nonisolated func peerNetwork(_: PeerNetwork, connected _: NodeNumber) {}
    nonisolated func peerNetwork(_: PeerNetwork, disconnected _: NodeNumber, reason _: String) {}
    nonisolated func peerNetwork(_: PeerNetwork, processEnded _: NodeNumber) {}
    nonisolated func peerNetwork(_: PeerNetwork, bulkWritable _: NodeNumber) {}
}
