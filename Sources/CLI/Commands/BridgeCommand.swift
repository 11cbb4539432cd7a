import APIModel
import ArgumentParser
import ClusterCore
import Config
import Foundation
import Galera
import Platform

extension BridgeFeature: ExpressibleByArgument {}

struct BridgeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bridge", abstract: "Administer this site of a bridge between Galera clusters.",
        subcommands: [Prepare.self, Reload.self, Retry.self, Conflict.self])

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

    struct Prepare: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "prepare", abstract: "Make a running Galera cluster ready for a bridge.",
            discussion: """
                Creates the agent's account on all nodes, and sets what can be set while they run. Prints an option file for them. Can be \
                repeated.
                """)

        @OptionGroup var options: ConfigFileOption
        @Option(help: "1 at one site, 2 at the other: the GTID domain of the cluster, if it has none yet.")
        var number: UInt32 = 1
        @Option(help: "An administrator's account on the Galera nodes.") var admin = "root"
        @Option(help: "A file with that account's password; asked for if not given.") var adminPasswordFile: String?
        @Option(help: "A host pattern for the agent's account, such as 10.%; repeatable. By default, this host only.")
        var accountHost: [String] = []
        @Option(help: "Grant the privileges of this feature; repeatable. By default, a new account gets all.")
        var feature: [BridgeFeature] = []
        @Option(help: "Write the option file here instead of printing it.") var output: String?

        func validate() throws {
            guard (1...1_000).contains(number) else { throw ValidationError("--number must be from 1 to 1000") }
        }

        func run() throws {
            let configuration = try options.load()
            guard !configuration.galera.endpoints.isEmpty else {
                throw CLIError(
                    "\(configuration.file ?? "the configuration") has no [[galera.endpoint]], so this node bridges no Galera cluster; list the nodes of this site"
                )
            }
            try makePassword(configuration)
            let administrator = try SQLLogin(user: admin, password: adminPassword(), encryptedAs: configuration)
            var preparation = GaleraSitePreparation(
                configuration: configuration, administrator: administrator, number: number, say: printError)
            preparation.accountHosts = accountHost
            preparation.features = feature
            let outcome = try preparation.run()
            if let output {
                try DurableFile.write(outcome.optionFile, to: output, mode: 0o644)
                printError("wrote \(output)")
            } else {
                print(outcome.optionFile, terminator: "")
            }
            if outcome.restarts.isEmpty {
                printError("the cluster is ready. Copy the option file to all nodes, for their next restart")
            } else {
                printError(
                    "copy the option file to all nodes, and restart these, one after the other: "
                        + outcome.restarts.joined(separator: ", ")
                        + ". Then run this command again, and copy the file once more")
            }
        }

        private func adminPassword() throws -> String {
            if let path = adminPasswordFile {
                return try String(contentsOfFile: path, encoding: .utf8).trimmingCharacters(in: .newlines)
            }
            guard isatty(STDIN_FILENO) == 1 else { return readLine() ?? "" }
            return getpass("Password of \(admin) on the Galera nodes: ").map { String(cString: $0) } ?? ""
        }

        /// Generates a random password for the agent's account, if its password file does not exist.
        private func makePassword(_ configuration: Configuration) throws {
            guard let path = configuration.database.passwordFile, !FileManager.default.fileExists(atPath: path) else {
                return
            }
            let password = (0..<24).map { _ in UInt8.random(in: 0...255) }.hex
            try DurableFile.write(password + "\n", to: path, mode: 0o600, replacing: false)
            DurableFile.giveToOwnerOfFolder(path)
            printError("wrote \(path), the password of the agent's account")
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
        @Flag(help: "Only check whether the reload is possible.") var dryRun = false
        @Flag(help: "Do not wait until the copy is complete.") var noWait = false
        @Flag(help: "Do not ask for confirmation.") var yes = false
        @Flag(help: "Print the result as JSON, and nothing else.") var json = false

        func run() async throws {
            let api = try LocalAgentClient(options.load())
            try await api.send(.post, "/bridge/reload", body: DryRunRequest(dryRun: true))
            if dryRun { return print("this site can be loaded") }
            if !yes {
                try ConfirmationPrompt.ask("All databases of this site will be replaced by those of the other site.")
            }
            let body = try await api.send(.post, "/bridge/reload")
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
