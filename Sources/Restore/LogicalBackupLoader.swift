import Backups
import ClusterCore
import Config
import DataTransfer
import Foundation
import Galera
import MariaDBClient
import MariaDBServer
import Platform
import Probes

/// Turns a logical base backup into a data directory like an unpacked physical one, on which the log is then applied.
struct LogicalBackupLoader {
    let copy: BaseBackupMetadata
    let configuration: Configuration

    private static let startTimeout: Duration = .seconds(300)
    /// An interrupted load is discarded, so nothing needs to be logged or synced meanwhile.
    private static let loadOptions: [String] = [
        "--skip-networking", "--skip-log-bin", "--innodb-flush-log-at-trx-commit=0", "--innodb-doublewrite=0",
        "--innodb-strict-mode=0",
    ]

    /// Creates ``MariaDBPaths/copy``. Blocks.
    ///
    /// - Returns: Messages about objects that could not be restored.
    func run(from source: any BlockingByteReader, progress: (UInt64) -> Void) throws -> [String] {
        let program = try findServer()
        let options = MariaDBOptionFileBuilder(
            configuration, number: NodeNumber(1), user: geteuid() == 0 ? "root" : nil)
        let paths = options.paths
        let account = try AgentAccount.load(paths)
        try DurableFile.remove(paths.copy)
        try DurableFile.makeDirectory(paths.temporary)
        try DataDirectoryInstaller(directory: paths.copy, options: options).run()
        try DurableFile.write(options.render(), to: paths.optionFile)
        try DurableFile.write(account.statements.script, to: paths.initFile)

        // The server is killed with this thread, so that an interrupted command leaves none running.
        let guardian = [try MariaDBExecutable.require("setpriv"), "--pdeathsig", "KILL"]
        let server = try ChildProcess.spawn(
            guardian + [program, paths.marker, "--datadir=\(paths.copy)"] + Self.loadOptions, log: paths.errorLog)
        let login = account.login(paths, timeout: .seconds(60))
        try awaitStart(of: server, login, log: paths.errorLog)
        let notes: [String]
        do {
            notes = try LogicalBackup.load(
                from: source, settings: copy.logical?.settings ?? [:], into: login, progress: progress)
        } catch {
            ChildProcess.killAndReap(server)
            throw error
        }
        kill(server, SIGTERM)
        guard ChildProcess.wait(for: server) == 0 else { throw BackupError(ChildProcess.lastError(in: paths.errorLog)) }
        try PhysicalCopyReceiver.mark(paths.copy, as: .position(copy.endState.position))
        return notes
    }

    private func findServer() throws(CLIError) -> String {
        let needed = ServerVersion(copy.version)?.series
        guard let program = MariaDBExecutable.find("mariadbd"), let installed = MariaDBExecutable.version(of: program),
            installed.series >= needed ?? installed.series
        else {
            throw CLIError(
                "a restore runs a temporary MariaDB server on this host. Install the package mariadb-server in the Galera "
                    + "nodes' release (\(copy.version)) or a later one; its service can stay disabled")
        }
        return program
    }

    private func awaitStart(of server: pid_t, _ login: SQLConfiguration, log: String) throws {
        let deadline = ContinuousClock.now + Self.startTimeout
        while (try? SQLSession(login).close()) == nil {
            if ContinuousClock.now > deadline { kill(server, SIGKILL) }
            guard ChildProcess.wait(for: server, within: .zero) == nil else {
                throw BackupError("the temporary server did not start: \(ChildProcess.lastError(in: log))")
            }
            usleep(20_000)
        }
    }
}

extension BaseBackupMetadata {
    /// Whether this is the backup of a Galera site.
    package var isLogical: Bool { logical != nil }

    /// The options of a server that restores this backup, given `database.server_options`.
    package func serverOptions(adding configured: [String]) -> [String] {
        guard let logical else { return configured }
        // Each site writes in its own GTID domain, and parallel appliers keep no order between domains.
        return LogicalBackup.serverOptions(logical.settings) + configured + ["slave_parallel_threads=0"]
    }
}
