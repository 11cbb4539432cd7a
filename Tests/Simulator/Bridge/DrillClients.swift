import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform

/// The test clients of drills. They insert rows with negative ids, and overwrite production's row 0.
///
/// No such row may reach another site, or remain when the drill has finished. (B10)
@NodeLoop
final class DrillClients {
    private let bridge: ModelBridge
    private var lastID: Int = 0

    init(_ bridge: ModelBridge) { self.bridge = bridge }

    var writeCount: Int { -lastID }

    /// Writes wherever a site in a drill allows that, until the task is cancelled.
    func run() async throws {
        while true {
            try await bridge.clock.sleep(for: bridge.world.duration(upTo: .milliseconds(500)))
            for node in bridge.sites.filter(\.isInDrill).flatMap(\.nodes) where node.takesClientWrites {
                node.catchUp()
                lastID -= 1
                try node.write([
                    ModelChange(id: 0, before: node.rows[0], after: lastID), ModelChange(id: lastID, after: 1),
                ])
            }
        }
    }
}
