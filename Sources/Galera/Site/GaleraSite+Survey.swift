import ClusterCore
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// The surveys of this site and the primary site, on which adoptions and copies rest.
extension GaleraSite {
    /// A busy node that has missed a few probes counts as reachable again within this time.
    private static let lateMemberWait: Duration = .seconds(5)

    /// Whether the site joined with data or channels of its own, and has been neither adopted nor reloaded since.
    var awaitsAdoption: Bool { cluster.knownMembership[identity.number]?.galera?.awaitsAdoption == true }

    /// Surveys all reachable nodes now.
    ///
    /// - Parameter waitsForMembers: Whether to wait briefly for a silent member, whose absence makes most commands refuse.
    func summary(withSizes: Bool = false, waitsForMembers: Bool = true) async throws -> SiteSummary {
        if waitsForMembers { try await clock.wait(upTo: Self.lateMemberWait) { discovery.unreachedMembers.isEmpty } }
        var observations: [GaleraObservation] = []
        var reader: MonitoredGaleraNode?
        for endpoint in managedNodes where endpoint.isReachable {
            let seen = try await endpoint.observe(inSync: endpoint.verdict == .healthy)
            native.rememberReplication(of: endpoint, seen)
            guard seen.isReady else { continue }
            observations.append(seen)
            if reader == nil || endpoint === chosen { reader = endpoint }
        }
        guard let reader, let topology = native.topology else {
            let reason: String = choice.id == nil ? named(choice.reason) : "the agent is still examining them"
            throw ServerControlError.wrongState("no Galera node of \(identity.nodeID) is ready: \(reason)")
        }
        let contents = try await reader.connection.contents(withSizes: withSizes)
        return SiteSummary(topology, contents: contents, nodes: observations)
    }

    /// Sends a request to the primary site's agent, and returns its survey of that site afterwards.
    @discardableResult
    func askPrimary(_ request: SiteSetupRequest) async throws -> SiteSummary {
        guard let primary = cluster.sourceSite else {
            throw AgentError("there is no other site in this bridge; `wolfscale members` lists the sites")
        }
        let message = PeerRequest.setup(id: identity.nodeID, request)
        let answer = try await peers.client.ask(
            message, cluster.address(of: primary), within: NativeChannelTracker.surveyDeadline
        )
        .get()
        if case .refused(let reason) = answer { throw AgentError("\(primary.id) answers: \(reason)") }
        guard case .summary(let summary) = answer else {
            throw AgentError(
                """
                \(primary.id) answers: \(answer), which this agent does not expect; run the same release at both \
                sites
                """
            )
        }
        native.rememberTopology(summary.topology, of: primary.id)
        return summary
    }
}
