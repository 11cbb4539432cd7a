import Foundation
import MariaDBClient

/// A bridge under light load whose standby site is sabotaged. The agent must notice and repair each act. (I27)
public final class SabotageLab {
    public let bridge: BridgeLab
    /// The seconds from each act until the agent had noticed it.
    public private(set) var outcomes: [(act: SabotageAct, seconds: Double, wasReported: Bool)] = []

    private static let noticeSecondsMax: Double = 60
    private static let repairTimeMax: Duration = .seconds(180)

    public init() throws {
        let settings: [String: [String]] = [
            "cluster": ["election_timeout_min_ms = 4000", "election_timeout_max_ms = 6000"]
        ]
        bridge = try BridgeLab(name: "sabotage", nodes: 1, settings: settings, timeouts: GaleraCluster.patient)
        while bridge.b.nodes.count < SabotageAct.nodeCount { _ = try bridge.b.addNode() }
    }

    /// - Parameter report: Called with a line for each round.
    public func run(_ rounds: [[SabotageAct]], report: (String) -> Void) throws {
        try bridge.start()
        try BridgeWorkload.prepare(bridge.a)
        let saboteur: Saboteur = try Saboteur(bridge)
        let workload = BridgeWorkload(
            lab: bridge, clients: 1, restMicroseconds: 50_000)
        workload.start()
        defer { workload.stop() }
        try awaitHealthy()
        for (index, acts) in rounds.enumerated() {
            let before: Int = try bridge.rowDifferenceCount()
            try saboteur.commit(acts)
            let begun: Double = Workload.now
            try awaitNotice(of: acts, saboteur)
            try Lab.eventually("the agent has repaired \(acts)", within: Self.repairTimeMax, every: .milliseconds(300))
            { try acts.allSatisfy(saboteur.hasEqualRows) }
            guard try bridge.rowDifferenceCount() > before else {
                throw LabError("the rows are equal again, but the row check has counted no difference: \(acts)")
            }
            try awaitHealthy()
            let slowest: Double = outcomes.suffix(acts.count).map(\.seconds).max() ?? 0
            report(
                "\(index + 1)/\(rounds.count) \(acts[0].moment.rawValue): \(acts.count) acts noticed in "
                    + "\(Int(slowest.rounded(.up))) s, healthy after \(Int((Workload.now - begun).rounded(.up))) s")
        }
        try workload.whilePaused {
            try bridge.waitUntilEqualPositions(from: bridge.a)
            try GaleraNode.requireEqualDumps(bridge.clusters.flatMap(\.nodes), options: ["--no-create-info"])
        }
    }

    /// An act is noticed when status names its table. A repair can be quicker than a poll, so that counts too.
    private func awaitNotice(of acts: [SabotageAct], _ saboteur: Saboteur) throws {
        let begun: Double = Workload.now
        var hidden: [SabotageAct] = acts
        while !hidden.isEmpty {
            let reasons: [String] = try reportedDifferences()
            if let reason = reasons.first(where: { text in !acts.contains { text.contains($0.table) } }) {
                throw LabError("status reports a difference that the saboteur has not made: \(reason)")
            }
            let seconds: Double = Workload.now - begun
            guard seconds <= Self.noticeSecondsMax else {
                throw LabError("not noticed within \(Int(Self.noticeSecondsMax)) s: \(hidden)")
            }
            hidden.removeAll { act in
                let isReported: Bool = reasons.contains { $0.contains(act.table) }
                // A table can be unreadable for a moment, as during a state transfer.
                guard isReported || (try? saboteur.hasEqualRows(act)) == true else { return false }
                outcomes.append((act, seconds, isReported))
                return true
            }
            usleep(200_000)
        }
    }

    private func reportedDifferences() throws -> [String] {
        let problems: [[String: Any]] = try bridge.status(bridge.agentB)["problems"] as? [[String: Any]] ?? []
        return problems.filter { $0["code"] as? String == "rows_differ" }.compactMap { $0["reason"] as? String }
    }

    private func awaitHealthy() throws {
        try Lab.eventually("the bridge is healthy", within: Self.repairTimeMax, every: .milliseconds(300)) {
            let summary: String = bridge.summary(at: bridge.agentB)
            guard summary.hasPrefix("Healthy") else { throw LabError(summary) }
            return try reportedDifferences().isEmpty
        }
    }
}
