import APIModel
import ClusterCore
import Config
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Reconciler
import Replication

/// Runs a ``ModelBridge`` through rounds of overlapping faults. After each round, an administrator takes the next steps
/// that status names. Then the bridge must be healthy, with the same rows on all nodes and every confirmed row accounted for.
@NodeLoop
final class BridgeSimulation {
    struct Counts: Equatable {
        var faults: Int = 0
        /// The faults that were power cuts.
        var powerCuts: Int = 0
        var writes: Int = 0
        /// The rounds after which another site was the primary.
        var moves: Int = 0
        var exportedRows: Int = 0
        /// The drills in which test clients wrote.
        var drills: Int = 0
        var virtualMilliseconds: UInt64 = 0
    }

    private let bridge: ModelBridge
    private let clients: BridgeClients
    private let administrator: BridgeAdministrator
    private let powerCutWeights: [Int]
    private let drills: BridgeDrills?
    /// Picks the faults that last. It is separate, so that they do not change the other faults of a seed.
    private var lastingChance: SplitMix64
    private var counts: Counts = Counts()

    private static let faultsPerRoundMax: UInt64 = 12
    private static let recoveryTimeMax: Duration = .seconds(180)

    /// - Parameter powerCutWeights: How much likelier a power cut is than another fault. Each round picks one.
    static func run(
        seed: UInt64, hasWitness: Bool, rounds: Int = 6, powerCutWeights: [Int] = [0, 2],
        ordinaryServers: Set<Int> = [], hasDrills: Bool = false, isTracing: Bool = false
    ) async throws -> Counts {
        var chance = SplitMix64(seed: seed)
        let layout = ModelBridge.Layout(
            sizes: (0..<2).map { _ in chance.below(4) == 0 ? 1 : 3 }, hasWitness: hasWitness,
            ordinaryServers: ordinaryServers)
        let batches = chance.below(4) > 0
        return try await ModelBridge.simulate(layout, seed: chance.next(), isTracing: isTracing) { configuration in
            configuration.galera.batchApply = batches
        } _: { bridge in
            try await BridgeSimulation(bridge, powerCutWeights, hasDrills: hasDrills, seed: seed).run(rounds: rounds)
        }
    }

    private init(_ bridge: ModelBridge, _ powerCutWeights: [Int], hasDrills: Bool, seed: UInt64) {
        (self.bridge, self.powerCutWeights) = (bridge, powerCutWeights)
        clients = BridgeClients(bridge)
        administrator = BridgeAdministrator(bridge, clients)
        drills = hasDrills ? BridgeDrills(bridge, clients) : nil
        lastingChance = SplitMix64(seed: ~seed)
    }

    private var world: ModelWorld { bridge.world }

    private func run(rounds: Int) async throws -> Counts {
        bridge.network.latency = world.duration(upTo: .milliseconds(100))
        for site in bridge.sites { pickOptions(of: site) }
        try await bridge.start()
        let syncing = Task { try await syncDisks() }
        defer { syncing.cancel() }
        let writing = Task { try await clients.run() }
        defer { writing.cancel() }
        let testing = Task { try await drills?.runTestClients() }
        defer { testing.cancel() }
        for round in 1...rounds {
            world.transcript.record("ROUND", "\(round)")
            let before = bridge.primary
            for node in bridge.sites.flatMap(\.nodes) {
                node.dumpDelayMax = world.pick([.milliseconds(40), .milliseconds(1_500)])
                node.server?.fenceDelay = world.duration(upTo: .milliseconds(1_800))
            }
            try await drills?.start()
            if world.happens(percent: 8) { try await restoreSite() } else { try await injectFaults() }
            try await injectLastingFault()
            try await recover()
            try clients.checkRows()
            try drills?.checkRows()
            if bridge.primary !== before { counts.moves += 1 }
        }
        (counts.writes, counts.exportedRows) = (clients.writeCount, clients.exportedCount)
        counts.drills = drills?.count ?? 0
        counts.virtualMilliseconds = bridge.clock.now.nanoseconds / millisecond
        return counts
    }

    /// Another server id in the option file leads to mixed ids at the next bootstrap.
    private func pickOptions(of site: ModelSite) {
        let (syncsBinlog, syncsEngine) = (world.happens(percent: 50), world.happens(percent: 50))
        let changesID = world.happens(percent: 30)
        for node in site.nodes {
            node.sync()
            (node.options.syncsBinlog, node.options.syncsEngine) = (syncsBinlog, syncsEngine)
            node.options.applierThreads = syncsBinlog ? 1 : 8
            if changesID { node.options.serverID += 100 }
        }
    }

    private func syncDisks() async throws {
        while true {
            try await bridge.clock.sleep(for: .milliseconds(500))
            for node in bridge.sites.flatMap(\.nodes) where world.happens(percent: 40) {
                if world.happens(percent: 10) { node.sync() } else { node.syncEngine() }
            }
        }
    }

    /// Sleeps, and throws if the clients have seen a violation.
    private func advance(by duration: Duration) async throws {
        try await bridge.clock.sleep(for: duration)
        if let violation = clients.violation { throw violation }
    }

    // MARK: Faults

    private func injectFaults() async throws {
        var faults: [Task<Void, any Error>] = []
        var inProgress = 0
        let share = world.pick(powerCutWeights)
        let choices = BridgeFault.weighted + repeatElement(BridgeFault.powerCuts, count: share).joined()
        defer { for fault in faults { fault.cancel() } }
        for _ in 0...world.chance.below(Self.faultsPerRoundMax) {
            try await advance(by: world.duration(upTo: world.pick([.milliseconds(100), .seconds(1), .seconds(5)])))
            inProgress += 1
            faults.append(
                Task {
                    defer { inProgress -= 1 }
                    var fault: BridgeFault
                    repeat {
                        fault = world.pick(choices)
                    } while try await !BridgeFaultInjector(bridge, clients).inject(fault)
                    if BridgeFault.powerCuts.contains(fault) { counts.powerCuts += 1 }
                })
        }
        let limit = bridge.clock.now + Self.recoveryTimeMax
        while inProgress > 0, bridge.clock.now < limit { try await advance(by: .milliseconds(250)) }
        guard inProgress == 0 else { throw Violation("a command has not returned: \(bridge.summary)") }
        for fault in faults { try await fault.value }
        counts.faults += faults.count
    }

    /// Ends some rounds with a fault that only the administrator's next step can remove.
    private func injectLastingFault() async throws {
        let agent = bridge.agents[Int(lastingChance.below(UInt64(bridge.agents.count)))]
        let site = bridge.sites[Int(lastingChance.below(UInt64(bridge.sites.count)))]
        let node = site.nodes[Int(lastingChance.below(UInt64(site.nodes.count)))]
        let fault: String
        switch lastingChance.below(12) {
        case 0:
            agent.kill()
            fault = "\(agent.id) stays stopped"
        case 1 where site.nodes.count > 1 && site.nodes.allSatisfy(\.canCommit):
            node.isDiskHung = true
            fault = "the disk of \(node.name) hangs for good"
        case 2 where site.nodes.count > 1 && site.nodes.allSatisfy(\.canCommit):
            node.shutDown()
            fault = "\(node.name) stays stopped"
        default: return
        }
        if bridge.witness != nil { clients.expectsFailover = true }
        world.transcript.record("FAULT", fault)
        counts.faults += 1
        try await advance(by: .seconds(8))
    }

    /// Sets a site back to a backup that is a few seconds old.
    private func restoreSite() async throws {
        let site = world.pick(bridge.sites)
        let backup = site.nodes[0].disk
        try await advance(by: world.duration(upTo: .seconds(3)))
        world.transcript.record("FAULT", "the site of \(site.id) is restored from a backup")
        for node in site.nodes { node.kill() }
        try await advance(by: .seconds(2) + world.duration(upTo: .seconds(5)))
        site.galera.restore(backup)
        counts.faults += 1
    }

    // MARK: Recovery

    private var isHealthy: Bool {
        bridge.isHealthy && bridge.agents.allSatisfy { $0.status.summary.hasPrefix("Healthy") }
            && drills?.haveFinished != false
    }

    private func recover() async throws {
        defer { clients.isPaused = false }
        let limit = bridge.clock.now + Self.recoveryTimeMax
        // The bridge counts as recovered only when a write that it took while healthy has reached every node.
        while !(clients.isPaused && isHealthy && bridge.hasEqualRows) {
            guard bridge.clock.now < limit else {
                throw Violation(
                    (bridge.isHealthy
                        ? "I18: the rows differ in a healthy bridge: " : "I21: the bridge does not recover: ")
                        + bridge.summary + ". " + administrator.lastStatus)
            }
            if bridge.isHealthy, !clients.isPaused { clients.write() }
            clients.isPaused = bridge.isHealthy
            drills?.endSome()
            try await administrator.takeNextStep()
            try await advance(by: .seconds(1))
        }
    }

}
