import APIModel
import ArgumentParser
import Foundation
import Platform

struct BridgeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bridge", abstract: "Administer this site of a bridge between Galera clusters.",
        subcommands: [
            BridgeCheckCommand.self, BridgePrepareCommand.self, BridgeAdoptCommand.self, Reload.self, Retry.self,
            Conflict.self,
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

    struct Retry: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "retry", abstract: "Continue after you have repaired this site.",
            discussion:
                "The agent checks the site's transactions again. If none is missing or extra, replication continues."
        )

        @OptionGroup var options: CLIRequestOptions
        @Flag(help: "Keep the transactions that only this site has. They are never sent to the other site.")
        var acceptOrphans = false

        func run() async throws {
            try await options.show(
                .post, "/bridge/retry", body: BridgeRetryRequest(acceptOrphans: acceptOrphans ? true : nil),
                timeout: .seconds(acceptOrphans ? 3_600 : 30)
            ) { (result: BridgeRetryResult) in
                "the site was \(result.before); it tries again now, see `wolfscale status`"
            }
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
            let preview = check.preview?.text ?? ""
            if dryRun { return json ? try check.printAsJSON() : print(preview + "this site can be loaded") }
            if !yes {
                try ConfirmationPrompt.ask(
                    preview + "All databases of this site will be replaced by those of the other site.")
            }
            let body = try await api.send(
                .post, "/bridge/reload", body: SiteReloadRequest(replace: replace), timeout: surveyTimeout)
            if noWait { return json ? body.printAsIs() : print("the copy has begun; see `wolfscale status`") }
            try await follow(api)
        }

        private func follow(_ api: LocalAgentClient) async throws {
            var progress = ProgressPrinter(isQuiet: json)
            while true {
                let body = try await api.send(.get, "/bridge/reload")
                let status = try api.decode(SiteDataReloadStatus.self, from: body)
                switch status.state {
                case .none: throw CLIError("the agent was restarted; see `wolfscale status`")
                case .failed: throw CLIError(status.failure ?? "the copy failed; see the agent's log")
                case .finished:
                    if json { return body.printAsIs() }
                    for item in status.leftOut { print("not taken over: \(item)") }
                    for account in status.serviceAccounts ?? [] {
                        print("kept with this site's password and privileges: account \(account)")
                    }
                    if let orphans = status.orphans { print("the writes that only this site had are in \(orphans)") }
                    return print("this site has the other site's data, and follows it")
                case .running:
                    progress.show(status.description + (status.failure.map { " (tried again: \($0))" } ?? ""))
                }
                try await Task.sleep(for: .seconds(1))
            }
        }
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
