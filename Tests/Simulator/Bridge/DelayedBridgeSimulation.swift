import APIModel
import ClusterCore
import Config
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import ReplicatedLog
import Replication

/// Runs a ``ModelBridge`` whose standby site is delayed. Between faults, an administrator holds that site, rolls it forward
/// and resumes it. It must apply nothing early, stop exactly where it was told to, and never take writes.
@NodeLoop
final class DelayedBridgeSimulation {
    struct Counts: Equatable {
        var faults: Int = 0
        var writes: Int = 0
        var forwards: Int = 0
    }

    private let bridge: ModelBridge
    private let clients: BridgeClients
    private let delay: Duration
    private var commitTimes: [Int: ClusterCore.Instant] = [:]
    /// While the site is held, the position that it must not pass.
    private var heldAt: GTIDPosition?
    /// What the administrator has released ahead of the schedule.
    private var forwarded: GTIDPosition = GTIDPosition()
    private var violation: Violation?
    private var counts: Counts = Counts()

    /// Faults that a bridge outlasts without a resynchronisation, which would rightly end the delay.
    private static let faults: [BridgeFault] = [
        .nodeKilled, .nodeRestarted, .nodeFrozen, .nodePartitioned, .nodeCutOffFromAgent, .nodeLags, .applierSlow,
        .channelStopped, .captureKilled, .agentKilled, .agentRestarted, .agentFrozen, .agentLosesPower, .agentIsolated,
        .linkCutOneWay, .switchover,
    ]

    static func run(seed: UInt64, rounds: Int = 3, isTracing: Bool = false) async throws -> Counts {
        var chance: SplitMix64 = SplitMix64(seed: seed)
        let layout: ModelBridge.Layout = ModelBridge.Layout(hasWitness: chance.below(2) == 0)
        let (batches, seconds): (Bool, Int) = (chance.below(4) > 0, 5 + Int(chance.below(15)))
        return try await ModelBridge.simulate(layout, seed: chance.next(), isTracing: isTracing) { configuration in
            configuration.galera.batchApply = batches
            if configuration.node.site == "b" { configuration.replication.delaySeconds = seconds }
        } _: { bridge in
            try await DelayedBridgeSimulation(bridge, delay: .seconds(seconds)).run(rounds: rounds)
        }
    }

    private init(_ bridge: ModelBridge, delay: Duration) {
        (self.bridge, self.delay) = (bridge, delay)
        clients = BridgeClients(bridge)
        for galera in bridge.sites.map(\.galera) {
            galera.willCommit = { [weak self, checkRows = galera.willCommit] writeSet, node in
                checkRows(writeSet, node)
                self?.check(writeSet, at: node)
            }
        }
    }

    private var world: ModelWorld { bridge.world }
    private var primary: ModelSite { bridge.sites[0] }
    private var delayed: ModelSite { bridge.sites[1] }
    private var commands: ApplyDelayCommands { ApplyDelayCommands(delayed.node.environment) }

    private func run(rounds: Int) async throws -> Counts {
        bridge.network.latency = world.duration(upTo: .milliseconds(100))
        for agent in bridge.agents { try agent.start() }
        try await settle()
        let writing: Task<Void, any Error> = Task { try await clients.run() }
        defer { writing.cancel() }
        for round in 1...rounds {
            world.transcript.record("ROUND", "\(round)")
            clients.isPaused = false
            try await advance(by: world.duration(upTo: delay * 2))
            try await injectFaults()
            if world.happens(percent: 70) {
                try await awaitPosition()
                let held: LSN = try await commands.hold().releasedLSN
                heldAt = try delayed.cluster.log.state(through: max(held, delayed.cluster.log.first.previous)).position
                try await injectFaults()
            }
            for _ in 0..<world.chance.below(3) { try await rollForward() }
            heldAt = nil
            _ = try await commands.resume()
            try await injectFaults()
            clients.isPaused = true
            try await settle()
            try clients.checkRows()
        }
        counts.writes = clients.writeCount
        return counts
    }

    private func advance(by duration: Duration) async throws {
        try await bridge.clock.sleep(for: duration)
        if let violation = violation ?? clients.violation { throw violation }
    }

    private func injectFaults() async throws {
        for _ in 0..<world.chance.below(4) {
            if try await BridgeFaultInjector(bridge, clients).inject(world.pick(Self.faults)) { counts.faults += 1 }
            try await advance(by: .milliseconds(100) + world.duration(upTo: .seconds(3)))
            try await bridge.wait("all nodes are back") { bridge.sites.flatMap(\.nodes).allSatisfy(\.canCommit) }
        }
    }

    private func settle() async throws {
        try await bridge.wait("the delayed site has caught up, and is healthy", within: delay + .seconds(120)) {
            bridge.hasEqualRows && primary.isWritable && delayed.state == .replica
                && bridge.sites.allSatisfy { $0.backend.problem == nil && $0.backend.health == .ok }
        }
        try await advance(by: .zero)
    }

    /// An agent that has just started does not know yet what its site has applied.
    private func awaitPosition() async throws {
        try await bridge.wait("the delayed site follows") { delayed.state == .replica }
        try await advance(by: .seconds(2))
    }

    /// Rolls forward to a transaction that the seed picks, through more faults, and compares the rows.
    private func rollForward() async throws {
        try await awaitPosition()
        let (status, log): (ApplyDelayStatus, Log) = (try await commands.status(), delayed.cluster.log)
        guard status.storedLSN > status.releasedLSN else { return }
        let lsn: LSN = status.releasedLSN.next + Int(world.chance.below(status.storedLSN - status.releasedLSN))
        guard let batch = try log.read(from: lsn, bytesMax: 1).first,
            case let entry = try batch.entries()[Int(lsn - batch.first)], let gtid = entry.gtid,
            let lastID = GaleraModel.ModelTransaction(entry.body).changes.first(where: { $0.id == 0 })?.before
        else { return }
        let (goal, before): (GTIDPosition, GTIDPosition?) = (try log.state(through: lsn.previous).position, heldAt)
        heldAt = goal
        forwarded.advance(to: goal)
        do { _ = try await commands.forward(DelayForwardRequest(beforeGTID: "\(gtid)")) } catch {
            // The schedule may have released the transaction since the status was read.
            guard before == nil, "\(error)".contains("already applied") else { throw error }
            return heldAt = nil
        }
        world.transcript.record("ADMIN", "rolled forward to just before \(gtid)")
        counts.forwards += 1
        try await injectFaults()
        try await bridge.wait("the delayed site is just before \(gtid)", within: .seconds(180)) {
            delayed.nodes.allSatisfy { $0.rows[0] == lastID }
        }
        try await advance(by: world.duration(upTo: delay * 2))
    }

    private func check(_ writeSet: ModelWriteSet, at node: ModelGaleraNode) {
        let ids: [Int] = writeSet.changes.filter { $0.table == .application && $0.id > 0 }.map(\.id)
        guard node.cluster === delayed.galera else {
            for id in ids { commitTimes[id] = bridge.clock.now }
            return
        }
        guard let gtid = writeSet.sourceGTID else {
            if let id = ids.first { report("the delayed site has taken the write of row \(id)") }
            return
        }
        if let heldAt, !writeSet.changes.isEmpty, !heldAt.covers(gtid) {
            report("\(node.name) applies \(gtid), although it is held at \(heldAt)")
        }
        guard !forwarded.covers(gtid), let id = ids.last, let committed = commitTimes[id] else { return }
        let age: Duration = bridge.clock.now - committed
        // The agent also measures the delay on its own monotonic clock, which may run fast.
        let least: Duration = delay * 1_000 / Int(max(1_000, delayed.host.clockRatePerMille)) - .milliseconds(1)
        if age < least, hasCommitTime(gtid) {
            report("\(node.name) applies row \(id) after \(age), not after \(delay)")
        }
    }

    /// The model's binlog events are dated 1970, so a transaction that was captured late is due at once.
    private func hasCommitTime(_ gtid: GTID) -> Bool {
        let log: Log = delayed.cluster.log
        do {
            return try log.locate(gtid).flatMap { try log.headers(from: $0, limit: 1).first }?.appendedMs != nil
        } catch {
            report("cannot find \(gtid) in the log: \(error)")
            return false
        }
    }

    private func report(_ text: String) {
        world.transcript.record("delay", "VIOLATION \(text)")
        violation = violation ?? Violation(text)
    }
}
