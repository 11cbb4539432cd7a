import APIModel
import ArgumentParser
import Foundation
import Platform

struct SwitchoverCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "switchover", abstract: "Move the leader, or the primary site.",
        discussion: "A switchover loses no write, unless you add --force.")

    @OptionGroup var options: ConfigFileOption
    @Option(help: "The next leader's node.id; the best member if not given.") var to: String?
    @Option(help: "Instead: the site whose hosts vote and lead from now on; the others stand by.") var site: String?
    @Flag(help: "On a Galera bridge: take over without the other site. Writes that it has not shipped are lost.")
    var force = false
    @Flag(help: "On a Galera bridge: promote a site although its rows are known to differ.")
    var acceptDifferences: Bool = false
    @Flag(help: "With --force: do not ask for confirmation.") var yes = false
    @Flag(help: "Only check whether the switchover is possible.") var dryRun = false
    @Flag(help: "Print the API's JSON response.") var json = false

    func validate() throws {
        if to != nil, site != nil {
            throw ValidationError("--to names a host, and --site a site: give only one of them")
        }
    }

    func run() async throws {
        let api = try LocalAgentClient(options.load())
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
        if dryRun { return print("it could be done now: \(result.leaderID) would lead") }
        let pause = result.pauseMS.map { "; writes paused for \($0) ms" } ?? ""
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
