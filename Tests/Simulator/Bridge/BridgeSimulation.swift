import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Replication

/// Runs a ``BridgeScenario`` through rounds of overlapping faults and commands. The bridge must recover after each.
@NodeLoop
final class BridgeSimulation {
    /// What a run concentrates on. The seed picks all that a focus leaves open.
    enum Focus {
        case everything, witness, powerCuts, ordinaryServers, drills, delay
    }

    struct Counts: Equatable {
        var faults: Int = 0
        /// The faults that were power cuts.
        var powerCuts: Int = 0
        /// How often each command was accepted, including those that status advised.
        var commands: [BridgeCommand: Int] = [:]
        var writes: Int = 0
        var drillWrites: Int = 0
        /// The rounds after which another site was the primary.
        var moves: Int = 0
        var exportedRows: Int = 0
        var virtualMilliseconds: UInt64 = 0
    }

    private let scenario: BridgeScenario
    private let focus: Focus
    private var counts: Counts = Counts()

    /// The sum over all runs of this process that have passed.
    private(set) static var totals: Counts = Counts()

    private static let actionsPerRoundMax: UInt64 = 16
    /// Switchovers are frequent, because most invariants are at stake during one.
    private static let frequent: [BridgeAction] =
        repeatElement(.command(.switchover), count: 4) + [.fault(.nodeCutOffFromAgent), .fault(.applierSlow)]

    static func run(seed: UInt64, focus: Focus, rounds: Int = 6, isTracing: Bool = false) async throws -> Counts {
        var chance = SplitMix64(seed: seed)
        let layout: BridgeLayout = pickLayout(for: focus, &chance)
        if isTracing { print(layout) }
        return try await layout.simulate(seed: chance.next(), isTracing: isTracing, prepare: pickOptions) {
            try await BridgeSimulation($0, focus).run(rounds: rounds)
        }
    }

    private init(_ scenario: BridgeScenario, _ focus: Focus) {
        self.scenario = scenario
        self.focus = focus
    }

    private var bridge: ModelBridge { scenario.bridge }
    private var world: ModelWorld { bridge.world }

    private static func pickLayout(for focus: Focus, _ chance: inout SplitMix64) -> BridgeLayout {
        let sizes: [Int] = (0..<(chance.below(3) == 0 ? 3 : 2)).map { _ in chance.below(4) == 0 ? 1 : 3 }
        let hasWitness: Bool = chance.below(2) == 0 || focus == .witness
        let hasServers: Bool = chance.below(5) == 0 || focus == .ordinaryServers
        let servers: Set<Int> = hasServers ? [[0], [1], [0, 1]][Int(chance.below(3))] : []
        let isDelayed: Bool = chance.below(4) == 0 && focus == .everything || focus == .delay
        let isUnadopted: Bool = chance.below(8) == 0 && focus == .everything && !isDelayed
        return BridgeLayout(
            model: ModelBridge.Layout(
                sizes: sizes, hasWitness: hasWitness, ordinaryServers: servers, nativeReplicas: isUnadopted ? [1] : []),
            delaySeconds: isDelayed ? 5 + Int(chance.below(15)) : 0, batchesApply: chance.below(4) > 0)
    }

    /// Another server id in the option file leads to mixed ids at the next bootstrap.
    private static func pickOptions(of bridge: ModelBridge) {
        let world: ModelWorld = bridge.world
        bridge.network.latency = world.duration(upTo: .milliseconds(100))
        for site in bridge.sites {
            let syncsBinlog: Bool = world.happens(percent: 50)
            let syncsEngine: Bool = world.happens(percent: 50)
            let changesID: Bool = world.happens(percent: 30)
            for node in site.nodes {
                node.sync()
                node.options.syncsBinlog = syncsBinlog
                node.options.syncsEngine = syncsEngine
                node.options.applierThreads = syncsBinlog ? 1 : 8
                if changesID { node.options.serverID += 100 }
            }
        }
    }

    private func run(rounds: Int) async throws -> Counts {
        let syncing = Task { try await syncDisks() }
        defer { syncing.cancel() }
        for round in 1...rounds {
            world.transcript.record("ROUND", "\(round)")
            let before: ModelSite? = bridge.primary
            for node in bridge.sites.flatMap(\.nodes) {
                node.dumpDelayMax = world.pick([.milliseconds(40), .milliseconds(1_500)])
                node.server?.fenceDelay = world.duration(upTo: .milliseconds(1_800))
            }
            if focus == .drills || world.happens(percent: 15) { try await startDrill() }
            if world.happens(percent: 8), !bridge.awaitsAdoption {
                try await restoreSite()
            } else {
                try await performActions()
            }
            try await injectLastingFault()
            try await scenario.recover()
            if let site = bridge.sites.first(where: { $0.rejoinCount > 0 }) {
                throw Violation("I28: \(site.id) has discarded its state, although it was not rolled back")
            }
            if bridge.primary !== before { counts.moves += 1 }
        }
        counts.commands = scenario.commands.accepted
        counts.writes = scenario.clients.writeCount
        counts.drillWrites = scenario.drillClients.writeCount
        counts.exportedRows = scenario.clients.exportedCount
        counts.virtualMilliseconds = bridge.clock.now.nanoseconds / millisecond
        Self.totals += counts
        return counts
    }

    private func syncDisks() async throws {
        while true {
            try await bridge.clock.sleep(for: .milliseconds(500))
            for node in bridge.sites.flatMap(\.nodes) where world.happens(percent: 40) {
                if world.happens(percent: 10) { node.sync() } else { node.syncEngine() }
            }
        }
    }

    // MARK: Actions

    /// Starts a drill at a standby site. The actions that follow may hit any of its steps.
    private func startDrill() async throws {
        let site: ModelSite = world.pick(bridge.sites.filter { $0 !== bridge.primary })
        await scenario.commands.run(.drillStart, at: BridgeTarget(site, for: .seconds(world.pick([0, 4, 19, 3_600]))))
        try await scenario.advance(by: world.duration(upTo: .seconds(3)))
    }

    /// The actions of one round. One that is listed twice is twice as likely.
    private func pickChoices() -> [BridgeAction] {
        // What a database's fault does to native replication is not the bridge's doing.
        if bridge.awaitsAdoption {
            return BridgeAction.commands + BridgeFault.ofAgents.map(BridgeAction.fault)
                + repeatElement(.command(.adopt), count: 4)
        }
        let powerCuts: Int = focus == .powerCuts ? 50 : world.pick([0, 2])
        return BridgeAction.faults + BridgeAction.commands + Self.frequent
            + repeatElement(BridgeFault.powerCuts.map(BridgeAction.fault), count: powerCuts).joined()
            + repeatElement(BridgeCommand.delayCommands.map(BridgeAction.command), count: focus == .delay ? 8 : 2)
            .joined()
    }

    private func performActions() async throws {
        var tasks: [Task<Void, any Error>] = []
        var inProgress: Int = 0
        let choices: [BridgeAction] = pickChoices()
        defer { for task in tasks { task.cancel() } }
        for _ in 0...world.chance.below(Self.actionsPerRoundMax) {
            let pauseMax: Duration = world.pick([.milliseconds(100), .seconds(1), .seconds(5)])
            try await scenario.advance(by: world.duration(upTo: pauseMax))
            inProgress += 1
            tasks.append(
                Task {
                    defer { inProgress -= 1 }
                    try await performOne(of: choices)
                })
        }
        let limit: ClusterCore.Instant = bridge.clock.now + BridgeScenario.recoveryTimeMax
        while inProgress > 0, bridge.clock.now < limit { try await scenario.advance(by: .milliseconds(250)) }
        guard inProgress == 0 else { throw Violation("I29: a command has not returned: \(bridge.summary)") }
        for task in tasks { try await task.value }
    }

    /// Tries actions until one has an effect.
    private func performOne(of choices: [BridgeAction]) async throws {
        while true {
            try Task.checkCancellation()
            let action: BridgeAction = world.pick(choices)
            guard try await scenario.perform(action, at: BridgeTarget(anywhereIn: bridge)) else { continue }
            guard case .fault(let fault) = action else { return }
            counts.faults += 1
            if BridgeFault.powerCuts.contains(fault) { counts.powerCuts += 1 }
            return
        }
    }

    /// Ends some rounds with a fault that only the administrator's next step can remove.
    private func injectLastingFault() async throws {
        let target = BridgeTarget(anywhereIn: bridge)
        let hasSpareNode: Bool = target.site.nodes.count > 1 && target.site.nodes.allSatisfy(\.canCommit)
        let fault: String
        switch world.chance.below(12) {
        case 0:
            target.agent.kill()
            fault = "\(target.agent.id) stays stopped"
        case 1 where hasSpareNode:
            target.node.isDiskHung = true
            fault = "the disk of \(target.node.name) hangs for good"
        case 2 where hasSpareNode:
            target.node.shutDown()
            fault = "\(target.node.name) stays stopped"
        default: return
        }
        if bridge.witness != nil { scenario.clients.expectsFailover = true }
        world.transcript.record("FAULT", fault)
        counts.faults += 1
        try await scenario.advance(by: .seconds(8))
    }

    /// Sets a site back to a backup that is a few seconds old.
    private func restoreSite() async throws {
        let site: ModelSite = world.pick(bridge.sites)
        let backup: ModelDisk = site.nodes[0].disk
        try await scenario.advance(by: world.duration(upTo: .seconds(3)))
        world.transcript.record("FAULT", "the site of \(site.id) is restored from a backup")
        if bridge.witness != nil { scenario.clients.expectsFailover = true }
        for node in site.nodes { node.kill() }
        try await scenario.advance(by: .seconds(2) + world.duration(upTo: .seconds(5)))
        site.galera.restore(backup)
        counts.faults += 1
    }
}

extension BridgeSimulation.Counts: CustomStringConvertible {
    var description: String {
        let accepted: [String] = BridgeCommand.allCases.compactMap { command in
            commands[command].map { "\(command) \($0)" }
        }
        return "\(faults) faults (\(powerCuts) power cuts), \(writes) writes, \(drillWrites) writes in drills, "
            + "\(moves) moves, \(exportedRows) exported rows, \(virtualMilliseconds) virtual ms; "
            + "commands: \(accepted.joined(separator: ", "))"
    }

    static func += (sum: inout Self, other: Self) {
        sum.faults += other.faults
        sum.powerCuts += other.powerCuts
        sum.commands.merge(other.commands, uniquingKeysWith: +)
        sum.writes += other.writes
        sum.drillWrites += other.drillWrites
        sum.moves += other.moves
        sum.exportedRows += other.exportedRows
        sum.virtualMilliseconds += other.virtualMilliseconds
    }
}
