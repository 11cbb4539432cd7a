import ClusterCore
import Config
import GaleraModel
import Platform
import Replication

/// The sites of a simulated bridge, and their settings. Site `a` is the first primary.
struct BridgeLayout: Sendable {
    var model: ModelBridge.Layout
    /// The `replication.delay_seconds` of site `b`.
    var delaySeconds: Int = 0
    /// Whether site `b` is held before anything else happens.
    var isHeld: Bool = false
    var batchesApply: Bool = true
    /// Whether backups wait for the log. The model makes none.
    var hasBackups: Bool = false

    /// The layouts on which all pairs of actions run. Clusters are small, because each node costs time.
    static let named: [(name: String, layout: BridgeLayout)] = [
        ("two", BridgeLayout(model: .init(sizes: [2, 2]))),
        ("three", BridgeLayout(model: .init(sizes: [1, 3, 1]))),
        ("witness", BridgeLayout(model: .init(sizes: [1, 2], hasWitness: true))),
        ("server", BridgeLayout(model: .init(sizes: [2, 1], ordinaryServers: [1]))),
        ("delayed", BridgeLayout(model: .init(sizes: [1, 2]), delaySeconds: 8)),
        ("held", BridgeLayout(model: .init(sizes: [1, 1, 1]), delaySeconds: 8, isHeld: true)),
        ("delayed-witness", BridgeLayout(model: .init(sizes: [1, 1, 1], hasWitness: true), delaySeconds: 8)),
        ("unadopted", BridgeLayout(model: .init(sizes: [1, 2], nativeReplicas: [1]))),
    ]

    /// Runs `body` on a bridge of this layout, which has started and whose clients write.
    @NodeLoop func simulate<Value: Sendable>(
        seed: UInt64, isTracing: Bool, prepare: @escaping @NodeLoop (ModelBridge) -> Void = { _ in },
        _ body: @escaping @NodeLoop (BridgeScenario) async throws -> Value
    ) async throws -> Value {
        try await ModelBridge.simulate(model, seed: seed, isTracing: isTracing) { configuration in
            configuration.galera.batchApply = batchesApply
            if hasBackups { configuration.backup.destination = "/backups" }
            if configuration.node.site == "b" { configuration.replication.delaySeconds = delaySeconds }
        } _: { bridge in
            prepare(bridge)
            return try await BridgeScenario(bridge, self).run(body)
        }
    }
}

extension ModelBridge {
    /// Whether a site that replicates natively is yet to be adopted.
    var awaitsAdoption: Bool { sites[0].cluster.membership.members.contains { $0.galera?.awaitsAdoption == true } }
}
