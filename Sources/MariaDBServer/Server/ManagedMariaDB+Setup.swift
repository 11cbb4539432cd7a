import Config
import DataTransfer
import Foundation
import Glibc
import Logging
import MariaDBClient
import NIOCore
import NIOPosix
import Platform
import Probes

/// Prepares the files, the port and the socket with which a managed server starts.
extension ManagedMariaDB {
    /// Prepares the option files and the data directory for a start. Returns whether a new database was installed.
    func prepare() throws -> Bool {
        for directory in [paths.run, paths.temporary] {
            try DurableFile.makeDirectory(directory)
        }
        try DurableFile.write(try linkingSocket().render(), to: paths.optionFile)
        try writeInitFile()
        try finishReplacing()
        try requireReadableFiles()
        let isNew = !FileManager.default.fileExists(atPath: paths.data + "/mysql")
        if isNew { try install() }
        try checkPort()
        return isNew
    }

    private func writeInitFile() throws {
        let own = [AgentAccount.removingSuperuser(named: application), options.binlogExpiry].compactMap { $0 }
        let statements = account.statements + own
        try DurableFile.write(statements.script, to: paths.initFile)
    }

    /// Installs under a temporary name, so that a partial data directory is never taken for a complete one.
    private func install() throws {
        let unfinished = paths.files + ".installing"
        try DurableFile.remove(unfinished)
        logger.info("installing the database", metadata: ["path": "\(paths.data)"])
        try DataDirectoryInstaller(directory: unfinished, options: options).run()
        // Not every release of `mariadb-install-db` records its version in the data directory.
        if UpgradeInfoFile.read(in: unfinished) == nil, let version = ServerVersion(programOutput: try version()) {
            try UpgradeInfoFile.write(version, in: unfinished)
        }
        try DurableFile.remove(paths.files)
        // `mariadb-install-db` leaves the system tables unsynced.
        try DurableFile.publish(unfinished, as: paths.files)
    }

    private func checkPort() throws {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { close(descriptor) }
        var on: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &on, socklen_t(MemoryLayout<Int32>.size))
        let host = options.host == "localhost" ? "127.0.0.1" : options.host
        guard let address = try? SocketAddress(ipAddress: host, port: options.port), case .v4 = address else { return }
        let code = address.withSockAddr { bind(descriptor, $0, socklen_t($1)) }
        if code != 0 && errno == EADDRINUSE {
            throw ServerControlError.portInUse(
                "\(host):\(options.port) is in use by another program, so the managed MariaDB can't listen there; "
                    + "stop that program or set database.port to a free port")
        }
    }

    /// Makes the agent's own socket path a link to `database.socket`. A link in the other direction would lead clients
    /// into the data directory, which they may not enter.
    ///
    /// - Returns: the options to start with. An unusable `database.socket` is left out, so that it never keeps the
    ///   server down.
    func linkingSocket() throws -> MariaDBOptionFileBuilder {
        var options = options
        try DurableFile.remove(paths.socket)
        guard let socket = options.socket, Self.resolvingFolder(socket) != Self.resolvingFolder(paths.socket) else {
            return options
        }
        if let problem = Self.folderProblem(ofSocket: socket)
            ?? (Self.isInUse(socket) ? "another server listens there" : nil)
        {
            logger.error(
                """
                MariaDB cannot listen on database.socket: \(problem). It listens on \(paths.socket) instead. Set \
                database.socket to a free path that the agent's user may create, and restart the agent
                """)
            options.socket = nil
        } else {
            try DurableFile.makeLink(at: paths.socket, to: socket)
        }
        return options
    }

    package static func folderProblem(ofSocket socket: String) -> String? {
        let folder = URL(filePath: socket).deletingLastPathComponent().path
        return access(folder, W_OK | X_OK) == 0 ? nil : "\(folder) is missing, or the agent's user cannot write to it"
    }

    private static func resolvingFolder(_ path: String) -> String {
        let url = URL(filePath: path)
        return url.deletingLastPathComponent().resolvingSymlinksInPath().path + "/" + url.lastPathComponent
    }

    private static func isInUse(_ socket: String) -> Bool {
        let cannotConnect: UInt32 = 2002
        do throws(SQLError) {
            try SQLSession(SQLConfiguration(address: .unix(socket), user: AgentAccount.name)).close()
        } catch {
            return error.errno != cannotConnect
        }
        return true
    }
}

/// Starts a different MariaDB release on existing files, as after `apt upgrade`.
extension ManagedMariaDB {
    /// Refuses a downgrade: an older series cannot read a newer one's files, and may damage them. A copy from a member
    /// of the older series can replace them.
    func requireReadableFiles() throws {
        guard let written = UpgradeInfoFile.read(in: paths.data),
            let installed = ServerVersion(programOutput: try version())
        else { return }
        if let failure = Self.obstacle(toStarting: installed, onFilesOf: written) { throw failure }
    }

    static func obstacle(toStarting installed: ServerVersion, onFilesOf written: ServerVersion) -> ServerControlError? {
        guard installed.series < written.series else { return nil }
        return .damaged(
            "MariaDB \(installed.series) is installed here, and cannot read the files that MariaDB \(written.series) has written. "
                + "Install MariaDB \(written.series) again, or let a copy of a member with MariaDB \(installed.series) replace them"
        )
    }

    /// Updates the system tables for a new release series with `mariadb-upgrade`, which writes nothing to the binlog.
    ///
    /// - Parameter adopted: The server was already running, so only an interrupted upgrade is repeated.
    func upgradeTables(adopted: Bool) async {
        do {
            let done = UpgradeInfoFile.read(in: paths.data)
            guard done != nil || !adopted, let running = try await replicaVersion(), running.series != done?.series
            else {
                return
            }
            logger.notice(
                "mariadb-upgrade is adapting the system tables to MariaDB \(running.series)",
                metadata: ["from": "\(done?.description ?? "unknown")"])
            let options = "[client]\nuser=\(AgentAccount.name)\npassword=\(account.password)\nsocket=\(paths.socket)\n"
            try DurableFile.write(options, to: paths.upgradeOptionFile)
            let (program, login) = (try MariaDBExecutable.require("mariadb-upgrade"), paths.upgradeOptionFile)
            _ = try await BlockingThread.run("upgrade") {
                try MariaDBExecutable.run(program, ["--defaults-file=" + login, "--silent"])
            }
            try await BlockingThread.run("upgrade") {
                try DurableFile.syncFileSystem(of: paths.data)
                if UpgradeInfoFile.read(in: paths.data)?.series != running.series {
                    try UpgradeInfoFile.write(running, in: paths.data)
                }
            }
            logger.notice("the system tables are those of MariaDB \(running.series)")
        } catch {
            // A failed upgrade is not fatal: the server mostly works with older system tables.
            logger.error(
                """
                mariadb-upgrade has failed, and runs again at the next start of the database: \(error). To run it \
                now, use `wolfscale upgrade next`
                """)
        }
    }

    /// The running version; nil for a primary, where a commit that waits for its quorum could block an upgrade.
    private func replicaVersion() async throws -> ServerVersion? {
        try await withSession(on: threads) { session in
            let row = try session.query("SELECT @@version, \(SQLSession.isReadOnly), @@rpl_semi_sync_master_enabled")
                .rows.first
            guard let row, row.dropFirst() == ["1", "0"] else { return nil }
            return row[0].flatMap { ServerVersion($0) }
        }
    }
}
