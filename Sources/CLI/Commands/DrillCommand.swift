import APIModel
import ArgumentParser
import Foundation
import Platform

struct DrillCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "drill", abstract: "Test this standby site with writes, without touching production.",
        subcommands: [Start.self, End.self, Status.self])

    struct Start: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "start", abstract: "Make this standby site writable for test clients.",
            discussion: """
                The agent first saves the site's data in its data_dir. It keeps storing the primary site's log, but applies \
                none of it. During a drill, this command sets a new time limit.
                """)

        @OptionGroup var options: CLIRequestOptions
        @Option(name: .customLong("for"), help: ArgumentHelp("The time limit, as 30m or 4h.", valueName: "duration"))
        var limit: String = "1h"
        @Flag(help: "Do not compare the sites at the end.") var noCompare: Bool = false
        @Flag(help: "Only check whether a drill is possible.") var dryRun: Bool = false
        @Flag(help: "Do not ask for confirmation.") var yes: Bool = false

        func run() async throws {
            guard let seconds = DurationArgument.seconds(limit, atMost: DrillStartRequest.secondsRange.upperBound)
            else {
                throw ValidationError("--for needs one number and one unit, from 1s to 7d, such as 90m or 4h")
            }
            let api: LocalAgentClient = try LocalAgentClient(options.file.load())
            func ask(isDryRun: Bool) async throws -> DrillStatus {
                let request: DrillStartRequest = DrillStartRequest(
                    seconds: seconds, dryRun: isDryRun, compare: !noCompare)
                return try await api.call(.post, "/drill/start", body: request, timeout: LocalAgentClient.surveyTimeout)
            }
            if dryRun || !yes {
                let preview: DrillStatus = try await ask(isDryRun: true)
                let notes: String = preview.notes.map { $0 + "\n" }.joined()
                if dryRun {
                    return options.json
                        ? try preview.printAsJSON() : print(notes + Self.risks + "\na drill can begin here")
                }
                if preview.state == .none { try ConfirmationPrompt.ask(notes + Self.warning + "\n" + Self.risks) }
            }
            let started: DrillStatus = try await ask(isDryRun: false)
            let status: DrillStatus = try await follow(started, api, isQuiet: options.json) {
                $0.state == .finished || $0.state == .open && !$0.endpoints.isEmpty
            }
            try show(status, asJSON: options.json)
            if status.state != .open { throw ExitCode.failure }
            if options.json { return }
            print(status.address == nil ? "\n\(Self.risks)" : "\n\(Self.addressAdvice)\n\(Self.risks)")
        }

        private static let warning: String = "All that is written at this site from now on will be discarded."
        private static let addressAdvice: String =
            "Give the test clients the address after `connect to`. It stops working when the drill ends."
        private static let risks: String = """
            A test client that connects directly to a node writes to production if this site takes over.
            A load balancer that checks only read_only can send production's writes into the drill.
            """
    }

    struct End: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "end", abstract: "Discard the drill's writes, catch up, and compare the sites.",
            discussion: """
                Test clients are disconnected. Interrupting this command does not stop the work. Exits with 1 if the sites \
                differ afterwards, or could not be compared.
                """)

        @OptionGroup var options: CLIRequestOptions
        @Flag(help: "Do not compare the sites, which reads all rows at both.") var noCompare: Bool = false
        @Flag(help: "Do not wait until the drill has ended.") var noWait: Bool = false

        func run() async throws {
            let api: LocalAgentClient = try LocalAgentClient(options.file.load())
            var status: DrillStatus = try await api.call(
                .post, "/drill/end", body: DrillEndRequest(compare: noCompare ? false : nil))
            if !noWait { status = try await follow(status, api, isQuiet: options.json) { $0.state == .finished } }
            try show(status, asJSON: options.json)
            if status.sitesEqual == false || status.failure != nil { throw ExitCode.failure }
        }
    }

    struct Status: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "status", abstract: "Show the drill in progress, or the report of the last one.")

        @OptionGroup var options: CLIRequestOptions

        func run() async throws { try await options.show(.get, "/drill") { ($0 as DrillStatus).text } }
    }

    private static func follow(
        _ started: DrillStatus, _ api: LocalAgentClient, isQuiet: Bool, until isDone: (DrillStatus) -> Bool
    ) async throws -> DrillStatus {
        try await JobFollower(isQuiet: isQuiet, interval: .milliseconds(100)).follow {
            try await api.call(.get, "/drill") as DrillStatus
        } assess: {
            try progress(of: started, in: $0, until: isDone)
        }
    }

    static func progress(of started: DrillStatus, in status: DrillStatus, until isDone: (DrillStatus) -> Bool)
        throws(CLIError) -> JobFollower.Progress<DrillStatus>
    {
        guard status.startedAt == started.startedAt else {
            throw CLIError(
                "the agent no longer reports the drill that began at \(started.startedAt ?? "?"), so its result is "
                    + "unknown; see `wolfscale drill status`")
        }
        if isDone(status) { return .ended(status) }
        return .running(status.state == .open ? nil : status.step + (status.failure.map { " (\($0))" } ?? ""))
    }

    private static func show(_ status: DrillStatus, asJSON: Bool) throws {
        asJSON ? try status.printAsJSON() : print(status.text)
    }
}

extension DrillStatus {
    fileprivate var step: String {
        switch state {
        case .none: "this site has had no drill; for a drill at another site, run this command there"
        case .preparing: "saving this site's data" + TransferEstimate.suffix(secondsLeft)
        case .open: "open for test clients"
        case .discarding: "discarding the drill's writes"
        case .catchingUp: "catching up with the log"
        case .comparing: "comparing the sites" + TransferEstimate.suffix(secondsLeft)
        case .finished: "finished"
        }
    }

    fileprivate var text: String {
        if state == .none { return step }
        let times: [(String, Double?)] = [
            ("saving", seconds.preparing), ("open", seconds.open), ("discarding", seconds.discarding),
            ("catching up", seconds.catchingUp), ("comparing", seconds.comparing),
        ]
        let nodes: String = endpoints.joined(separator: ", ")
        let connectTo: String? = state == .open ? address ?? nodes : nil
        let otherNodes: String? = address == nil ? nil : nodes
        let rows: [(label: String, value: String?)] =
            [
                ("drill", step), ("started", startedAt), ("data as of", position),
                ("connect to", connectTo), ("nodes", otherNodes),
                ("time limit", state == .open ? expiresAt : nil), ("ended", endReason.map { "because \($0)" }),
                ("finished", finishedAt), ("discarded", discarded?.text),
                ("times", times.compactMap { name, time in time.map { "\(name) \($0) s" } }.joined(separator: ", ")),
                ("sites", sitesEqual.map { $0 ? "equal" : "DIFFERENT" }), ("failure", failure),
            ] + notes.map { ("note", $0) }
        return rows.compactMap { label, value in
            value.flatMap { $0.isEmpty ? nil : label.padding(toLength: 12, withPad: " ", startingAt: 0) + $0 }
        }.joined(separator: "\n")
    }
}

extension DrillStatus.Discarded {
    fileprivate var text: String {
        let logged: String = rowChanges.map { "row changes: \($0), statements: \(statements ?? 0), " } ?? ""
        return logged + "tables scanned: \(tablesScanned), tables loaded again: \(tablesReloaded)"
    }
}
