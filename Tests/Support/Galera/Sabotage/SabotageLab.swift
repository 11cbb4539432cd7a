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
            let reported: [String: Set<String>] = try reportedDifferences()
            for (table, nodes) in reported
            where !acts.contains(where: { $0.table == table && nodes.isSubset(of: damagedNodes(by: $0)) }) {
                throw LabError("status reports \(table) on \(nodes.sorted()), but the acts are \(acts)")
            }
            let seconds: Double = Workload.now - begun
            guard seconds <= Self.noticeSecondsMax else {
                throw LabError("not noticed within \(Int(Self.noticeSecondsMax)) s: \(hidden)")
            }
            hidden.removeAll { act in
                let isReported: Bool = reported[act.table] != nil
                // A table can be unreadable for a moment, as during a state transfer.
                guard isReported || (try? saboteur.hasEqualRows(act)) == true else { return false }
                outcomes.append((act, seconds, isReported))
                return true
            }
            usleep(200_000)
        }
    }

    /// The tables that the standby site's status lists as different, with the addresses of their nodes.
    private func reportedDifferences() throws -> [String: Set<String>] {
        let status: [String: Any] = try bridge.status(bridge.agentB)
        let sites: [[String: Any]]? = (status["bridge"] as? [String: Any])?["sites"] as? [[String: Any]]
        let listed: [[String: Any]] =
            (sites?.first?["rows"] as? [String: Any])?["differences"] as? [[String: Any]] ?? []
        return listed.reduce(into: [:]) { $0[$1["table"] as? String ?? ""] = Set($1["endpoints"] as? [String] ?? []) }
    }

    private func damagedNodes(by act: SabotageAct) -> Set<String> {
        Set(bridge.b.nodes.enumerated().filter { act.hits(nodeAt: $0.offset) }.map(\.element.address))
    }

    private func awaitHealthy() throws {
        try Lab.eventually("the bridge is healthy", within: Self.repairTimeMax, every: .milliseconds(300)) {
            let summary: String = bridge.summary(at: bridge.agentB)
            guard summary.hasPrefix("Healthy") else { throw LabError(summary) }
            return try reportedDifferences().isEmpty
        }
    }
}
