import ArgumentParser

/// The options of `bridge create` and `bridge join`.
struct SiteSetupOptions: ParsableArguments {
    @Option(help: "This site's name. By default, its wsrep_cluster_name, or else this host's name.") var site: String?
    @Option(
        help: ArgumentHelp(
            "How the other sites reach this host. By default, its IP address and port 7654.", valueName: "host[:port]"))
    var address: String?
    @OptionGroup var administrator: GaleraAdministratorOptions
    @Option(help: "A host pattern for the agent's account, such as 10.%; repeatable. By default, this host only.")
    var accountHost: [String] = []
    @Option(help: "This site's GTID domain, if its cluster has none yet. By default, a free one.") var number: UInt32?
    @Option(
        help: ArgumentHelp(
            "Add a setting to the configuration, such as proxy.database_tls=required; repeatable.",
            valueName: "key=value"))
    var set: [String] = []
    @Option(help: "Where to write the option file for the nodes. By default, beside the configuration.")
    var output: String?
    @Flag(help: "Prepare everything, but do not start the agent.") var noStart: Bool = false
    @Option(help: "The configuration file to write, or to keep if it exists. (default: /etc/wolfscale/wolfscale.toml)")
    var config: String?

    static func validate(number: UInt32?) throws {
        guard (1...1_000).contains(number ?? 1) else { throw ValidationError("--number must be from 1 to 1000") }
    }

    func validate() throws {
        try Self.validate(number: number)
        if let site, !SiteConfigurationFile.isName(site) {
            throw ValidationError("--site takes 1 to 64 letters, digits, hyphens, underscores and dots")
        }
        if let address, SiteConfigurationFile.peerAddress(address) == nil {
            throw ValidationError("--address \(address) is not HOST or HOST:PORT")
        }
    }
}
