import ClusterCore
import ControlPlaneSupport
import Platform
import Reconciler
import Replication

/// Runs `wolfscale join` on the empty host that replaces a site's agent. Like a service manager, it tries again after
/// each refusal.
@NodeLoop
package final class ModelAdmission {
    typealias WelcomeHandler = @NodeLoop (LogIncarnationID, PeerAnswer.JoinAcceptance) throws -> Void

    private unowned let agent: ModelAgent
    private let galera: ModelGaleraCluster
    private let log: LogIncarnationID
    private let onWelcome: WelcomeHandler
    private var attempts: Task<Void, any Error>?
    /// The reasons that the members have given in the latest attempt.
    package private(set) var obstacles: [String] = []

    private static let retryInterval: Duration = .milliseconds(500)

    init(of agent: ModelAgent, serving galera: ModelGaleraCluster, onWelcome: @escaping WelcomeHandler) {
        self.agent = agent
        self.galera = galera
        self.onWelcome = onWelcome
        log = LogIncarnationID(galera.world.chance.next())
    }

    func start() {
        guard attempts == nil else { return }
        attempts = Task {
            while true {
                try await galera.world.clock.sleep(for: Self.retryInterval)
                guard let welcome = try await askMembers() else { continue }
                galera.world.transcript.record(agent.id, "the new host is admitted")
                return try onWelcome(log, welcome)
            }
        }
    }

    func stop() { attempts.take()?.cancel() }

    private func askMembers() async throws -> PeerAnswer.JoinAcceptance? {
        guard let node = galera.nodes.first(where: { $0.canCommit && !$0.isCutOffFromAgent }) else {
            note(["no healthy Galera node to start from"])
            return nil
        }
        let identity = GaleraClusterIdentity(
            stateID: galera.stateID, domain: galera.domain,
            baseline: GTIDState(node.disk.binlog.state.gtids.filter { $0.domain == galera.domain }).description)
        let applicant = PeerRequest.JoinRequest(
            id: agent.id, role: .voter, site: galera.name, address: "\(agent.id):1", api: "", clusterName: "",
            galera: identity, log: log)
        var reasons: [String] = []
        for peer in agent.bridge.agents
        where peer.isResponsive && !agent.bridge.network.cuts.contains([agent.number, peer.number]) {
            let answer: PeerAnswer? = try? await peer.call { [node = peer.node] in
                if let objection = await node.backend?.prepareToAdmit(applicant) { return objection }
                return await node.answer(.join(applicant))
            }
            try Task.checkCancellation()
            if case .welcome(let welcome) = answer { return welcome }
            if case .tryLater(let reason) = answer { reasons.append(reason) }
            if case .refused(let reason) = answer { reasons.append(reason) }
        }
        note(reasons)
        return nil
    }

    private func note(_ reasons: [String]) {
        if reasons != obstacles { galera.world.transcript.record(agent.id, "waiting to join: \(reasons)") }
        obstacles = reasons
    }
}
