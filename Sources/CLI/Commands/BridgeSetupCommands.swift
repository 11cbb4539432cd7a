import ArgumentParser
import Config
import Foundation
import Platform
import WANLink

struct BridgeCreateCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "create", abstract: "Start a bridge at the site that takes the writes.",
        discussion: """
            Run it as root on the host that is to run this site's agent. It surveys the cluster, shows its plan, prepares the \
            nodes while they run, writes the configuration and the certificates, and starts the agent. It then prints what \
            to run at the other site.

            It is safe to repeat. Run it again without arguments to get a token for another site, or for a witness.

            Examples:
              wolfscale bridge create galera-a1 --site frankfurt --dry-run
              wolfscale bridge create galera-a1 --site frankfurt
            """)

    @Argument(help: ArgumentHelp("Any node of this site's Galera cluster, or its one server.", valueName: "node"))
    var node: String?
    @OptionGroup var options: SiteSetupOptions
    @OptionGroup var plan: PlanOptions

    func run() async throws { try await SiteSetup(.create, node: node, options: options, plan: plan).run() }
}

struct BridgeJoinCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "join", abstract: "Add a standby site or a witness to a bridge.",
        discussion: """
            Run it as root on the host that is to run this site's agent. It does what `bridge create` does, picks a free GTID \
            domain, and shows how the site gets its data: by a copy, by a seed, or by taking over from native replication. \
            It never replaces data that the site has. It is safe to interrupt and to repeat.

            A witness is an agent without a database at a third site. It makes failover automatic.

            Examples:
              wolfscale bridge join TOKEN galera-b1 --site paris
              wolfscale bridge join TOKEN --witness --site zurich
            """)

    @Argument(help: "The token that `wolfscale bridge create` printed, or - to read WOLFSCALE_JOIN_TOKEN.")
    var token: String
    @Argument(help: ArgumentHelp("Any node of this site's Galera cluster, or its one server.", valueName: "node"))
    var node: String?
    @Flag(help: "Join as a witness, which needs no node.") var witness: Bool = false
    @Flag(help: "Do not wait until the site has the data.") var noWait: Bool = false
    @OptionGroup var options: SiteSetupOptions
    @OptionGroup var plan: PlanOptions

    func validate() throws {
        if witness, node != nil { throw ValidationError("a witness has no database; leave out the node, or --witness") }
    }

    func run() async throws {
        let text: String = token == "-" ? ProcessInfo.processInfo.environment["WOLFSCALE_JOIN_TOKEN"] ?? "" : token
        let parsed: JoinToken = try JoinToken(text)
        guard let address = parsed.address else {
            throw CLIError(
                "this token does not say where to join. Add the address of the agent that made it, as in TOKEN@HOST:7654"
            )
        }
        var setup: SiteSetup = try SiteSetup(
            .join(parsed, at: address, asWitness: witness), node: node, options: options, plan: plan)
        setup.waitsForData = !noWait
        try await setup.run()
    }
}
