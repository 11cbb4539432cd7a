import APIModel
import ArgumentParser
import Config
import Foundation
import Platform

struct BridgeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bridge", abstract: "Set up, remove or administer a bridge between Galera clusters.",
        discussion: "To run a bridge, see `wolfscale status`, `switchover`, `failover` and `repair`.",
        subcommands: [BridgeCreateCommand.self, BridgeJoinCommand.self, BridgeRemoveCommand.self],
        groupedSubcommands: [
            CommandGroup(
                name: "Advanced",
                subcommands: [
                    BridgeCheckCommand.self, BridgePrepareCommand.self, BridgeAdoptCommand.self, BridgeSeedCommand.self,
                    Resync.self, Reload.self, Cancel.self, Retry.self, Conflict.self, BridgeDisableCommand.self,
                    BridgeEnableCommand.self,
                ])
        ])

    struct Conflict: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "conflict", abstract: "Show the row at which this site's applier stopped.",
            discussion: "It prints row data, which logs and `wolfscale status` redact, so it needs the admin role.")

        @OptionGroup var options: CLIRequestOptions

        func run() async throws {
            let cluster: ClusterStatus = try await LocalAgentClient(options.file.load()).cluster()
            let stopped: [MemberStatus] = cluster.members.filter { $0.condition?.code == .applierStopped }
            let id: String = try options.file.load().node.id
            // If only another site's applier has stopped, the question is about that one.
            let other: MemberStatus? = stopped.contains { $0.id == id } ? nil : stopped.first
            let path: String = other.map { LocalAgentClient.path("/bridge/conflict", at: $0.id) } ?? "/bridge/conflict"
            try await options.show(.get, path, timeout: .seconds(60)) {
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

        /// The problems that this command is for.
        private static let stops: [ProblemCode?] = [.applierStopped, .diverged, .clusterUUIDChanged, .standbyWrite]

        /// Refuses to report success at a healthy primary site, while it is another site that has stopped.
        private func requireRightSite() async throws {
            let api: LocalAgentClient = try LocalAgentClient(options.file.load())
            let id: String = try options.file.load().node.id
            let cluster: ClusterStatus = try await api.cluster()
            guard cluster.primaryID == id, cluster.primarySite?.condition == nil,
                let other = cluster.members.first(where: { Self.stops.contains($0.condition?.code) })
            else { return }
            throw CLIError(
                "this site works, and it is \(other.siteLabel) that has stopped. Run `wolfscale repair \(other.siteLabel)`, "
                    + "or this command on its host")
        }

        func run() async throws {
            try await requireRightSite()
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
                .post, "/bridge/resync", body: SiteReloadRequest(dryRun: dryRun),
                timeout: LocalAgentClient.surveyTimeout)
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
                .post, "/bridge/reload", body: SiteReloadRequest(dryRun: true, replace: replace),
                timeout: LocalAgentClient.surveyTimeout
            )
            let preview: String = try (check.preview?.text ?? "") + delayWarning(options)
            if dryRun { return json ? try check.printAsJSON() : print(preview + "this site can be loaded") }
            if !yes {
                try ConfirmationPrompt.ask(
                    preview + "All databases of this site will be replaced by those of the other site.")
            }
            let body = try await api.send(
                .post, "/bridge/reload", body: SiteReloadRequest(replace: replace),
                timeout: LocalAgentClient.surveyTimeout)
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
            try SiteTransferReport.progress(of: started, in: $0)
        }
        if json { return body.printAsIs() }
        for line in SiteTransferReport.findings(of: status) { print(line) }
        print("this site has the other site's data, and follows it")
    }

}

extension SiteReloadPreview {
    fileprivate var text: String {
        "to be dropped at this site:     \(replaced.text)\nto be loaded from the primary:  \(source.text)\n"
            + replicas.map { "the replica \($0) of this site will drop and load the same\n" }.joined()
    }
}
