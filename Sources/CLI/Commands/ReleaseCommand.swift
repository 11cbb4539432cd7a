import ArgumentParser
import ClusterCore
import Config
import Foundation
import Glibc
import Logging
import MariaDBServer
import Platform
import ReplicatedLog
import Replication

struct ReleaseCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "release", abstract: "Turn this node into an ordinary MariaDB server again.",
        discussion: """
            Stop the agent first, on all members if you give the cluster up. The files of the database are moved to the directory \
            that you name. The log stays in node.data_dir.
            """)

    @OptionGroup var options: ConfigFileOption
    @Option(help: ArgumentHelp("Where the server's data goes; it must be empty.", valueName: "directory"))
    var to = "/var/lib/mysql"
    @Option(help: "The OS user that will run the server.") var owner = "mysql"
    @Flag(help: "Continue even if the database has not applied everything in this node's log.") var force = false

    func run() throws {
        let configuration = try options.load()
        let paths = MariaDBPaths(dataDirectory: configuration.node.dataDirectory)
        guard configuration.capabilities.controlsServer else {
            throw CLIError(
                "the agent does not run the Galera nodes, so there is nothing to release. To remove a bridge, see /usr/share/doc/wolfscale/docs/bridge/maintain.md#remove-a-bridge"
            )
        }
        guard configuration.database.managed else {
            throw CLIError(
                "the agent does not manage this server, so release it by hand: stop the agent, and run STOP SLAVE, RESET SLAVE ALL and SET GLOBAL read_only = OFF"
            )
        }
        guard FileManager.default.fileExists(atPath: paths.data + "/mysql") else {
            throw CLIError(
                "\(paths.data) holds no database, so there is nothing to release; check node.data_dir, or --config")
        }
        // Hold the data directory's lock, so that no agent starts meanwhile.
        let directory = try AgentDataDirectory.open(paths.dataDirectory)
        defer { withExtendedLifetime(directory) {} }
        guard !MariaDBProcess.isRunning(pidFile: paths.pidFile, marker: paths.marker) else {
            throw CLIError(
                "the database still runs: start the agent and stop it cleanly (SIGTERM), then try again")
        }
        if !force { try requireEverythingApplied(directory, configuration) }
        try forgetReplication(paths.data)
        let serverFiles = paths.dataDirectory + AdoptedServerOptions.filesFolder
        try copyFiles(from: serverFiles, to: paths.data)
        if geteuid() == 0 { try MariaDBSocketDirectory(of: configuration.database.socket)?.restoreOwner(to: owner) }
        try move(paths.data)
        print("the data is in \(to). Put these lines under [mariadb] in the server's option file, and start it:")
        for option in configuration.database.serverOptions where option != "event_scheduler=OFF" {
            print(
                "  " + option.replacing(serverFiles + "/", with: to + "/").replacing(paths.data + "/", with: to + "/"))
        }
        print("  log_bin=binlog")
        print("wolfscale-setup may have switched the system's MariaDB service off. To allow it again, run:")
        print("  sudo systemctl unmask mariadb.service mariadb.socket")
        print("afterwards you can remove the agent's account: DROP USER \(AgentAccount.name)@localhost")
    }

    private func requireEverythingApplied(_ directory: AgentDataDirectory, _ configuration: Configuration) throws {
        let stored = try OpenedRaftLog.open(
            directory.wal, options: try configuration.logOptions(), logger: Logger(label: "wolfscale")
        ) { _ in }
        let log = stored.entries
        defer { log.close() }
        let applied = min(try NodeStateStore.open(in: directory).loadApplied().lsn, log.last)
        let held = try log.state(through: max(applied, log.first.previous))
        if try held == log.state(through: log.last) { return }
        if try held == log.state(through: max(stored.committed, log.first.previous)) {
            throw CLIError(
                "the last writes in this host's log were not confirmed when it stopped. If this host led last, no client was told that they "
                    + "succeeded: add --force. If another host led last, release that one instead")
        }
        throw CLIError(
            "this node's database lacks writes that are in its log. Start the agent, wait until `wolfscale members` shows it as "
                + "active, stop it again and repeat this; or add --force to release the database without those writes")
    }

    /// Removes the agent's replica channel and its relay logs, which are fully applied after a clean stop.
    private func forgetReplication(_ data: String) throws {
        for name in try FileManager.default.contentsOfDirectory(atPath: data)
        where ["master.info", "relay-log.info", "multi-master.info"].contains(name) || name.hasPrefix("relay.") {
            try FileManager.default.removeItem(atPath: data + "/" + name)
        }
    }

    /// Copies an adopted server's keys and certificates back, because its next owner cannot read the agent's directory.
    private func copyFiles(from folder: String, to data: String) throws {
        guard FileManager.default.fileExists(atPath: folder) else { return }
        for name in try FileManager.default.contentsOfDirectory(atPath: folder) {
            try DurableFile.write(
                Array(try Data(contentsOf: URL(filePath: folder + "/" + name))), to: data + "/" + name)
        }
    }

    private func move(_ data: String) throws {
        let files = FileManager.default
        let source = URL(fileURLWithPath: data).resolvingSymlinksInPath().path
        let target = URL(fileURLWithPath: to).resolvingSymlinksInPath().path
        if DatadirSubfolderMover.isFolder(source, of: target) {
            try DatadirSubfolderMover.moveUp(target)
        } else if source != target {
            if files.fileExists(atPath: to) {
                guard try files.contentsOfDirectory(atPath: to).isEmpty else {
                    throw CLIError("\(to) is not empty; move its files away, or name another directory with --to")
                }
                try files.removeItem(atPath: to)
            }
            let parent = URL(fileURLWithPath: to).deletingLastPathComponent().path
            try DurableFile.makeDirectory(parent, mode: 0o755)
            try DurableFile.move(source, to: target)
        }
        if source != data { try files.removeItem(atPath: data) }
        if geteuid() == 0, getpwnam(owner) != nil { try MariaDBExecutable.run("/bin/chown", ["-R", "\(owner):", to]) }
        try DurableFile.syncFileSystem(of: to)
    }
}
