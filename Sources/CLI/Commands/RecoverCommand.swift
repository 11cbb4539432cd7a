import APIModel
import ArgumentParser
import ClusterCore
import Foundation

struct RecoverCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "recover",
        abstract: "Recover when most hosts are permanently lost, or all databases are in doubt.",
        discussion: """
            Run it on the member with the most recent data, or with --site on any host there. Without both it changes nothing and says what would be missing. \
            If a lost host comes back, it stops taking writes, and keeps its data until you run `wolfscale rebuild` for it.
            """)

    @OptionGroup var options: ConfigFileOption
    @Option(help: ArgumentHelp("Every voter that does not answer, separated by commas.", valueName: "nodes")) var lost:
        String?
    @Option(help: "Instead: this host's site. All hosts elsewhere that do not answer are lost, and those here vote.")
    var site: String?
    @Flag(
        help:
            "Instead: continue with this host's database, when `wolfscale status` advises that. The others get copies of it."
    )
    var trustDatabase = false

    @Flag(help: "Do not ask for confirmation.") var yes = false
    @Flag(help: "Print the API's JSON response.") var json = false

    func validate() throws {
        if trustDatabase, lost != nil || site != nil {
            throw ValidationError("--trust-database cannot be combined with --lost or --site; give one or the other")
        }
    }

    func run() async throws {
        let api = try LocalAgentClient(options.load())
        if trustDatabase { return try await trust(api) }
        let body = try await api.send(.post, "/cluster/recover", body: QuorumRecoveryRequest(site: site, dryRun: true))
        if json, lost == nil, site == nil { return body.printAsIs() }
        let plan = try api.decode(QuorumRecoveryPlan.self, from: body)
        if !json { print(Self.text(plan)) }
        guard lost != nil || site != nil else {
            let voters = plan.absent.filter(\.role.votes).map(\.id).joined(separator: ",")
            return print("\nNothing was changed. If these hosts are lost for good: wolfscale recover --lost \(voters)")
        }
        if !yes { try ConfirmationPrompt.ask("\nThe cluster will continue with the data of \(plan.node).") }
        let names = lost?.split(separator: ",").map { $0.trimmingCharacters(in: .whitespaces) }
        let answer = try await api.send(.post, "/cluster/recover", body: QuorumRecoveryRequest(lost: names, site: site))
        if json { return answer.printAsIs() }
        let advice =
            site == nil
            ? "Add hosts soon: there is one voter" : "The other hosts of its site vote as soon as they have caught up"
        print("\(plan.node) is the cluster now; `wolfscale members` shows it. \(advice)")
    }

    private func trust(_ api: LocalAgentClient) async throws {
        if !yes {
            try ConfirmationPrompt.ask(
                "This host's database will replace the others, although it may lack confirmed writes.")
        }
        let answer = try await api.send(.post, "/cluster/trust-database")
        if json { return answer.printAsIs() }
        let member = try api.decode(MemberStatus.self, from: answer)
        print(
            "the cluster continues with the database of \(member.id); `wolfscale members` shows the copies. Make a new backup soon"
        )
    }

    static func text(_ plan: QuorumRecoveryPlan) -> String {
        var lines = ["\(plan.node) has the log through entry \(plan.lastLSN), GTID \(plan.gtid)"]
        if let time = plan.lastWrittenAt { lines.append("The last entry was written at \(time).") }
        for member in plan.absent {
            let seen =
                member.silentForSeconds.map { "silent for \(Int($0)) s" } ?? "not seen since this agent started"
            let more = member.lastLSN.map { last in
                last > plan.lastLSN
                    ? ", and had \(UInt64(last - plan.lastLSN)) entries more then"
                    : ", and had no more than this node then"
            }
            lines.append("\(member.id) (\(member.role.rawValue)): \(seen)\(more ?? "")")
        }
        if !plan.present.isEmpty {
            lines.append("These members answer and stay: \(plan.present.joined(separator: ", "))")
        }
        lines.append("Writes that were confirmed and are only on the silent hosts will be missing.")
        return lines.joined(separator: "\n")
    }
}
