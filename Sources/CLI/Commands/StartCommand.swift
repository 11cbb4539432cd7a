import APIModel
import Agent
import ArgumentParser
import Config
import Foundation
import Platform
import WANLink

struct StartCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "start", abstract: "Run the agent.",
        discussion:
            "A member returns to its cluster. A new node joins the cluster of the hosts in cluster.peers. With cluster.auto_bootstrap, they create one if all of them are new."
    )

    @OptionGroup var options: ConfigFileOption
    @OptionGroup var logging: LogLevelOption

    @Flag(help: "Create a new cluster with this node as its first member. Use it once, on the first node.")
    var bootstrap = false

    func run() async throws {
        let configuration = try logging.apply(to: options.load())
        try await runAgent(configuration: configuration, mode: bootstrap ? .bootstrap : .resume)
    }
}

struct JoinCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "join", abstract: "Join an existing cluster, and run the agent.")

    @OptionGroup var options: ConfigFileOption
    @OptionGroup var logging: LogLevelOption

    @Argument(help: ArgumentHelp("The peer address of any member.", valueName: "host:port"))
    var member: String

    @Option(
        help: ArgumentHelp(
            "The token that `wolfscale cert token` printed. Join through the node that printed it.",
            discussion:
                "Other users of this host see a command's options. They do not see WOLFSCALE_JOIN_TOKEN in its environment."
        )
    )
    var token: String?

    func validate() throws {
        guard PeerAddressArgument.isValid(member) else {
            throw ValidationError("\(member) is not HOST:PORT, such as db1:7654")
        }
        do { _ = try givenToken.map { text throws(TLSCredentialError) in try JoinToken(text) } } catch {
            throw ValidationError("--token: \(error)")
        }
    }

    private var givenToken: String? { token ?? ProcessInfo.processInfo.environment["WOLFSCALE_JOIN_TOKEN"] }

    func run() async throws {
        let configuration = try logging.apply(to: options.load())
        try await runAgent(configuration: configuration, mode: .join(member, givenToken.map { try JoinToken($0) }))
    }
}

/// `--log-level`, for long-running commands.
struct LogLevelOption: ParsableArguments {
    @Option(name: .long, help: "Overrides log.level: trace, debug, info, notice, warning, error or critical.")
    var logLevel: String?

    func validate() throws {
        guard let logLevel, Configuration.LogLevel(rawValue: logLevel) == nil else { return }
        let levels = Configuration.LogLevel.allCases.map(\.rawValue)
        let near = SpellingSuggestion.of(logLevel, in: levels).map { "; did you mean \($0)?" } ?? ""
        throw ValidationError("\(logLevel) is not a log level (\(levels.joined(separator: ", ")))\(near)")
    }

    /// Sets up logging for the process, and returns the configuration with `--log-level` applied.
    func apply(to configuration: Configuration) -> Configuration {
        var configuration = configuration
        if let level = logLevel.flatMap({ Configuration.LogLevel(rawValue: $0) }) { configuration.log.level = level }
        StderrLogHandler.bootstrap(level: configuration.log.level, format: configuration.log.format)
        return configuration
    }
}

struct ProxyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "proxy", abstract: "Run a MySQL proxy without a database of its own.",
        discussion: """
            It learns the cluster from the members named in proxy.members (their HTTP APIs) and sends writes to the leader and reads \
            to a healthy follower. `topologies/standard-ha/proxy.toml` is an example of its configuration. With a node's file, it \
            asks that node and the hosts of cluster.peers.
            """)

    @OptionGroup var options: ConfigFileOption
    @OptionGroup var logging: LogLevelOption

    @Option(help: ArgumentHelp("Where to listen; overrides proxy.bind_address.", valueName: "host:port"))
    var listen: String?

    func validate() throws {
        guard let listen, !PeerAddressArgument.isValid(listen) else { return }
        throw ValidationError("--listen: \(listen) is not HOST:PORT, such as 0.0.0.0:8007")
    }

    func run() async throws {
        var configuration = try logging.apply(to: options.load(for: .proxy))
        if let listen { configuration.proxy.bindAddress = listen }
        try await runStandaloneProxy(configuration: configuration)
    }
}
