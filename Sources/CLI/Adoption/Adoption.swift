import ClusterCore
import CoreFoundation
import Foundation
import Glibc
import Keeper
import Logging
import NodeRuntime
import Probes
import ReplicatedLog
import WANLink

/// Makes the data of an existing server the beginning of a new cluster. The files are moved, not copied.
struct Adoption {
    let server: ExistingServer
    let configuration: Configuration
    /// The OS user that will run the agent; nil: this one.
    var owner: String?

    private var paths: ServerPaths { ServerPaths(dataDirectory: configuration.node.dataDirectory) }

    func obstacles() throws -> [String] {
        var obstacles = try server.obstacles()
        if FileManager.default.fileExists(atPath: paths.data)
            || FileManager.default.fileExists(atPath: paths.dataDirectory + "/wal/metadata")
        {
            obstacles.append("\(paths.dataDirectory) holds another node already: choose another --data-dir")
        }
        guard obstacles.isEmpty else { return obstacles }
        let trial = TrialStart(
            settings: configuration.database.serverOptions, owner: owner, folder: paths.dataDirectory + ".trial")
        return [try trial.obstacle()].compactMap { $0 }
    }

    /// For people, before anything is done.
    func describe() throws -> [String] {
        var lines = [
            "Stop MariaDB \(server.version), which uses \(server.dataDirectory), and switch off its start at boot.",
            isOnSameDisk
                ? "Move its files to \(paths.data)."
                : "Leave its files on their disk, in a folder below \(server.dataDirectory); \(paths.data) becomes a link to it.",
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

    /// - Returns: the service that was switched off, if there was one.
    func run() throws -> String? {
        var status = stat()
        guard stat(server.dataDirectory, &status) == 0 else {
            throw CommandFailure("cannot read \(server.dataDirectory)")
        }
        let ownerBefore = (user: status.st_uid, group: status.st_gid)
        let directory = try DataDirectory.open(paths.dataDirectory)
        try server.writeOutMemory()
        var (held, service) = try server.stop()
        do {
            // Members that join are told from the data by a transaction, so there must be one.
            if held.isEmpty { held.advance(to: GTID(domain: 0, server: 1, sequence: 1)) }
            try CopyReceiver.mark(server.dataDirectory, as: .position(held.position))
            try setBinlogsAside()
            if isOnSameDisk {
                try DurableFile.move(server.dataDirectory, to: paths.data)
            } else {
                try DurableFile.makeLink(at: paths.data, to: try OwnDisk.moveDown(server.dataDirectory))
            }
            _ = try NewCluster(
                configuration: configuration, port: configuration.peerBinding.port, logger: Logger(label: "wolfscale")
            ).make(
                in: directory.wal, log: LogID(UInt64.random(in: 0 ... .max)),
                holding: NewCluster.Data(state: GTIDState(held.position.gtids)))
            try giveToOwner()
            for path in [paths.dataDirectory, paths.data] { try DurableFile.syncFileSystem(of: path) }
        } catch {
            throw CommandFailure(undo(service, ownerBefore, after: error))
        }
        return service?.name
    }

    /// The agent's server begins a binary log of its own. The old files stay, for whoever restores old backups.
    private func setBinlogsAside() throws {
        let files = FileManager.default
        let index = try files.contentsOfDirectory(atPath: server.dataDirectory).filter { $0.hasSuffix(".index") }
        for name in index {
            let base = String(name.dropLast(".index".count)) + "."
            let aside = paths.dataDirectory + "/binlogs-before"
            try DurableFile.makeDirectory(aside)
            for file in try files.contentsOfDirectory(atPath: server.dataDirectory) where file.hasPrefix(base) {
                try DurableFile.move(server.dataDirectory + "/" + file, to: aside + "/" + file)
            }
        }
    }

    private func giveToOwner() throws {
        guard let owner, geteuid() == 0 else { return }
        try ManagedServer.run("/bin/chown", ["-RL", "\(owner):", paths.dataDirectory])
        // For the copies beside them.
        if isLink(paths.data) { try ManagedServer.run("/bin/chown", ["\(owner):", server.dataDirectory]) }
    }

    /// Puts everything back, so that the old server can go on.
    private func undo(
        _ service: SystemService?, _ ownerBefore: (user: uid_t, group: gid_t), after error: any Error
    ) -> String {
        let files = FileManager.default
        do {
            if isLink(paths.data) {
                try files.removeItem(atPath: paths.data)
            } else if !files.fileExists(atPath: server.dataDirectory) {
                try DurableFile.move(paths.data, to: server.dataDirectory)
            }
            try OwnDisk.moveUp(server.dataDirectory)
            try CopyReceiver.removeMark(in: server.dataDirectory)
            try ManagedServer.run(
                "/bin/chown", ["-R", "\(ownerBefore.user):\(ownerBefore.group)", server.dataDirectory])
            try files.removeItem(atPath: paths.dataDirectory + "/wal")
            let aside = paths.dataDirectory + "/binlogs-before"
            if files.fileExists(atPath: aside) {
                for file in try files.contentsOfDirectory(atPath: aside) {
                    try DurableFile.move(aside + "/" + file, to: server.dataDirectory + "/" + file)
                }
            }
            try service?.switchOn()
            return "cannot take the data over: \(error). Everything is as it was"
                + (service == nil ? "; start the old server again" : ", and the old server runs again")
        } catch let second {
            return
                "cannot take the data over: \(error). The files could not be put back either: \(second). No data is deleted. Move the "
                + "files from \(paths.data) to \(server.dataDirectory), if they are not there, and start the old server"
        }
    }

    private func isLink(_ path: String) -> Bool {
        var status = stat()
        return lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFLNK
    }

    private var isOnSameDisk: Bool {
        func device(_ path: String) -> dev_t? {
            var existing = URL(fileURLWithPath: path)
            while !FileManager.default.fileExists(atPath: existing.path), existing.path != "/" {
                existing.deleteLastPathComponent()
            }
            var status = stat()
            return stat(existing.path, &status) == 0 ? status.st_dev : nil
        }
        // A mount point cannot be moved.
        let parent = URL(fileURLWithPath: server.dataDirectory).deletingLastPathComponent().path
        return device(server.dataDirectory) == device(paths.dataDirectory)
            && device(parent) == device(paths.dataDirectory)
    }
}
