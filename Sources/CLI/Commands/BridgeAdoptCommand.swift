import APIModel
import ArgumentParser
import ClusterCore
import Foundation
import Platform
import WANLink

struct BridgeAdoptCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "adopt", abstract: "Take over from native replication at this standby site, without a copy.",
        discussion: """
            Makes this site read-only, lets its native channel catch up, removes the native channels between the sites, \
            and compares the sites. Writes continue at the primary site. Can be repeated. Exits with 1 if the sites differ.
            """)

    @OptionGroup var options: ConfigFileOption
    @Option(help: "The name of the channel from the primary site, if the agent cannot tell.") var channel: String?
    @Option(
        help: ArgumentHelp(
            "Catch up from this server, with this replication account. Use it if the native channel was removed.",
            valueName: "user@host[:port]"))
    var from: String?
    @Option(help: "A file with the password for --from; asked for if not given.") var passwordFile: String?
    @Flag(help: "Encrypt the connection to --from.") var tls: Bool = false
    @Flag(help: "Only show which channels would be removed.") var dryRun: Bool = false
    @Flag(help: "Do not ask for confirmation.") var yes: Bool = false
    @Flag(help: "Print JSON: one line for the adoption, and one for the comparison.") var json: Bool = false

    private static let path: String = "/bridge/adopt"

    func validate() throws {
        if from == nil, passwordFile != nil || tls {
            throw ValidationError("--password-file and --tls need --from; add --from USER@HOST, or leave them out")
        }
    }

    func run() async throws {
        let api = try LocalAgentClient(options.load())
        let source: SiteAdoptionRequest.Source? = try from.map {
            try .init($0, option: "--from", passwordFile: passwordFile, tls: tls)
        }
        var request = SiteAdoptionRequest(dryRun: true, channel: channel, source: source)
        let plan: SiteAdoptionStatus = try await api.call(
            .post, Self.path, body: request, timeout: LocalAgentClient.surveyTimeout)
        let effects =
            ["This site becomes a read-only standby of the bridge, and keeps its data."]
            + plan.channels.map { "This removes \($0)." }
        for warning in plan.warnings { printError("warning: \(warning)") }
        if dryRun { return json ? try plan.printAsJSON() : print(effects.joined(separator: "\n")) }
        if !yes { try ConfirmationPrompt.ask(effects.joined(separator: "\n")) }
        request.dryRun = nil
        try await api.send(.post, Self.path, body: request, timeout: LocalAgentClient.surveyTimeout)
        try await follow(api)
        try await compare(api)
    }

    private func follow(_ api: LocalAgentClient) async throws {
        let follower: JobFollower = JobFollower(isQuiet: json, interval: .milliseconds(200))
        let status: SiteAdoptionStatus = try await follower.follow {
            try await api.call(.get, Self.path) as SiteAdoptionStatus
        } assess: {
            $0.state == .running ? .running($0.step) : .ended($0)
        }
        if json { try status.printAsJSON() }
        for channel in status.channels { follower.show("removed \(channel)") }
        guard status.state == .finished else {
            let failure: String? = status.failure?.addingRemedy("It is safe to run `wolfscale bridge adopt` again")
            throw CLIError(failure ?? "the agent was restarted; run this command again")
        }
        follower.show("the bridge feeds this site now")
    }

    /// A comparison needs a standby site that is at most a few seconds behind.
    private func compare(_ api: LocalAgentClient) async throws {
        let follower: JobFollower = JobFollower(isQuiet: json)
        let adopted: NodeStatus = try await api.status()
        if adopted.delay?.state.isInForce == true {
            return follower.show("the sites are not compared, because this one is delayed")
        }
        try await follower.follow {
            try await api.status()
        } assess: { status -> JobFollower.Progress<Void> in
            if status.log.applied >= adopted.log.committed { return .ended(()) }
            guard ["replica", "recovering"].contains(status.database.state) else {
                throw CLIError(
                    "the sites were not compared, because this site is \(status.database.state). Run "
                        + "`wolfscale verify` when `wolfscale status` shows that it replicates")
            }
            return .running("applying the backlog")
        }
        do { try await VerifyCommand.parse(["--config", options.path()] + (json ? ["--json"] : [])).run() } catch let
            code as ExitCode
        {
            if !json {
                printError(
                    """
                    This site is adopted and replicates, but the comparison did not find it equal. If rows differ, \
                    those that only this site has are in no export, so save them before a repair. See \
                    /usr/share/doc/wolfscale/docs/bridge/migrate.md#if-bridge-adopt-fails
                    """)
            }
            throw code
        }
    }
}

extension SiteAdoptionRequest.Source {
    /// Parses `USER@HOST[:PORT]`, and reads that account's password.
    init(_ text: String, option: String, passwordFile: String?, tls: Bool) throws {
        guard let match = text.wholeMatch(of: /(.+)@([^@]+)/),
            let address = PeerAddressArgument.mariaDB(String(match.2))
        else { throw ValidationError("\(option) must be USER@HOST or USER@HOST:PORT") }
        self.init(
            host: address.host, port: address.port, user: String(match.1),
            password: try PasswordPrompt.read(of: text, file: passwordFile), tls: tls)
    }
}
