import APIModel
import ArgumentParser
import Config
import Foundation
import Platform

struct SwitchoverCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "switchover", abstract: "Move the writes to another site or member, without losing any.",
        discussion: """
            On a bridge, it also moves the writes back after a failover, once `wolfscale repair` has made the old site a \
            standby. If the primary site is lost, use `wolfscale failover`.

            Examples:
              wolfscale switchover paris --dry-run
              wolfscale switchover paris
            """)

    @Argument(
        help: ArgumentHelp(
            "The next primary site, or a member's node.id. With a name, the command shows its plan, and asks on a terminal.",
            valueName: "site"))
    var target: String?
    @OptionGroup var options: ConfigFileOption
    @Flag(help: "On a Galera bridge: promote a site although its rows are known to differ.")
    var acceptDifferences: Bool = false
    @OptionGroup var plan: PlanOptions
    @OptionGroup(title: "Advanced") var advanced: AdvancedOptions

    struct AdvancedOptions: ParsableArguments {
        @Option(help: "The next leader's node.id. By default, the best member, or the standby site of this host.")
        var to: String?
        @Option(help: "Instead: the site whose hosts vote and lead from now on; the others stand by.") var site: String?
        @Flag(help: "On a Galera bridge: like `wolfscale failover`, but it neither moves counters nor waits.")
        var force: Bool = false
    }

    private var to: String? { advanced.to }
    private var site: String? { advanced.site }
    private var force: Bool { advanced.force }
    private var yes: Bool { plan.yes }
    private var dryRun: Bool { plan.dryRun }
    private var json: Bool { plan.json }

    func validate() throws {
        if to != nil, site != nil {
            throw ValidationError("--to names a host, and --site a site: give only one of them")
        }
        guard let target else { return }
        if force { throw ValidationError("to take over from a lost site, run `wolfscale failover \(target)`") }
        if to != nil || site != nil { throw ValidationError("name the target once: leave out --to and --site") }
    }

    func run() async throws {
        let configuration: Configuration = try options.load()
        let api: LocalAgentClient = try LocalAgentClient(configuration)
        guard let target else { return try await runUnplanned(api, isBridge: configuration.replication.mode == .async) }
        let cluster: ClusterStatus = try await api.cluster()
        if cluster.bridge == true {
            let sites: BridgeSites = BridgeSites(cluster, local: configuration.node.id)
            return try await PlannedSwitchover(
                api: api, sites: sites, plan: plan, acceptsDifferences: acceptDifferences
            )
            .run(to: target)
        }
        var command: SwitchoverCommand = self
        if cluster.members.contains(where: { $0.id == target }) {
            command.advanced.to = target
        } else {
            command.advanced.site = target
        }
        if !yes, !dryRun {
            try ConfirmationPrompt.askAtTerminal("The writes will pause briefly, and move to \(target).")
        }
        try await command.runUnplanned(api, isBridge: false)
    }

    /// The forms without a name. Scripts read their output, so only a terminal gets a bridge's own words.
    private func runUnplanned(_ api: LocalAgentClient, isBridge: Bool) async throws {
        if force, !dryRun {
            // Do a dry run first, so that the user is not asked to confirm a switchover that would be refused.
            let trial = SwitchoverRequest(to: to, site: site, force: true, dryRun: true)
            let preview: SwitchoverResult = try await Self.repeatingWhileUnavailable {
                try await api.call(.post, "/cluster/switchover", body: trial)
            }
            printError((preview.risk ?? "The other site may lose writes.") + "\n")
            if !yes { try ConfirmationPrompt.ask("The other site may lose writes.") }
        }
        var request = SwitchoverRequest(to: to, site: site, force: force ? true : nil, dryRun: dryRun ? true : nil)
        request.acceptDifferences = acceptDifferences ? true : nil
        let body = try await move(request, api)
        if json { return body.printAsIs() }
        let result = try api.decode(SwitchoverResult.self, from: body)
        if dryRun, let risk = result.risk { printError(risk + "\n") }
        let pause = result.pauseMS.map { "; writes paused for \($0) ms" } ?? ""
        if isBridge, isatty(STDOUT_FILENO) == 1 {
            return print("the site of \(result.leaderID) \(dryRun ? "could become" : "is") the primary\(pause)")
        }
        if dryRun { return print("it could be done now: \(result.leaderID) would lead") }
        print("\(result.leaderID) leads, term \(result.term)\(pause)")
    }

    /// Repeats a request that has no effect. For some seconds after the primary site fails, the agent still forwards
    /// requests to it, and they fail.
    static func repeatingWhileUnavailable<Answer>(
        for limit: Duration = .seconds(15), every interval: Duration = .milliseconds(500),
        _ request: () async throws -> Answer
    ) async throws -> Answer {
        let deadline = ContinuousClock.now + limit
        while true {
            do { return try await request() } catch let error as CLIError {
                guard error.isTemporary || error.isOutcomeUnknown, .now < deadline else { throw error }
            }
            try await Task.sleep(for: interval)
        }
    }

    /// Requests the switchover. If the answer to a site switchover is lost, polls for its outcome: it is recorded in
    /// the log, so the next leader completes it.
    private func move(_ request: SwitchoverRequest, _ api: LocalAgentClient) async throws -> Data {
        do {
            return try await api.send(.post, "/cluster/switchover", body: request, timeout: .seconds(90))
        } catch {
            guard error.isOutcomeUnknown, site != nil, !dryRun else { throw error }
            guard let now = try? await api.cluster() else {
                throw CLIError("\(error). The move may still complete: run `wolfscale status` on another host")
            }
            guard now.bridge != true else { throw error }
            return try await JobFollower(isQuiet: true, interval: .milliseconds(200)).follow {
                try await api.cluster()
            } assess: { cluster in
                if let leader = cluster.members.first(where: { $0.id == cluster.leaderID }), leader.site == site,
                    leader.state == .active
                {
                    return .ended(try JSONEncoder().encode(SwitchoverResult(leaderID: leader.id, term: cluster.term)))
                }
                return .missing(error)
            }
        }
    }
}
