import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Replication

/// The drills of a simulated bridge. Their test clients insert rows with negative ids, and overwrite production's row 0.
///
/// No such row may reach another site, or remain when the drill has finished. (B10)
@NodeLoop
final class BridgeDrills {
    private let bridge: ModelBridge
    private let clients: BridgeClients
    private var lastID: Int = 0
    private var hasWritten: Bool = false
    private(set) var count: Int = 0

    init(_ bridge: ModelBridge, _ clients: BridgeClients) { (self.bridge, self.clients) = (bridge, clients) }

    private var world: ModelWorld { bridge.world }

    var haveFinished: Bool { bridge.sites.allSatisfy { [.none, .finished].contains($0.backend.drillStatus.state) } }

    /// Starts a drill at the standby site. The faults that follow may hit any of its steps.
    func start() async throws {
        guard let site = bridge.sites.first(where: { $0.state == .replica }) else { return }
        let request = DrillStartRequest(seconds: world.pick([1, 5, 20, 3_600]), compare: false)
        world.transcript.record("ADMIN", "starts a drill at \(site.id)")
        hasWritten = false
        do { _ = try await site.backend.startDrill(request) } catch {
            world.transcript.record("ADMIN", "the command at \(site.id) fails: \(error)")
        }
        try await bridge.clock.sleep(for: world.duration(upTo: .seconds(3)))
    }

    /// Ends a drill now and then, as an administrator would.
    func endSome() {
        for site in bridge.sites where site.isResponsive && site.isInDrill && world.happens(percent: 30) {
            _ = try? site.backend.endDrill(DrillEndRequest())
        }
    }

    /// Writes wherever a site in a drill allows that, until the task is cancelled.
    func runTestClients() async throws {
        while true {
            try await bridge.clock.sleep(for: world.duration(upTo: .milliseconds(500)))
            for node in bridge.sites.filter(\.isInDrill).flatMap(\.nodes) where node.takesClientWrites {
                node.catchUp()
                lastID -= 1
                try node.write([
                    ModelChange(id: 0, before: node.rows[0], after: lastID), ModelChange(id: lastID, after: 1),
                ])
                if !exchange(&hasWritten, with: true) { count += 1 }
            }
        }
    }

    /// Call this when all drills have finished.
    func checkRows() throws {
        for node in bridge.sites.flatMap(\.nodes) {
            if let id = node.rows.keys.min(), id < 0 {
                throw Violation("B10: \(node.name) has kept the test row \(id)")
            }
        }
    }
}
