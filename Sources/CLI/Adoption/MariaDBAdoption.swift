import ClusterCore
import Config
import Foundation
import Glibc
import Logging
import MariaDBServer
import Platform
import Probes
import ReplicatedLog
import Replication
import WANLink

/// Bootstraps a new cluster from the data of an existing MariaDB server. The files are moved, not copied.
struct MariaDBAdoption {
    let server: PreexistingMariaDB
    private var configuration: Configuration
    /// The OS user that will run the agent; nil for the current user.
    private let owner: String?
    private let agent: AgentSystemdService?

    private var paths: MariaDBPaths { MariaDBPaths(dataDirectory: configuration.node.dataDirectory) }

    /// - Parameter values: The new configuration. The server's addresses, socket and schema are put into it.
    init(_ server: PreexistingMariaDB, values: inout [String: SettingValue], file: String, owner: String?) throws {
        (self.server, self.owner, agent) = (server, owner, AgentSystemdService(reading: file))
        let (address, schemas) = (server.address, try server.schemas())
        values["database.host"] = .text(address.hosts[0])
        if address.hosts.count > 1 { values["database.extra_hosts"] = .list(Array(address.hosts.dropFirst())) }
        values["database.port"] = .integer(address.port)
        values["database.database"] = schemas.count == 1 ? .text(schemas[0]) : nil

        let folder = URL(filePath: server.socket).deletingLastPathComponent().resolvingSymlinksInPath().path
        let staysInPlace = server.socket.hasPrefix("/") && !(folder + "/").hasPrefix(server.dataDirectory + "/")
        let isWritable =
            (agent != nil && MariaDBSocketDirectory(of: server.socket) != nil)
            || UnixUser(name: owner ?? NSUserName()).may(.write, folder)
        if staysInPlace, isWritable { values["database.socket"] = .text(server.socket) }
        configuration = try ConfigurationReader.read(text: ConfigurationTemplate.render(values), file: file)
    }

    /// Compares a trial server with the running one, and puts the options that it found into `values`. Throws if anything prevents
    /// the adoption.
    mutating func compare(values: inout [String: SettingValue]) throws -> AdoptionSettingsComparison {
        var obstacles = try server.obstacles() + configuration.mistakes + takenPorts()
        obstacles += configuration.weakSecrets.map(\.refusal)
        if FileManager.default.fileExists(atPath: paths.data) || configuration.hasLog {
            obstacles.append("\(paths.dataDirectory) holds another node already: choose another --data-dir")
        }
        if obstacles.isEmpty {
            do {
                let comparison = try AdoptionSettingsComparison(server, configuration, owner: owner)
                configuration.database.serverOptions = comparison.options.lines(for: paths)
                values["database.server_options"] = .list(configuration.database.serverOptions)
                return comparison
            } catch let failure as AdoptionTrialServer.StartFailure {
                obstacles.append(
                    "with its present settings, a server that \(owner ?? "this user") runs does not start: \(failure). Correct "
                        + "them in its option file, restart it, and run this command again")
            }
        }
        throw CLIError("the server cannot be adopted:\n" + obstacles.map { "- \($0)" }.joinedAsLines())
    }

    /// Reports the agent's ports that are in use. Skipped without the systemd service, since the administrator can then
    /// edit the file before the agent starts.
    private func takenPorts() -> [String] {
        guard agent != nil else { return [] }
        return [
            ("node", configuration.node.bindAddress), ("api", configuration.api.bindAddress),
            ("proxy", configuration.proxy.bindAddress),
        ]
        .compactMap { section, text in
            guard let address = PeerAddress(text),
                case .taken(let reason) = FreePortProbe.tryBinding(host: address.host, port: address.port)
            else {
                return nil
            }
            return "the agent cannot listen on \(address): \(reason). Run this command with "
                + "WOLFSCALE_\(section.uppercased())_BIND_ADDRESS=HOST:PORT in its environment"
        }
    }

    /// The steps of the adoption, which are shown before anything changes.
    func describe() throws -> [String] {
        var lines = [
            "Stop MariaDB \(server.version), which uses \(server.dataDirectory), and switch off its start at boot.",
            isOnSameDisk
                ? "Move its files to \(paths.data)."
                : "Leave its files on their disk, in a folder below \(server.dataDirectory); \(paths.data) becomes a link to it.",
            "Start a server on the moved files. If that fails, put everything back and restart the old server.",
            "Make a new cluster with this data. Hosts that join it later get a copy.",
            "Clients cannot write until the agent runs. That takes a few seconds if you start it at once.",
        ]
        let tables = try server.tablesOutsideInnoDB()
        if !tables.isEmpty {
            lines.append(
                "Warning: these tables do not use InnoDB, so a crash can lose writes that clients believe are safe: "
                    + tables.prefix(5).map(\.description).joined(separator: ", ") + (tables.count > 5 ? ", …" : "")
                    + ". Convert them with ALTER TABLE … ENGINE = InnoDB.")
        }
        return lines
    }

    func run(_ comparison: AdoptionSettingsComparison) throws {
        guard let status = FileStatus(server.dataDirectory) else {
            throw CLIError("cannot read \(server.dataDirectory); run this command as root")
        }
        var directory: AgentDataDirectory? = try AgentDataDirectory.open(paths.dataDirectory)
        try comparison.options.copyFiles(to: paths)
        try server.flushDirtyPages()
        // A terminal hangup must not kill the command while the database is down.
        for number in [SIGHUP, SIGINT, SIGPIPE] { signal(number, SIG_IGN) }
        let (held, service) = try server.stop()
        var startedAgent: AgentSystemdService?
        do {
            try moveData(holding: held)
            _ = try KeyRing(configuration).logKey()
            let real = try AdoptionTrialServer(configuration: configuration, owner: owner).onAdoptedData()
            for line in comparison.unexpectedDifferences(in: real) { print("warning: on the real data, \(line)") }
            for path in [paths.dataDirectory, paths.data] { try DurableFile.syncFileSystem(of: path) }
            // Release the data directory's lock, which the agent needs.
            _ = directory.take()
            startedAgent = agent
            try agent?.start(configuration)
        } catch {
            throw CLIError("cannot take the data over: \(error). " + undo(service, startedAgent, status))
        }
        if let service { print("switched the service \(service.name) off") }
        print("the data is in \(paths.data), and the error log is \(paths.errorLog)")
        print(
            agent == nil
                ? "now start the agent: wolfscale start --config \(configuration.file ?? "")"
                : "the agent runs; see `wolfscale status`")
    }

    private func moveData(holding held: GTIDState) throws {
        var held = held
        // Joining members recognise existing data by a non-empty GTID state, so there must be a transaction.
        if held.isEmpty { held.advance(to: GTID(domain: 0, server: 1, sequence: 1)) }
        try PhysicalCopyReceiver.mark(server.dataDirectory, as: .position(held.position))
        try moveBinlogs(to: paths.dataDirectory + "/binlogs-before")
        if isOnSameDisk {
            try DurableFile.move(server.dataDirectory, to: paths.data)
        } else {
            try DurableFile.makeLink(at: paths.data, to: try DatadirSubfolderMover.moveDown(server.dataDirectory))
        }
        _ = try RaftClusterBootstrap(
            configuration: configuration, port: configuration.peerBinding.port, logger: Logger(label: "wolfscale")
        )
        .make(
            in: paths.dataDirectory + "/wal", log: LogIncarnationID(UInt64.random(in: 0 ... .max)),
            holding: RaftClusterBootstrap.InitialData(state: GTIDState(held.position.gtids)))
        try giveToOwner()
    }

    /// Moves the old binlogs aside, since the managed server starts its own. They are kept for restores of old backups.
    private func moveBinlogs(to aside: String) throws {
        let files = FileManager.default
        let index = try files.contentsOfDirectory(atPath: server.dataDirectory).filter { $0.hasSuffix(".index") }
        for name in index {
            let base = String(name.dropLast(".index".count)) + "."
            try DurableFile.makeDirectory(aside)
            for file in try files.contentsOfDirectory(atPath: server.dataDirectory) where file.hasPrefix(base) {
                try DurableFile.move(server.dataDirectory + "/" + file, to: aside + "/" + file)
            }
        }
    }

    private func giveToOwner() throws {
        guard let owner, geteuid() == 0 else { return }
        try MariaDBExecutable.run("/bin/chown", ["-RL", "\(owner):", paths.dataDirectory])
        // A rebuild stages its copy beside the data files, so the agent must own their parent directory.
        if isLink(paths.data) { try MariaDBExecutable.run("/bin/chown", ["\(owner):", server.dataDirectory]) }
    }

    /// Rolls back a failed adoption and restarts the old server.
    ///
    /// - Returns: The outcome, as a message for the administrator.
    private func undo(_ service: SystemdService?, _ agent: AgentSystemdService?, _ before: FileStatus) -> String {
        let files = FileManager.default
        let oldOwner = "\(before.user):\(before.group)"
        do {
            try agent?.remove(paths)
            if isLink(paths.data) {
                try files.removeItem(atPath: paths.data)
            } else if !files.fileExists(atPath: server.dataDirectory) {
                try DurableFile.move(paths.data, to: server.dataDirectory)
            }
            try DatadirSubfolderMover.moveUp(server.dataDirectory)
            try PhysicalCopyReceiver.removeMark(in: server.dataDirectory)
            if agent != nil {
                try moveBinlogs(to: paths.dataDirectory + "/binlogs-of-failed-adoption")
                for name in ["master.info", "relay-log.info"] {
                    try DurableFile.remove(server.dataDirectory + "/" + name)
                }
                try MariaDBSocketDirectory(of: configuration.database.socket)?.restoreOwner(to: "\(before.user)")
            }
            for name in ["/wal", "/state", AdoptedServerOptions.filesFolder] {
                try DurableFile.remove(paths.dataDirectory + name)
            }
            let aside = paths.dataDirectory + "/binlogs-before"
            if files.fileExists(atPath: aside) {
                for file in try files.contentsOfDirectory(atPath: aside) {
                    try DurableFile.move(aside + "/" + file, to: server.dataDirectory + "/" + file)
                }
            }
            try MariaDBExecutable.run("/bin/chown", ["-RL", oldOwner, server.dataDirectory])
        } catch {
            return
                "The files could not be put back either: \(error). No data is deleted. Move the files from \(paths.data) to "
                + "\(server.dataDirectory), if they are not there, and start the old server"
        }
        do { try server.restart(service, as: before.user) } catch {
            return
                "The files are back in \(server.dataDirectory), but the old server did not start (\(error)); start it yourself"
        }
        return "Everything is as it was, and the old server runs again"
    }

    private func isLink(_ path: String) -> Bool { FileStatus(path, followingLinks: false)?.type == S_IFLNK }

    private var isOnSameDisk: Bool {
        func device(_ path: String) -> dev_t? { FileStatus(FileManager.default.nearestExistingPath(to: path))?.device }
        // A mount point cannot be moved.
        let parent = URL(fileURLWithPath: server.dataDirectory).deletingLastPathComponent().path
        return device(server.dataDirectory) == device(paths.dataDirectory)
            && device(parent) == device(paths.dataDirectory)
    }
}
