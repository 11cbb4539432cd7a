import ArgumentParser
import Backups
import ClusterCore
import Config
import Foundation
import Platform
import Restore
import WANLink

struct BridgeSeedCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "seed",
        abstract: "Fill the empty data directory of a site's first Galera node with a physical copy.",
        discussion: """
            Run it on that node's host, while its MariaDB is stopped. The copy comes from the primary site over the agents' \
            port, from your own mariadb-backup, or from the bridge's stored backups. Then bootstrap the cluster. Its agent \
            continues where the copy ends.
            """)

    @Argument(help: ArgumentHelp("The primary site's agent. Not needed with --from-backup.", valueName: "host:port"))
    var agent: String?
    @Option(help: ArgumentHelp("The node's empty data directory.", valueName: "directory"))
    var datadir: PathArgument
    @Option(
        help: ArgumentHelp(
            "The node's option file, which says where its redo log and other files go; MariaDB's standard ones if not given.",
            valueName: "file"))
    var defaultsFile: PathArgument?
    @Option(
        help: """
            A token from `wolfscale cert token`; WOLFSCALE_JOIN_TOKEN if not given. Without one, the certificate in this \
            host's configuration is used.
            """)
    var token: String?
    @Option(
        help: ArgumentHelp(
            "Wait at this address for the agent to connect, if a firewall blocks the other direction. List this host in that agent's link.invite.",
            valueName: "host:port"))
    var listen: String?
    @Option(
        help: ArgumentHelp(
            "Copy this --target-dir of your own mariadb-backup, which stays unchanged.", valueName: "directory"))
    var backupDir: PathArgument?
    @Flag(help: "Restore from backup.destination.") var fromBackup: Bool = false
    @Option(help: ArgumentHelp("With --from-backup, the point in time; the latest if not given.", valueName: "time"))
    var to: String?
    @Option(help: ArgumentHelp("With --from-backup, the last transaction.", valueName: "gtid")) var toGtid: String?
    @OptionGroup var options: ConfigFileOption
    @Flag(help: "Print the result as JSON, and nothing else.") var json: Bool = false

    func validate() throws {
        guard fromBackup == (agent == nil), !fromBackup || backupDir == nil else {
            throw ValidationError(
                "give either the address of the primary site's agent, such as bridge-a:7654, or --from-backup. "
                    + "--backup-dir needs the address")
        }
        guard fromBackup || to == nil && toGtid == nil else {
            throw ValidationError("--to and --to-gtid need --from-backup; add it, or leave them out")
        }
        if let listen, !PeerAddressArgument.isValid(listen) {
            throw ValidationError("--listen must be HOST:PORT, such as 0.0.0.0:7654, not \(listen)")
        }
        guard listen == nil || token == nil && !fromBackup else {
            throw ValidationError(
                "--listen cannot be combined with --token or --from-backup. Give the agent's address, and use a configuration with a certificate from `wolfscale cert issue`"
            )
        }
        if let agent, !PeerAddressArgument.isValid(agent) {
            throw ValidationError("\(agent) is not HOST:PORT, such as bridge-a:7654")
        }
    }

    func run() async throws {
        StderrLogHandler.bootstrap(level: .warning, format: .text)
        // A program that fails must not end this one through its pipe.
        signal(SIGPIPE, SIG_IGN)
        let directory: SeedDirectory = try SeedDirectory(datadir.path, defaultsFile: defaultsFile?.path)
        var result: SiteSeed.Outcome?
        do {
            if directory.isComplete { try directory.publish() } else { result = try await fill(directory) }
        } catch let error as CLIError { throw error } catch {
            throw CLIError(
                "\(directory.path) is not seeded: \(error)".addingRemedy(
                    "See /usr/share/doc/wolfscale/docs/bridge/copies.md#if-a-seed-fails"))
        }
        let position: GTIDPosition? = result?.position
        for advice in result?.advice ?? [] {
            let text: String = "before you start the node: \(advice)"
            json ? printError(text) : print(text)
        }
        if json { return try ["datadir": directory.path, "position": position?.description].printAsJSON() }
        print(
            """
            \(directory.path) has the data\(position.map { " through GTID \($0)" } ?? ""), and the source's accounts and passwords.
            Next, bootstrap this node (galera_new_cluster), start the others, and run `wolfscale bridge join` at this site
            """)
    }

    private func fill(_ directory: SeedDirectory) async throws -> SiteSeed.Outcome {
        let say: @Sendable (String) -> Void = { [json] text in if !json { printUnbuffered(text) } }
        let seed: SiteSeed = SiteSeed(into: directory, progress: say)
        guard let address = agent.flatMap({ PeerAddress($0) }) else {
            let configuration: Configuration = try options.load()
            let catalog: BackupCatalog = try configuration.openBackups()
            let target: RestoreTargetPoint = try RestoreTargetPoint(to: to, gtid: toGtid)
            let point: BackupRestorePlan = try await RestoreSourceAndTarget(catalog: catalog, target: target)
                .point(configuration, say)
            return try await seed.restore(point, from: catalog, with: configuration)
        }
        let token: JoinToken? = try (token ?? ProcessInfo.processInfo.environment["WOLFSCALE_JOIN_TOKEN"]).map {
            try JoinToken($0)
        }
        let link: SeedLink = try await SeedLink(
            to: address, token: token, configuration: token == nil ? options.loadIfPresent() : nil,
            directory: directory.work, listenAddress: listen.flatMap { PeerAddress($0) })
        return try backupDir.map { try seed.copyBackup(in: $0.path, locatedOver: link) }
            ?? seed.copyPrimarySite(over: link)
    }
}
