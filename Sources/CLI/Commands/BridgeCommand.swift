import APIModel
import ArgumentParser
import Config
import Foundation
import Platform

struct BridgeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bridge", abstract: "Administer this site of a bridge between Galera clusters.",
        subcommands: [
            BridgeCheckCommand.self, BridgePrepareCommand.self, BridgeAdoptCommand.self, BridgeSeedCommand.self,
            Resync.self, Reload.self, Cancel.self, Retry.self, Conflict.self,
            BridgeDisableCommand.self, BridgeEnableCommand.self,
        ])

    /// The limit for a request that surveys both sites.
    static let surveyTimeout: Duration = .seconds(250)

    struct Conflict: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "conflict", abstract: "Show the row at which this site's applier stopped.",
            discussion: "It prints row data, which logs and `wolfscale status` redact, so it needs the admin role.")

        @OptionGroup var options: CLIRequestOptions

        func run() async throws {
            try await options.show(.get, "/bridge/conflict", timeout: .seconds(60)) {
                OrphanTransactionFormatter.render($0 as BridgeApplyConflict)
            }
        }
    }

    struct Cancel: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "cancel", abstract: "Stop this site's reload, resynchronisation or adoption.",
            discussion:
                "It is refused once rows are being replaced, or if the site cannot follow without the operation.")

        @OptionGroup var options: CLIRequestOptions

        func run() async throws {
            try await options.show(.post, "/bridge/cancel", timeout: .seconds(60)) { (result: SiteCancellation) in
                "\(result.operation) is cancelled"
            }
        }
    }

    struct Retry: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "retry", abstract: "Continue after you have repaired this site.",
            discussion:
                "The agent checks the site's transactions again. If none is missing or extra, replication continues."
        )

        @OptionGroup var options: CLIRequestOptions
        @Flag(help: "Keep the transactions that only this site has. A standby site never sends them to the other site.")
        var acceptOrphans = false

        func run() async throws {
            try await options.show(
                .post, "/bridge/retry", body: BridgeRetryRequest(acceptOrphans: acceptOrphans ? true : nil),
                timeout: .seconds(acceptOrphans ? 3_600 : 300)
            ) { (result: BridgeRetryResult) in
                "the site was \(result.before); it tries again now, see `wolfscale status`"
            }
        }
    }

    struct Resync: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "resync", abstract: "Compare this site with the primary site, and replace what differs.",
            discussion: """
                Run it at the standby site. Writes continue at the primary site. Rows are exported before they are \
                overwritten or deleted; see `wolfscale orphans list`. Interrupting this command does not stop the work.
                """)

        @OptionGroup var options: ConfigFileOption
        @Flag(help: "Only check whether the resynchronisation is possible.") var dryRun: Bool = false
        @Flag(help: "Do not wait until it is complete.") var noWait: Bool = false
        @Flag(help: "Do not ask for confirmation.") var yes: Bool = false
        @Flag(help: "Print the result as JSON, and nothing else.") var json: Bool = false

        func run() async throws {
            let api: LocalAgentClient = try LocalAgentClient(options.load())
            if !yes, !dryRun {
                try ConfirmationPrompt.ask(
                    try delayWarning(options)
                        + "Whatever differs from the primary site will be exported and replaced. Until then, this site cannot take over."
                )
            }
            let status: SiteDataReloadStatus = try await api.call(
                .post, "/bridge/resync", body: SiteReloadRequest(dryRun: dryRun), timeout: surveyTimeout)
            guard dryRun || noWait else { return try await follow(status, api, json: json) }
            if json { return try status.printAsJSON() }
            guard dryRun else { return print("the comparison has begun; see `wolfscale status`") }
            print(try delayWarning(options) + "this site can be resynchronised")
        }
    }

    struct Reload: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "reload", abstract: "Replace this site's data by a copy of the other site's.",
            discussion: """
                Run it at the site that needs the copy. Writes continue at the other site. Orphaned transactions are exported first. \
                Interrupting this command does not stop the copy.
                """)

        @OptionGroup var options: ConfigFileOption
        @Option(
            help: ArgumentHelp(
                "Erase this site's data although the primary site is empty. Give this agent's node.id.",
                valueName: "node.id"))
        var replace: String?
        @Flag(help: "Only check whether the reload is possible, and show what it would replace.") var dryRun = false
        @Flag(help: "Do not wait until the copy is complete.") var noWait = false
        @Flag(help: "Do not ask for confirmation.") var yes = false
        @Flag(help: "Print the result as JSON, and nothing else.") var json = false

        func run() async throws {
            let api = try LocalAgentClient(options.load())
            let check: SiteDataReloadStatus = try await api.call(
                .post, "/bridge/reload", body: SiteReloadRequest(dryRun: true, replace: replace), timeout: surveyTimeout
            )
            let preview: String = try (check.preview?.text ?? "") + delayWarning(options)
            if dryRun { return json ? try check.printAsJSON() : print(preview + "this site can be loaded") }
            if !yes {
                try ConfirmationPrompt.ask(
                    preview + "All databases of this site will be replaced by those of the other site.")
            }
            let body = try await api.send(
                .post, "/bridge/reload", body: SiteReloadRequest(replace: replace), timeout: surveyTimeout)
            if noWait { return json ? body.printAsIs() : print("the copy has begun; see `wolfscale status`") }
            try await follow(api.decode(SiteDataReloadStatus.self, from: body), api, json: json)
        }
    }

    private static func delayWarning(_ options: ConfigFileOption) throws -> String {
        guard try options.load().replication.delaySeconds > 0 else { return "" }
        return "This site is delayed, and loses its older data: it gets every change that the delay holds back.\n"
    }

    private static func follow(_ started: SiteDataReloadStatus, _ api: LocalAgentClient, json: Bool) async throws {
        var body: Data = Data()
        let status: SiteDataReloadStatus = try await JobFollower(isQuiet: json, interval: .seconds(1)).follow {
            body = try await api.send(.get, "/bridge/reload")
            return try api.decode(SiteDataReloadStatus.self, from: body)
        } assess: {
            try progress(of: started, in: $0)
        }
        if json { return body.printAsIs() }
        for item in status.leftOut { print("not taken over: \(item)") }
        for account in status.serviceAccounts ?? [] {
            print("kept with this site's password and privileges: account \(account)")
        }
        if let resync = status.resync { print(resync.text(receivedBytes: status.receivedBytes)) }
        if let orphans = status.orphans { print("the writes that only this site had are in \(orphans)") }
        print("this site has the other site's data, and follows it")
    }

    static func progress(of started: SiteDataReloadStatus, in status: SiteDataReloadStatus) throws(CLIError)
        -> JobFollower.Progress<SiteDataReloadStatus>
    {
        switch status.state {
        case .none:
            let restart: CLIError = CLIError(
                "the agent was restarted during the copy; see `wolfscale status` for whether it continues")
            // Without an id, a job that resumes cannot be told from another one.
            guard started.id != nil else { throw restart }
            return .missing(restart)
        case _ where status.id != started.id:
            throw CLIError(
                "another reload or resynchronisation has begun, so the result of this one is unknown; see `wolfscale status`"
            )
        case .failed where status.abandoned == true:
            throw CLIError(
                (status.failure ?? "the copy was abandoned").addingRemedy(
                    "`wolfscale status` shows what this site needs now"))
        case .failed:
            throw CLIError(
                (status.failure ?? "the copy failed").addingRemedy(
                    "It is safe to run this command again. The error logs of the nodes and "
                        + "`journalctl -u wolfscale` at both sites have the details"))
        case .finished: return .ended(status)
        case .running: return .running(status.description + (status.failure.map { " (tried again: \($0))" } ?? ""))
        }
    }
}

extension SiteResyncProgress {
    fileprivate func text(receivedBytes: UInt64) -> String {
        "rows removed: \(removedRows), rows written: \(writtenRows), tables copied whole: \(copiedTables), "
            + "over the link: \(PeerLinkStatusFormatter.size(sentBytes + receivedBytes))"
            + (replaced.map { "\nthe replaced rows and definitions are saved in \($0)" } ?? "")
    }
}

extension SiteReloadPreview {
    fileprivate var text: String {
        "to be dropped at this site:     \(replaced.text)\nto be loaded from the primary:  \(source.text)\n"
            + replicas.map { "the replica \($0) of this site will drop and load the same\n" }.joined()
    }
}

extension SiteReloadPreview.Contents {
    var text: String {
        guard tables > 0 else { return "no tables" }
        return
            "\(tables) \(tables == 1 ? "table" : "tables") in \(databases.joined(separator: ", ")), about \(PeerLinkStatusFormatter.size(bytes))"
    }
}
