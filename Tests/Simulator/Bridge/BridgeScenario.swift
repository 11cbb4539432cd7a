import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Reconciler
import Replication

/// A running ``ModelBridge`` with its clients, its administrator and all checks. The simulation and the test of pairs
/// differ only in the actions that they perform on it.
@NodeLoop
final class BridgeScenario {
    let bridge: ModelBridge
    let clients: BridgeClients
    let drillClients: DrillClients
    let commands: BridgeCommandRunner
    private let layout: BridgeLayout
    private let administrator: BridgeAdministrator

    static let recoveryTimeMax: Duration = .seconds(180)
    private static let pollInterval: Duration = .milliseconds(100)
    /// How long a healthy bridge may take to remove something temporary.
    private static let cleanUpTimeMax: Duration = .seconds(10)

    init(_ bridge: ModelBridge, _ layout: BridgeLayout) {
        self.bridge = bridge
        self.layout = layout
        clients = BridgeClients(bridge)
        drillClients = DrillClients(bridge)
        commands = BridgeCommandRunner(bridge, clients, delaySeconds: layout.delaySeconds)
        administrator = BridgeAdministrator(bridge, clients, commands)
    }

    /// Starts the bridge, and runs `body` while the clients write.
    func run<Value>(_ body: @NodeLoop (BridgeScenario) async throws -> Value) async throws -> Value {
        for node in bridge.sites.flatMap(\.nodes) { node.requireStrictGTIDs() }
        for agent in bridge.agents { try agent.start() }
        var tasks: [Task<Void, any Error>] = [Task { await pollChecks() }]
        defer { for task in tasks { task.cancel() } }
        try await bridge.wait("the bridge has started") {
            guard bridge.hasEqualRows else { return false }
            return layout.model.nativeReplicas.isEmpty
                ? bridge.isHealthy
                : bridge.sites[0].isWritable && bridge.sites.contains { $0.backend.problem?.code == .awaitingAdoption }
        }
        tasks += [Task { try await clients.run() }, Task { try await drillClients.run() }]
        return try await body(self)
    }

    private func pollChecks() async {
        while (try? await bridge.clock.sleep(for: Self.pollInterval)) != nil {
            commands.jobs.poll()
            commands.refusals.poll()
            do { try commands.delay?.poll() } catch { clients.report("cannot read the delayed site's log: \(error)") }
        }
    }

    /// Returns when a fault has ended, or a command has its answer; false if the action has had no effect.
    func perform(_ action: BridgeAction, at target: BridgeTarget) async throws -> Bool {
        switch action {
        case .command(let command): return await commands.run(command, at: target) == .accepted
        case .fault(let fault):
            commands.refusals.faultsInProgress += 1
            defer { commands.refusals.faultsInProgress -= 1 }
            return try await BridgeFaultInjector(self, at: target).inject(fault)
        }
    }

    /// Sleeps, and throws if a check has seen a violation.
    func advance(by duration: Duration) async throws {
        try await bridge.clock.sleep(for: duration)
        if let violation = clients.violation { throw violation }
    }

    // MARK: Recovery

    private var isHealthy: Bool {
        bridge.isHealthy && !bridge.sites.contains(where: \.hasOperation) && administrator.hasUndoneOrders
            && commands.refusals.faultsInProgress == 0
            && bridge.agents.allSatisfy { $0.status.summary.hasPrefix("Healthy") }
    }

    /// Lets the administrator take the next steps that status names. Then the bridge must be healthy, with the same rows
    /// on all nodes, every confirmed row accounted for, and nothing temporary left.
    func recover() async throws {
        defer { clients.isPaused = false }
        let limit: ClusterCore.Instant = bridge.clock.now + Self.recoveryTimeMax
        // The bridge counts as recovered only when a write that it took while healthy has reached every node.
        while !(clients.isPaused && isHealthy && bridge.hasEqualRows) {
            guard bridge.clock.now < limit else {
                let failure: String =
                    bridge.isHealthy && !bridge.hasEqualRows
                    ? "I18: the rows differ in a healthy bridge" : "I21: the bridge does not recover"
                throw Violation("\(failure): \(administrator.lastStatus) (\(bridge.summary))")
            }
            if bridge.isHealthy, !clients.isPaused { clients.write() }
            clients.isPaused = bridge.isHealthy
            try await administrator.takeNextStep()
            try await advance(by: .seconds(1))
        }
        try clients.checkRows()
        try await bridge.clock.wait(upTo: Self.cleanUpTimeMax, pollingEvery: .milliseconds(500)) {
            try LeftoverCheck.find(in: bridge) == nil
        }
        if let leftover = try LeftoverCheck.find(in: bridge) { throw Violation("I29: left behind: \(leftover)") }
    }
}
