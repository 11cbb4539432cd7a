import ClusterCore
import Config
import ControlPlaneSupport
import GaleraModel
import Platform
import ReplicatedLog
import Replication

/// Breaks all of a bridge but its primary site, which must keep taking writes. (I28)
///
/// A long outage matters because the log fills and the binlogs expire. So the log is small, and those two are events of
/// their own. Meanwhile the primary site's nodes and its agent restart as for an update.
@NodeLoop
final class OutageSimulation {
    struct Counts: CustomStringConvertible {
        var faults: Int = 0
        var rollbacks: Int = 0
        var fullLogs: Int = 0
        var restarts: Int = 0
        var longestWait: Duration = .zero

        var description: String {
            "\(faults) faults (\(rollbacks) agents rolled back, \(fullLogs) logs filled), \(restarts) restarts at the "
                + "primary site; the longest wait for a write there was \(longestWait.inWords)"
        }
    }

    private let scenario: BridgeScenario
    private let availability: AvailabilityCheck
    private var snapshots: [String: [ModelHostSnapshot]] = [:]
    private var counts: Counts = Counts()

    /// The sum over all runs of this process that have passed.
    private(set) static var totals: Counts = Counts()

    private static let faultsOfNodes: [BridgeFault] = [
        .nodeKilled, .nodeRestarted, .nodeFrozen, .nodePartitioned, .nodeCutOffFromAgent, .diskHangs, .applierSlow,
        .channelStopped, .siteKilled, .nodeLosesPower, .nodesLosePower,
    ]

    static func run(seed: UInt64, rounds: Int = 4, isTracing: Bool = false) async throws -> Counts {
        var chance = SplitMix64(seed: seed)
        let sizes: [Int] = (0..<(chance.below(3) == 0 ? 3 : 2)).map { _ in chance.below(3) == 0 ? 1 : 2 }
        let hasBackups: Bool = chance.below(3) == 0
        var layout = BridgeLayout(model: ModelBridge.Layout(sizes: sizes, hasWitness: chance.below(2) == 0))
        layout.model.hasSmallLogs = true
        layout.hasBackups = hasBackups
        if isTracing { print(layout) }
        return try await layout.simulate(seed: chance.next(), isTracing: isTracing) {
            $0.network.latency = $0.world.duration(upTo: .milliseconds(100))
        } _: {
            try await OutageSimulation($0).run(rounds: rounds)
        }
    }

    private init(_ scenario: BridgeScenario) {
        self.scenario = scenario
        availability = AvailabilityCheck(scenario)
    }

    private var bridge: ModelBridge { scenario.bridge }
    private var world: ModelWorld { bridge.world }

    private func run(rounds: Int) async throws -> Counts {
        try await scenario.recover()
        for round in 1...rounds {
            world.transcript.record("ROUND", "\(round)")
            for agent in bridge.agents { snapshots[agent.id, default: []].append(try agent.takeSnapshot()) }
            if world.happens(percent: 50) {
                await scenario.commands.run(.switchover, at: world.pick(bridge.sites))
                try await scenario.recover()
            }
            guard let primary = bridge.primary else { throw Violation("no primary site: \(bridge.summary)") }
            let rejoinCount: Int = primary.rejoinCount
            let watching = Task { try await availability.watch(primary) }
            defer { watching.cancel() }
            // With a witness, one member after the other fails, so that a majority is left.
            let others: [ModelAgent] = bridge.agents.filter { $0 !== primary }
            for _ in 0...world.chance.below(2) {
                try await causeOutage(of: bridge.witness == nil ? others : [world.pick(others)], beside: primary)
            }
            try await scenario.recover()
            guard bridge.primary === primary, primary.rejoinCount == rejoinCount else {
                throw Violation("I28: \(primary.id) has lost its role, or has discarded its state")
            }
        }
        Self.totals.add(counts, longestWait: availability.longestWait)
        counts.longestWait = availability.longestWait
        return counts
    }

    /// Returns when the victims' agents run and answer again. Their sites may still need a repair.
    private func causeOutage(of victims: [ModelAgent], beside primary: ModelSite) async throws {
        let lasting: ModelAgent? = world.happens(percent: 60) ? world.pick(victims) : nil
        let end: (@NodeLoop () throws -> Void)? = lasting.map(takeOffline)
        let lanes: [Task<Void, any Error>] =
            [Task { try await maintain(primary) }]
            + victims.filter { $0 !== lasting }.map { agent in Task { try await disturb(agent) } }
            + bridge.sites.filter { $0 !== primary }.map { site in Task { try await disturbNodes(of: site) } }
        defer { for lane in lanes { lane.cancel() } }
        for lane in lanes { try await lane.value }
        try end?()
        if let lasting, world.happens(percent: 30) { try rollBack(lasting) }
        // An agent that was rolled back has no vote until it has joined again, for which it needs its nodes.
        try await scenario.advance(by: .seconds(3))
        let votesAgain: Bool = victims.allSatisfy {
            $0.isResponsive && primary.cluster.membership[$0.number]?.role.votes == true
        }
        if bridge.witness != nil, !votesAgain { try await scenario.recover() }
    }

    private func takeOffline(_ agent: ModelAgent) -> @NodeLoop () throws -> Void {
        world.transcript.record("FAULT", "\(agent.id) is offline for long")
        counts.faults += 1
        switch world.chance.below(3) {
        case 0: return bridge.isolate(agent)
        case 1:
            let process: ProcessClock = agent.node.process
            process.isFrozen = true
            return { process.isFrozen = false }
        default:
            agent.cutPower()
            return agent.start
        }
    }

    private func disturb(_ agent: ModelAgent) async throws {
        for _ in 0...world.chance.below(12) {
            var target: BridgeTarget = pickTarget(at: bridge.sites[0])
            target.agent = agent
            if world.happens(percent: 15) {
                try rollBack(agent)
                try await scenario.advance(by: target.duration)
            } else {
                try await inject(world.pick(BridgeFault.ofAgents), at: target)
            }
        }
    }

    private func disturbNodes(of site: ModelSite) async throws {
        for _ in 0...world.chance.below(24) {
            try await inject(world.pick(Self.faultsOfNodes), at: pickTarget(at: site))
        }
    }

    private func pickTarget(at site: ModelSite) -> BridgeTarget {
        var target = BridgeTarget(site, for: world.duration(upTo: world.pick([.seconds(1), .seconds(1), .seconds(6)])))
        target.node = world.pick(site.nodes)
        return target
    }

    private func inject(_ fault: BridgeFault, at target: BridgeTarget) async throws {
        if try await scenario.perform(.fault(fault), at: target) { counts.faults += 1 }
        try await scenario.advance(by: world.duration(upTo: .milliseconds(500)))
    }

    private func rollBack(_ agent: ModelAgent) throws {
        // Some agent must keep the log, and the model has no check for a host that was replaced.
        guard bridge.agents.allSatisfy({ $0.admission == nil }),
            try agent.restore(world.pick(snapshots[agent.id] ?? []))
        else { return }
        world.transcript.record("FAULT", "the host of \(agent.id) is restored from a snapshot")
        counts.faults += 1
        counts.rollbacks += 1
        try agent.start()
    }

    // MARK: Routine at the primary site

    private func maintain(_ site: ModelSite) async throws {
        for _ in 0...world.chance.below(5) {
            try await scenario.advance(by: world.duration(upTo: .seconds(3)))
            switch world.chance.below(6) {
            case 0, 1:
                world.transcript.record("FAULT", "the log of \(site.id) fills")
                try await bridge.fillLog(at: site)
                counts.faults += 1
                counts.fullLogs += 1
            case 2:
                world.transcript.record("FAULT", "the binlogs of \(site.id) expire")
                for node in site.nodes where node.catchUp() { node.purgeBinlogs() }
                counts.faults += 1
            case 3:
                world.transcript.record("ADMIN", "restarts \(site.id)")
                await site.shutDown()
                try await scenario.advance(by: world.duration(upTo: .seconds(1)))
                try site.start()
                counts.restarts += 1
                try await awaitWrites(at: site)
            default: if site.nodes.count > 1 { try await restartNodes(of: site) }
            }
        }
    }

    private func restartNodes(of site: ModelSite) async throws {
        for node in site.nodes {
            world.transcript.record("ADMIN", "restarts \(node.name)")
            node.shutDown()
            try await scenario.advance(by: world.duration(upTo: .seconds(2)))
            node.start()
            counts.restarts += 1
            try await awaitWrites(at: site)
        }
    }

    /// The ``AvailabilityCheck`` ends a wait that takes too long.
    private func awaitWrites(at site: ModelSite) async throws {
        while !site.nodes.allSatisfy(\.takesClientWrites) || site.state != .primary {
            try await scenario.advance(by: .milliseconds(100))
        }
    }
}

extension OutageSimulation.Counts {
    fileprivate mutating func add(_ other: Self, longestWait wait: Duration) {
        faults += other.faults
        rollbacks += other.rollbacks
        fullLogs += other.fullLogs
        restarts += other.restarts
        longestWait = max(longestWait, wait)
    }
}
