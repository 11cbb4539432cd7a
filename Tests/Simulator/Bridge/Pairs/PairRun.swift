import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Replication

/// One run of a ``BridgePair``. All runs have the same seed, so the first action takes the same course in each of
/// them until the second arrives.
@NodeLoop
struct PairRun {
    /// A moment at which status shows that the first action has advanced.
    struct Step: Sendable {
        /// The time since the first action began.
        let offset: Duration
        /// What has changed in status.
        let text: String
    }

    private let pair: BridgePair
    private let scenario: BridgeScenario

    private static let seed: UInt64 = 1
    /// The actions have ended when status has not changed for this long.
    private static let quietTime: Duration = .seconds(3)
    /// An operation that keeps changing for this long needs the administrator.
    private static let busyTimeMax: Duration = .seconds(30)

    /// Runs the first action alone.
    ///
    /// - Returns: The steps that it went through; none if it is refused or impossible in this layout.
    static func findSteps(of pair: BridgePair, isTracing: Bool = false) async throws -> [Step] {
        try await simulate(pair, isTracing: isTracing) { try await $0.recordSteps() }
    }

    static func run(_ pair: BridgePair, at step: Step, isTracing: Bool = false) async throws {
        try await simulate(pair, isTracing: isTracing) { try await $0.overlap(at: step) }
    }

    private static func simulate<Value: Sendable>(
        _ pair: BridgePair, isTracing: Bool, _ body: @escaping @NodeLoop (PairRun) async throws -> Value
    ) async throws -> Value {
        try await pair.layout.simulate(seed: seed, isTracing: isTracing) { bridge in
            for node in bridge.sites.flatMap(\.nodes) { node.sync() }
        } _: { scenario in
            let run = PairRun(pair: pair, scenario: scenario)
            try await run.prepare()
            let value: Value = try await body(run)
            try await scenario.recover()
            return value
        }
    }

    private var bridge: ModelBridge { scenario.bridge }

    private func prepare() async throws {
        try await scenario.advance(by: .seconds(2))
        if pair.layout.isHeld { await scenario.commands.run(.delayHold, at: bridge.sites[1]) }
        for action in pair.prerequisites {
            _ = try await perform(BridgePair.Half(action: action, site: pair.first.site))
            try await watch(pollingEvery: .milliseconds(100))
        }
    }

    private func perform(_ half: BridgePair.Half) async throws -> Bool {
        let duration: Duration =
            switch half.action {
            // This outlasts the lease, so that a witness lets another site take over.
            case .fault(.siteLosesPower), .fault(.agentIsolated): .seconds(bridge.witness == nil ? 6 : 16)
            case .command(.drillStart): .seconds(3_600)
            case .command, .fault: .seconds(3)
            }
        return try await scenario.perform(half.action, at: BridgeTarget(bridge.sites[half.site], for: duration))
    }

    private func recordSteps() async throws -> [Step] {
        let first = Action { try await perform(pair.first) }
        let steps: [Step] = try await watch([first], pollingEvery: .milliseconds(4))
        return try await first.task.value ? [Step(offset: .microseconds(1), text: "at once")] + steps : []
    }

    private func overlap(at step: Step) async throws {
        let first = Action { try await perform(pair.first) }
        try await scenario.advance(by: step.offset)
        let second = Action { try await perform(pair.second) }
        try await watch([first, second], pollingEvery: .milliseconds(200))
        for action in [first, second] { _ = try await action.task.value }
    }

    // MARK: Watching status

    @NodeLoop private final class Action {
        private(set) var hasReturned: Bool = false
        private(set) var task: Task<Bool, any Error> = Task { false }

        init(_ body: @escaping @NodeLoop () async throws -> Bool) {
            task = Task {
                defer { hasReturned = true }
                return try await body()
            }
        }
    }

    /// Waits until the actions have returned and status is quiet, and returns each new status on the way.
    @discardableResult
    private func watch(_ actions: [Action] = [], pollingEvery interval: Duration) async throws -> [Step] {
        let start: ClusterCore.Instant = bridge.clock.now
        var lastChange: ClusterCore.Instant = start
        var seen: [[String]] = [status]
        var steps: [Step] = []
        while true {
            try await scenario.advance(by: interval)
            let now: ClusterCore.Instant = bridge.clock.now
            let current: [String] = status
            if !seen.contains(current), let previous = seen.last {
                let changed: [String] = zip(current, previous).filter { $0 != $1 }.map(\.0)
                steps.append(Step(offset: now - start, text: changed.joined(separator: "; ")))
                seen.append(current)
                lastChange = now
            }
            if actions.allSatisfy(\.hasReturned), scenario.commands.refusals.faultsInProgress == 0 {
                if now > lastChange + Self.quietTime || now > start + Self.busyTimeMax { return steps }
            } else {
                lastChange = now
                if now > start + BridgeScenario.recoveryTimeMax { throw Violation("I29: a command has not returned") }
            }
        }
    }

    /// The states and steps that status shows for each site, without their numbers.
    private var status: [String] {
        bridge.sites.map { site in
            guard site.isRunning else { return "\(site.id) is \(site.admission == nil ? "stopped" : "joining")" }
            let backend: GaleraBackend = site.backend
            var parts: [String] = [backend.state.rawValue]
            if site.cluster.isLeader { parts.append("leads") }
            if site.cluster.isPaused { parts.append("paused") }
            if site.nodes.contains(where: \.isDamaged) { parts.append("damaged") }
            if !site.galera.hasQuorum || site.nodes.allSatisfy({ $0.server == nil }) { parts.append("no nodes") }
            if let delay = site.node.applyDelay.state { parts.append(delay.rawValue) }
            if backend.drillStatus.state != .none { parts.append("drill \(backend.drillStatus.state)") }
            let reload: SiteDataReloadStatus = backend.reloadStatus
            if reload.state == .running { parts.append(reload.step.filter { !$0.isNumber }) }
            let adoption: SiteAdoptionStatus = backend.adoptionStatus
            if adoption.state == .running { parts.append(adoption.step.filter { !$0.isNumber }) }
            return "\(site.id) is \(parts.joined(separator: ", "))"
        }
    }
}
