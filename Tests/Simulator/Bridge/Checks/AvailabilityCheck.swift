import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Reconciler

/// Checks that a primary site whose cluster and agent run takes writes, on each of its nodes and through its proxy. (I28)
@NodeLoop
final class AvailabilityCheck {
    private let clients: BridgeClients
    private let clock: VirtualClock
    /// When each node, and the proxy, last took writes or had no reason to.
    private var lastAvailable: [String: ClusterCore.Instant] = [:]
    private(set) var longestWait: Duration = .zero

    static let waitMax: Duration = .seconds(20)

    init(_ scenario: BridgeScenario) {
        clients = scenario.clients
        clock = scenario.bridge.clock
    }

    /// Polls until the task is cancelled.
    func watch(_ site: ModelSite) async throws {
        lastAvailable = [:]
        while true {
            for node in site.nodes {
                note(node.name, isAvailable: node.takesClientWrites || !node.canCommit || !site.isResponsive)
            }
            note("the proxy of \(site.id)", isAvailable: !site.isResponsive || site.backend.writableAddress != nil)
            try await clock.sleep(for: .milliseconds(100))
        }
    }

    private func note(_ place: String, isAvailable: Bool) {
        guard !isAvailable, let since = lastAvailable[place] else { return lastAvailable[place] = clock.now }
        longestWait = max(longestWait, clock.now - since)
        if clock.now - since > Self.waitMax { clients.report("I28: \(place) has taken no write for \(Self.waitMax)") }
    }
}
