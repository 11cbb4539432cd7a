import APIModel
import ClusterCore
import Platform

/// Runs `wolfscale switchover SITE` on a bridge.
struct PlannedSwitchover {
    let api: LocalAgentClient
    let sites: BridgeSites
    let plan: PlanOptions
    let acceptsDifferences: Bool

    private struct Result: Encodable {
        var dryRun: Bool
        var primary: String
        var formerPrimary: String?
        var pauseMs: UInt64?
    }

    func run(to name: String) async throws {
        let target: MemberStatus = try sites.site(named: name)
        var result: Result = Result(dryRun: plan.dryRun, primary: target.siteLabel)
        if target.id == sites.primary?.id, target.writable == true {
            guard plan.json else { return print("\(target.siteLabel) is the primary site already.") }
            return try plan.finish([], result: result)
        }
        let former: String = sites.primary?.siteLabel ?? "the primary site"
        result.formerPrimary = sites.primary?.siteLabel
        var request: SwitchoverRequest = SwitchoverRequest(to: target.id, dryRun: true)
        request.acceptDifferences = acceptsDifferences ? true : nil
        do { try await api.send(.post, "/cluster/switchover", body: request, timeout: .seconds(90)) } catch {
            // A site that has returned after a failover needs a repair first, which its own problem names.
            guard sites.primary?.writable == true, let problem = target.condition, !problem.isDifference else {
                throw error
            }
            throw CLIError("\(target.siteLabel) cannot take the writes yet: \(problem.sentence)")
        }
        let steps: [String] = [
            "\(former) becomes read-only, and ships its last writes.",
            "\(target.siteLabel) applies them, and becomes the primary site.",
            "Writes pause for a few seconds. None is lost.",
        ]
        guard
            try plan.confirm(
                ["Switch over from \(former) to \(target.siteLabel):"] + steps.bulleted, needs: .atTerminal)
        else { return try plan.finish([], result: result) }

        request.dryRun = nil
        let moved: SwitchoverResult = try await api.call(
            .post, "/cluster/switchover", body: request, timeout: .seconds(90))
        try await plan.follower.awaitWrites(at: target, api)
        result.pauseMs = moved.pauseMS
        let pause: String = moved.pauseMS.map { " Writes paused for \($0) ms." } ?? ""
        try plan.finish(
            [
                "\(target.siteLabel) is the primary site, and \(former) is a standby.\(pause)",
                "The proxies follow automatically. Point other applications to the nodes of \(target.siteLabel).",
            ], result: result)
    }
}
