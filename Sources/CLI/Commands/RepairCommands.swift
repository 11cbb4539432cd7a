import APIModel
import ArgumentParser
import Foundation
import MariaDBServer
import Platform

struct RebuildCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rebuild", abstract: "Replace a member's database by a copy of another member's.",
        discussion: """
            The member's own data is removed once the copy follows the log. Writes continue meanwhile. Interrupting this command does \
            not stop the copy.
            """)

    @OptionGroup var options: ConfigFileOption
    @Argument(help: "The member's node.id.") var node: String
    @Option(help: "The node.id of the member to copy; the nearest good follower if not given.") var from: String?
    @Option(help: "The highest rate of the transfer, in MB a second.") var rate: Double?
    @Flag(help: "Do not wait until the copy is in place.") var noWait = false
    @Flag(help: "Do not ask for confirmation.") var yes = false
    @Flag(help: "Print the member as JSON when done, and nothing else.") var json = false

    func run() async throws {
        let api = try LocalAgentClient(options.load())
        if !yes { try ConfirmationPrompt.askAtTerminal("The database of \(node) will be replaced by a copy.") }
        let request = MemberRebuildRequest(from: from, rateMB: rate)
        let body = try await api.send(.post, LocalAgentClient.path(ofMember: node) + "/rebuild", body: request)
        let asked = try api.decode(MemberStatus.self, from: body)
        if noWait, json { return body.printAsIs() }
        if noWait { return print("\(node) was asked to replace its database; `wolfscale members` shows how far it is") }
        try await follow(api, since: asked.copiedAt)
    }

    /// Prints the rebuild's progress until it ends. `previous` is the time of the member's previous rebuild.
    private func follow(_ api: LocalAgentClient, since previous: String?) async throws {
        var run: Run = Run(node: node, previous: previous)
        let asked: ContinuousClock.Instant = .now
        let member: MemberStatus = try await JobFollower(isQuiet: json, skipsStaleReport: true).follow {
            try await api.cluster()
        } assess: { cluster in
            try run.progress(of: cluster.members.first { $0.id == node }, after: .now - asked)
        }
        if json { return try member.printAsJSON() }
        print("\(node) has a new database and follows the log")
    }

    /// Recognises the end of the rebuild that this command has asked for.
    struct Run {
        let node: String
        let previous: String?
        var hasBegun: Bool = false

        mutating func progress(of member: MemberStatus?, after waited: Duration) throws(CLIError)
            -> JobFollower.Progress<MemberStatus>
        {
            guard let member else {
                throw CLIError(
                    "\(node) is not a member any more, so its rebuild cannot be followed; see `wolfscale members`")
            }
            if let failure = member.rebuild?.failure {
                throw CLIError(
                    "\(node) keeps its database: \(failure)".addingRemedy(
                        "`journalctl -u wolfscale` on \(node) has the details, and `wolfscale rebuild \(node)` tries again"
                    ))
            }
            // A small database may be rebuilt entirely between two polls.
            let isCopied: Bool = member.copiedAt != nil && member.copiedAt != previous
            hasBegun = hasBegun || member.state == .rebuilding || isCopied
            if hasBegun, member.state == .active, member.condition == nil {
                if isCopied { return .ended(member) }
                return .missing(
                    CLIError(
                        "\(node) follows the log, but reports no new database, as after a restart of its agent. Run "
                            + "`wolfscale rebuild \(node)` again"))
            }
            if !hasBegun, member.state == .active, waited > .seconds(30) {
                throw CLIError(
                    """
                    \(node) has not begun the rebuild within 30 seconds; see its log (`journalctl -u wolfscale` \
                    there)
                    """)
            }
            let text: String =
                member.rebuild?.description ?? member.condition?.action ?? member.condition?.reason
                ?? member.state.rawValue
            return .running("\(node): \(text)")
        }
    }
}

struct PauseCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "pause", abstract: "Stop automatic repairs in the whole cluster, for maintenance by hand.",
        discussion: """
            The agents still report what is wrong with a database, and leave it as it is. Commits still need a majority, and a dead \
            leader is still replaced. On a Galera bridge, a stopped replica channel stays stopped, and a node that you make \
            read-only stays so. Fencing and failover continue. `wolfscale resume` ends the pause; it also expires automatically.
            """)

    @OptionGroup var options: CLIRequestOptions
    @Option(name: .customLong("for"), help: "For how long: 90s, 30m, 1h; at most 7d.") var duration = "1h"

    func run() async throws {
        guard let seconds = DurationArgument.seconds(duration, atMost: 7 * 86_400) else {
            throw ValidationError("--for takes a time like 90s, 30m or 1h, at most 7d")
        }
        try await options.show(.post, "/cluster/pause", body: AutoRepairPauseRequest(seconds: seconds)) {
            (result: AutoRepairPauseResult) in
            "repairs are paused until \(result.pausedUntil ?? "now"); `wolfscale resume` ends that"
        }
    }
}

struct ResumeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "resume", abstract: "Let the agents repair databases again, after `wolfscale pause`.")

    @OptionGroup var options: CLIRequestOptions

    func run() async throws {
        try await options.show(.post, "/cluster/pause", body: AutoRepairPauseRequest(seconds: 0)) {
            (_: AutoRepairPauseResult) in
            "the agents repair databases again"
        }
    }
}
