import APIModel
import ArgumentParser
import ClusterCore
import Foundation
import Platform

struct FailoverCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "failover", abstract: "Let a standby site take over from a lost primary site.",
        discussion: """
            First make sure that no application can still write at the lost site. The command shows what would be missing. \
            Before the first write, it moves the AUTO_INCREMENT counters and sequences of busy tables ahead. When the lost \
            site returns, `wolfscale repair` recovers its last writes.

            Examples:
              wolfscale failover --dry-run
              wolfscale failover
            """)

    @Argument(help: "The site that takes over. By default, the standby site that has the most writes.")
    var site: String?
    @OptionGroup var options: ConfigFileOption
    @OptionGroup var plan: PlanOptions

    private struct Result: Encodable {
        var dryRun: Bool
        var primary: String
        var formerPrimary: String?
        var risk: String?
        var counters: RaisedCounters?
    }

    func run() async throws {
        let api: LocalAgentClient = try LocalAgentClient(options.load())
        let sites: BridgeSites = try await BridgeSites(
            api, otherwise: "A cluster fails over automatically; if most of its hosts are lost, see `wolfscale recover`"
        )
        let (target, preview): (MemberStatus, SwitchoverResult) = try await chooseTarget(sites, api)
        let former: String? = sites.primary.flatMap { $0.id == target.id ? nil : $0.siteLabel }
        var result: Result = Result(
            dryRun: plan.dryRun, primary: target.siteLabel, formerPrimary: former, risk: preview.risk)
        let steps: [String] =
            ["Fail over\(former.map { " from \($0)" } ?? "") to \(target.siteLabel):"]
            + ((preview.risk?.split(separator: "\n").map(String.init) ?? []) + [
                "The AUTO_INCREMENT counters and sequences of busy tables move ahead, so that new rows take other ids. "
                    + "A counter with fewer than 100,000 values left stays as it is.",
                "Make sure that no application can still write at \(former ?? "another site").",
            ]).bulleted
        guard try plan.confirm(steps, needs: .always) else { return try plan.finish([], result: result) }

        var request: SwitchoverRequest = SwitchoverRequest(to: target.id, force: true)
        request.raiseCounters = true
        try await api.send(.post, Self.path(at: target), body: request, timeout: .seconds(120))
        try await plan.follower.awaitWrites(at: target, api)
        let counters: RaisedCounters = try await api.call(
            .get, LocalAgentClient.path("/bridge/failover", at: target.id))
        result.counters = counters
        let lines: [String] =
            counters.raised.map { "  moved the counter of \($0.name) from \($0.from) to \($0.to)" }
            + counters.skipped.map { "  left the counter of \($0)" }
            + [
                "\(target.siteLabel) is the primary site, and takes writes.",
                "The proxies follow automatically. Point other applications to the nodes of \(target.siteLabel).",
            ]
            + (former.map {
                [
                    "If nodes of \($0) still run, they take writes until their agent returns, so stop them.",
                    "When \($0) is back, run `wolfscale repair \($0)`.",
                ]
            } ?? [])
        try plan.finish(lines, result: result)
    }

    private static func path(at site: MemberStatus) -> String {
        LocalAgentClient.path("/cluster/switchover", at: site.id)
    }

    /// Asks each candidate for a dry run. A site refuses if another one has more of the primary site's writes.
    private func chooseTarget(_ sites: BridgeSites, _ api: LocalAgentClient) async throws -> (
        MemberStatus, SwitchoverResult
    ) {
        var refusal: (any Error)?
        for candidate in try site.map({ [try sites.site(named: $0)] }) ?? Self.candidates(sites) {
            let request: SwitchoverRequest = SwitchoverRequest(to: candidate.id, force: true, dryRun: true)
            do {
                return (
                    candidate,
                    try await SwitchoverCommand.repeatingWhileUnavailable {
                        try await api.call(.post, Self.path(at: candidate), body: request)
                    }
                )
            } catch { refusal = refusal ?? error }
        }
        throw refusal ?? Self.noCandidate(sites)
    }

    /// The standby sites that answer. A delayed site comes last, and otherwise the local one comes first.
    static func candidates(_ sites: BridgeSites) -> [MemberStatus] {
        func rank(_ site: MemberStatus) -> Int { (site.isDelayed ? 2 : 0) + (site.id == sites.local ? 0 : 1) }
        return sites.standbys.filter { $0.state != .offline }.sorted { rank($0) < rank($1) }
    }

    private static func noCandidate(_ sites: BridgeSites) -> CLIError {
        guard let standby = sites.standbys.first else {
            return CLIError("there is no other site that could take over")
        }
        let alone: String? = sites.primary.flatMap { primary in
            primary.id == sites.local && primary.writable == false
                ? " If all other sites are lost for good, `wolfscale failover \(primary.siteLabel)` makes this one writable."
                : nil
        }
        return CLIError(
            "no standby site answers, so nothing was changed. To fail over while the link is down, run this command on "
                + "the host of \(standby.siteLabel).\(alone ?? "")")
    }
}

extension JobFollower {
    /// The problems that keep a new primary site read-only until it is repaired.
    private static let promotionFailures: [ProblemCode?] = [.diverged, .applierStopped, .needsCopy, .noUsableNode]

    /// Waits until a site that is taking over is writable.
    func awaitWrites(at site: MemberStatus, _ api: LocalAgentClient) async throws {
        var follower: JobFollower = self
        follower.interval = .milliseconds(100)
        try await follower.follow {
            try await api.cluster()
        } assess: { cluster -> Progress<Void> in
            let member: MemberStatus? = cluster.members.first { $0.id == site.id }
            if member?.writable == true, cluster.primaryID == site.id { return .ended(()) }
            guard cluster.leaderID == site.id else {
                return .missing(CLIError("\(site.siteLabel) has not taken over; see `wolfscale status`"))
            }
            guard let problem = member?.condition, problem.code != .roleChanging else { return .running(nil) }
            if problem.advice != nil, Self.promotionFailures.contains(problem.code) {
                throw CLIError("\(site.siteLabel) is the primary site, but takes no writes yet: \(problem.sentence)")
            }
            return .running(problem.action)
        }
    }
}
