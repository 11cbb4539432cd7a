import Foundation

/// The DBA at a check point, who does only what status advises until the bridge is healthy.
final class CommandOperator {
    private let bridge: BridgeLab
    private let repairs: PowerOperator
    /// What each agent reported at the last poll.
    private var reported: [String] = []

    init(bridge: BridgeLab) {
        self.bridge = bridge
        repairs = PowerOperator(bridge: bridge)
        repairs.acceptsReload = true
    }

    var interventions: [String: Int] { repairs.interventions }

    /// Returns when every site's agent says "Healthy", and has no warning.
    func recover(by deadline: ContinuousClock.Instant) throws {
        while true {
            try bridge.requireAgentsRunning()
            let problems: [String] = try followAdvice()
            for problem in Set(problems).subtracting(reported).sorted() { PowerOperator.record(problem) }
            reported = problems
            if problems.isEmpty { return }
            guard .now < deadline else { throw LabError("the bridge does not become healthy: \(problems)") }
            usleep(500_000)
        }
    }

    /// - Returns: What was wrong before.
    private func followAdvice() throws -> [String] {
        var found: [String] = []
        for agent in bridge.siteAgents {
            if let problem = try repairs.followAdvice(of: agent) { found.append("\(agent.id): \(problem)") }
        }
        let areSitesHealthy: Bool = found.isEmpty
        for agent in bridge.siteAgents {
            for problem in try agent.problems() where !Self.isAboutOptionFile(problem) {
                // The delayed site may stay the primary, where its delay has no effect.
                if problem.code == "delay_off", try agent.status().database.state == "primary" { continue }
                found.append("\(agent.id): \(problem.code) | \(problem.text)")
                // A delay that was suspended for a repair stays so until the repair is done.
                guard areSitesHealthy || problem.code != "delay_off", let command = Self.command(in: problem.text)
                else { continue }
                try repairs.intervene(command, at: agent)
            }
        }
        if areSitesHealthy, try repairs.resolveOpenExports() { found.append("an export of orphans was open") }
        guard found.isEmpty else { return found }
        return bridge.siteAgents.map { "\($0.id): \(bridge.summary(at: $0))" }.filter { !$0.contains(": Healthy") }
    }

    /// The lab's servers do not sync, and start writable.
    private static func isAboutOptionFile(_ problem: (code: String, text: String)) -> Bool {
        problem.code == "node_setting" || problem.text.contains("started without read_only")
    }

    /// The first command in a warning that ends what an administrator began, or repeats what has failed.
    private static func command(in text: String) -> String? {
        let pattern = /`wolfscale (drill end|resume|bridge enable [^`]+|delay (?:resume|suspend)|backup now|verify)`/
        return text.firstMatch(of: pattern).map { $0.1 == "delay suspend" ? "delay suspend --yes" : String($0.1) }
    }
}

extension LabNode {
    /// The problems in `GET /status`, each with its reason and its advice.
    func problems() throws -> [(code: String, text: String)] {
        let status: [String: Any]? =
            try JSONSerialization.jsonObject(with: http("GET", "/status").body) as? [String: Any]
        return (status?["problems"] as? [[String: Any]] ?? []).map { fields in
            (
                fields["code"] as? String ?? "",
                ["advice", "reason"].compactMap { fields[$0] as? String }.joined(separator: " | ")
            )
        }
    }
}

extension BridgeLab {
    func requireAgentsRunning() throws {
        if let agent = agents.first(where: { !$0.agentIsRunning }) {
            throw LabError("\(agent.id) has exited: \(tail(agent))")
        }
    }
}
