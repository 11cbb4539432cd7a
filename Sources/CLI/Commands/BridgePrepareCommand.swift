import ArgumentParser
import ClusterCore
import Config
import Foundation
import Galera
import Platform

extension BridgeFeature: ExpressibleByArgument {}

struct BridgePrepareCommand: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "prepare", abstract: "Make a running Galera cluster or ordinary server ready for a bridge.",
        discussion: """
            Creates the agent's account on all nodes, and changes the settings that a bridge cannot work with. Prints an \
            option file for the nodes. Records the old values in data_dir. Can be repeated.
            """)

    @OptionGroup var options: ConfigFileOption
    @Option(help: "1 at one site, 2 at the other: the GTID domain of the cluster, if it has none yet. (default: 1)")
    var number: UInt32?
    @Flag(help: "Use --number even if the cluster has a GTID domain, because the other site has the same one.")
    var renumber: Bool = false
    @OptionGroup var administrator: GaleraAdministratorOptions
    @Option(help: "A host pattern for the agent's account, such as 10.%; repeatable. By default, this host only.")
    var accountHost: [String] = []
    @Option(help: "Grant the agent's account the privileges of this feature, instead of all; repeatable.")
    var feature: [BridgeFeature] = []
    @Option(help: "Write the option file here instead of printing it.") var output: String?
    @Flag(help: "Only show the changes. No file is written.") var dryRun: Bool = false
    @Flag(help: "Reverse all changes that this command has made. The agent must be stopped.") var undo: Bool = false
    @Flag(help: "Do not ask for confirmation if --undo affects replicas.") var yes: Bool = false

    func validate() throws {
        try SiteSetupOptions.validate(number: number)
        if renumber, number == nil {
            throw ValidationError(
                """
                --renumber needs --number; add --number with a number from 1 to 1000 that the other site does not use
                """)
        }
        if undo, number != nil || output != nil || !accountHost.isEmpty || !feature.isEmpty {
            throw ValidationError(
                "--undo cannot be combined with --number, --account-host, --feature or --output; leave those out")
        }
    }

    func run() throws {
        let configuration = try options.load()
        guard !configuration.galera.endpoints.isEmpty else {
            throw CLIError(
                "\(configuration.file ?? "the configuration") has no [[galera.endpoint]], so this node bridges no Galera "
                    + "cluster; list the nodes of this site")
        }
        if undo { return try reverse(configuration) }
        if let output, !dryRun, access(DurableFile.parent(of: output), W_OK) != 0 {
            throw CLIError("cannot write \(output), so nothing was changed; correct --output")
        }
        let passwordFile: String? = configuration.database.passwordFile.flatMap { access($0, F_OK) == 0 ? nil : $0 }
        let agent: SQLLogin = try configuration.agentLogin(createsPassword: !dryRun)
        if let passwordFile, !dryRun { printError("wrote \(passwordFile), the password of the agent's account") }
        let outcome = try preparation(configuration).run(for: agent)
        if let output, !dryRun {
            try DurableFile.write(outcome.optionFile, to: output, mode: 0o644)
            printError("wrote \(output)")
        } else {
            print(outcome.optionFile, terminator: "")
        }
        printError(nextStep(after: outcome))
    }

    private func nextStep(after outcome: GaleraSitePreparation.RemainingSetup) -> String {
        let nodes: String = outcome.restarts.joined(separator: ", ")
        if dryRun { return "nothing was changed. \(nodes.isEmpty ? "No node" : nodes) would need a restart" }
        if outcome.isOrdinaryServer {
            return nodes.isEmpty
                ? "the server is ready. Once this site's agent runs, install the option file, for the next restart"
                : "install the option file, and restart \(nodes). Then run this command again"
        }
        return nodes.isEmpty
            ? "the cluster is ready. Once this site's agent runs, copy the option file to all nodes, for their next restart"
            : "copy the option file to all nodes, and restart these, one after the other: \(nodes). Then run this command again"
    }

    private func preparation(_ configuration: Configuration) throws -> GaleraSitePreparation {
        var preparation = GaleraSitePreparation(
            configuration: configuration, administrator: try administrator.login(configuration), say: printError)
        (preparation.number, preparation.renumbers, preparation.isDryRun) = (number, renumber, dryRun)
        (preparation.accountHosts, preparation.features) = (accountHost, feature)
        return preparation
    }

    private func reverse(_ configuration: Configuration) throws {
        guard dryRun || AgentLockProbe.holder(dataDirectory: configuration.node.dataDirectory) == .free else {
            throw CLIError(
                "this site's agent is running, and needs these settings. `wolfscale bridge remove` stops it, and undoes them"
            )
        }
        let accounts: [String] = try preparation(configuration).undo { if !yes { try ConfirmationPrompt.ask($0) } }
        if dryRun { return printError("nothing was changed") }
        let removal: String = "Remove \(LinuxFamily.current.optionFile) from all nodes"
        guard !accounts.isEmpty else { return printError("the changes are undone. \(removal)") }
        printError(
            """
            only the changes that this host has recorded are undone. The agent's account was made earlier or on another \
            host, so it remains, as do any settings that were changed there. Unless you need the account, run: \
            DROP USER \(accounts.joined(separator: ", ")). \(removal)
            """)
    }

}
