import APIModel
import ArgumentParser
import Backups
import ClusterCore
import Config
import Foundation
import Platform
import ReplicatedLog
import Replication

struct DelayCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "delay", abstract: "Hold a delayed member, or roll it forward.",
        discussion: "Run these commands on the member that has replication.delay_seconds.",
        subcommands: [Status.self, Hold.self, Forward.self, Resume.self, Suspend.self], defaultSubcommand: Status.self)

    struct Status: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "status", abstract: "Show how far this member has applied the log, and what comes next.")

        @OptionGroup var options: CLIRequestOptions

        func run() async throws { try await options.show(.get, "/delay", render: ApplyDelayFormatter.render) }
    }

    struct Hold: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "hold", abstract: "Stop applying the log at this member.",
            discussion: """
                The member still receives the log. The hold lasts until `wolfscale delay resume`, also across restarts. \
                If the agent is stopped, the hold is in force when it starts.
                """)

        @OptionGroup var options: CLIRequestOptions

        func run() async throws {
            guard try holdStoppedAgent(options.file.load()) else {
                return try await options.show(.post, "/delay/hold", render: ApplyDelayFormatter.render)
            }
            if options.json { return try ["state": ApplyDelayStatus.State.held.rawValue].printAsJSON() }
            print("The agent is stopped. When it starts, this member is held, and applies nothing.")
        }

        /// A stopped agent would apply everything that is overdue as soon as it starts.
        ///
        /// - Returns: False unless this is a delayed member whose agent is stopped.
        private func holdStoppedAgent(_ configuration: Configuration) throws -> Bool {
            let path: String = configuration.node.dataDirectory
            // The directory's lock proves that no agent runs, and keeps one from starting meanwhile.
            guard configuration.replication.delaySeconds > 0, configuration.hasLog,
                let directory = try? AgentDataDirectory.open(path)
            else { return false }
            defer { withExtendedLifetime(directory) {} }
            switch try? ApplyDelayRecord.read(in: path) {
            case .held: return true
            case .suspended:
                throw CLIError(
                    "this member has no older data, because its delay is suspended. Use `wolfscale restore --table` "
                        + "with a backup instead")
            case .scheduled, nil:
                try ApplyDelayRecord.held(through: .zero, since: Date()).write(in: path)
                DurableFile.giveToOwnerOfFolder(ApplyDelayRecord.path(in: path))
                return true
            }
        }
    }

    struct Forward: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "forward",
            abstract: "Apply the log up to just before a transaction or a time, and hold there.",
            discussion: """
                Returns when the database has got there. If you interrupt the command, the agent still continues to that \
                point. `wolfscale wal inspect --find` shows the GTID of a statement.
                """)

        @OptionGroup var options: CLIRequestOptions
        @Option(
            help: ArgumentHelp(
                "The first transaction to leave out, as a GTID. Or a time: 14:05, \"2026-12-17 14:05\" or 2026-12-17T14:05:00Z.",
                valueName: "gtid-or-time"))
        var before: String

        /// The problems that keep a database from applying the log until a person acts.
        private static let stops: Set<ProblemCode> = [
            .applierStopped, .diverged, .needsCopy, .databaseDown, .noUsableNode,
        ]

        static func request(before text: String) throws(CLIError) -> DelayForwardRequest {
            if let gtid = GTID(text) {
                return DelayForwardRequest(beforeGTID: "\(gtid)")
            }
            guard text.contains(":") else {
                throw CLIError("--before takes a GTID like 0-1-42, or a time like \"2026-12-17 14:05\", not \(text)")
            }
            let time: Date = try RestoreTimeFormat.read(text, option: "--before")
            return DelayForwardRequest(beforeTime: Date(iso8601: text) == nil ? time.formatted(.iso8601) : text)
        }

        func run() async throws {
            let request: DelayForwardRequest = try Self.request(before: before)
            let api: LocalAgentClient = try LocalAgentClient(options.file.load())
            var status: ApplyDelayStatus = try await api.call(.post, "/delay/forward", body: request)
            if status.appliedLSN < status.releasedLSN { status = try await follow(api, to: status.releasedLSN) }
            // An agent that has just started may not have known how far its database was.
            if let gtid = request.beforeGTID, status.next?.gtid != gtid {
                throw CLIError(
                    "this member has already applied \(gtid), and cannot go back. It is held now. Use `wolfscale restore "
                        + "--table` with a backup instead, and run `wolfscale delay resume`")
            }
            if options.json { return try status.printAsJSON() }
            print(ApplyDelayFormatter.render(status))
        }

        private func follow(_ api: LocalAgentClient, to goal: LSN) async throws -> ApplyDelayStatus {
            try await JobFollower(isQuiet: options.json).follow {
                (try await api.call(.get, "/delay") as ApplyDelayStatus, try await api.status())
            } assess: { status, node in
                guard status.state == .held, status.releasedLSN == goal else {
                    throw CLIError(
                        "another command has moved or ended the hold at \(before); see `wolfscale delay status`")
                }
                guard status.appliedLSN < goal else { return .ended(status) }
                if let problem = node.problems?.first(where: { Self.stops.contains($0.code) }) {
                    throw CLIError("the database cannot roll forward: \(problem.sentence). This member stays held")
                }
                let state: String = node.database.state
                return .running(
                    state == "replica"
                        ? "entries to apply: \(goal - status.appliedLSN)"
                        : "waiting, because the database is \(state); see `wolfscale status`")
            }
        }
    }

    struct Resume: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "resume", abstract: "End a hold or a suspension, and follow the delay again.",
            discussion: "Everything that is older than the delay is applied at once, including what you held back.")

        @OptionGroup var options: CLIRequestOptions

        func run() async throws { try await options.show(.post, "/delay/resume", render: ApplyDelayFormatter.render) }
    }

    struct Suspend: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "suspend", abstract: "Apply the whole backlog, so that this member can be promoted.",
            discussion: "The member is an ordinary one until `wolfscale delay resume`, also across restarts.")

        @OptionGroup var options: CLIRequestOptions
        @Flag(help: "Do not ask.") var yes: Bool = false

        func run() async throws {
            let status: ApplyDelayStatus = try await LocalAgentClient(options.file.load()).call(.get, "/delay")
            if !yes, status.state.isInForce {
                try ConfirmationPrompt.ask(
                    (status.state == .held ? "This member is \(status.summary). " : "")
                        + "This applies all that it has received, so its older data is gone.")
            }
            try await options.show(.post, "/delay/suspend", render: ApplyDelayFormatter.render)
        }
    }
}

enum ApplyDelayFormatter {
    static func render(_ status: ApplyDelayStatus) -> String {
        var rows: [(label: String, text: String)] = [("delay", status.summary), ("backlog", backlog(status))]
        if let next = status.next {
            rows.append(("next", next.gtid + (next.time.map { ", committed at \($0)" } ?? "")))
        }
        if let endpoint = status.endpoint { rows.append(("database", endpoint)) }
        return rows.map { $0.label.padding(toLength: 10, withPad: " ", startingAt: 0) + $0.text }.joined(
            separator: "\n")
    }

    private static func backlog(_ status: ApplyDelayStatus) -> String {
        func entries(_ count: UInt64) -> String { "\(count) \(count == 1 ? "entry" : "entries")" }
        let (waiting, applying): (UInt64, UInt64) = (
            status.storedLSN - status.releasedLSN, status.releasedLSN - status.appliedLSN
        )
        if waiting == 0, applying == 0 { return "none" }
        return "\(entries(waiting)) held back" + (applying > 0 ? ", \(entries(applying)) being applied" : "")
    }
}
