import ClusterCore
import Platform
import Probes
import ReplicatedLog
import Replication

/// Keeps the membership's record of this site's Galera cluster current.
extension GaleraSite {
    private static let leaderRetryPause: Duration = .milliseconds(300)
    private static let membershipTimeout: Duration = .seconds(30)

    /// Whether some node has the cluster UUID that the membership records.
    var hasExpectedCluster: Bool {
        endpoints.contains { $0.observation.map { $0.stateID == expected?.stateID } == true }
    }

    /// Records the cluster's identity in the membership, and returns when this node has the new membership.
    ///
    /// - Parameter whileWaiting: Receives the reason while the leader cannot be reached. Without it, that is an error.
    func register(_ galera: GaleraClusterIdentity, whileWaiting: (@NodeLoop (String) -> Void)? = nil) async throws {
        let taken: Member? = cluster.others.first { $0.galera?.stateID == galera.stateID }
        if let taken {
            throw AgentError(
                "\(taken.id) already serves the same Galera cluster (\(galera.stateID)); correct [[galera.endpoint]]")
        }
        if galera.stateID != galeraIdentity?.stateID {
            continuity.forgetSeqnos()
            try await continuity.save()
        }
        while let obstacle = try await announce(galera) {
            guard let whileWaiting else { throw AgentError(obstacle) }
            whileWaiting(obstacle)
            try await clock.sleep(for: Self.leaderRetryPause)
        }
        expected = galera
    }

    /// Returns nil on success, or the reason for a temporary failure.
    private func announce(_ galera: GaleraClusterIdentity) async throws -> String? {
        guard var own = cluster.membership[identity.number] else {
            throw AgentError("this node is not a member of the bridge; run `wolfscale join HOST:PORT` first")
        }
        own.galera = galera
        switch await peers.askLeader(.readdress(own)) {
        case .success(.done): break
        case .success(.refused(let reason)):
            throw AgentError("the leading agent refuses to record this site's Galera cluster: \(reason)")
        case .success(.tryLater(let reason)): return reason
        case .success: return "the leader has changed"
        case .failure(let error): return "\(error)"
        }
        let hasArrived: Bool = try await clock.wait(upTo: Self.membershipTimeout) {
            cluster.membership[identity.number]?.galera == galera
        }
        return hasArrived ? nil : "the new membership has not arrived"
    }
}
