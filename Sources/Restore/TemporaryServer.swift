import Foundation
import Galera
import MariaDBClient
import MariaDBServer
import Platform
import Probes

/// Runs `mariadbd` on a data directory for one task. Blocks.
enum TemporaryServer {
    private static let startTimeout: Duration = .seconds(3_600)

    /// Starts the server, calls `body` once it accepts `login`, and shuts it down cleanly.
    static func run<Value>(_ command: [String], login: SQLConfiguration, log: String, _ body: () throws -> Value) throws
        -> Value
    {
        // The server is killed with this thread, so that an interrupted command leaves none running.
        let guardian: [String] = [try MariaDBExecutable.require("setpriv"), "--pdeathsig", "KILL"]
        let server: pid_t = try ChildProcess.spawn(
            guardian + command + ["--skip-networking", "--skip-log-bin"], log: log)
        let deadline: ContinuousClock.Instant = .now + startTimeout
        while (try? SQLSession(login).close()) == nil {
            if .now > deadline { kill(server, SIGKILL) }
            guard ChildProcess.wait(for: server, within: .zero) == nil else {
                throw CLIError(
                    """
                    the temporary server did not start: \(ChildProcess.lastError(in: log)). Check this host's free \
                    memory and disk space, and its MariaDB release
                    """)
            }
            usleep(20_000)
        }
        let value: Value
        do { value = try body() } catch {
            ChildProcess.killAndReap(server)
            throw error
        }
        kill(server, SIGTERM)
        guard ChildProcess.wait(for: server) == 0 else { throw CLIError(ChildProcess.lastError(in: log)) }
        return value
    }

    /// Runs the server on a copy of a Galera node's files, and calls `body` with a session that has all privileges.
    ///
    /// - Parameter settings: Used only if the copy does not record InnoDB's options itself.
    static func run<Value>(
        _ program: String, onCopy directory: String, _ settings: SiteServerSettings = SiteServerSettings([:]),
        log: String, _ body: (SQLSession) throws -> Value
    ) throws -> Value {
        // The server checks no passwords, so only this user may reach its socket.
        let sockets: String = NSTemporaryDirectory() + "/wolfscale-\(UUID())"
        try DurableFile.makeDirectory(sockets)
        defer { try? DurableFile.remove(sockets) }
        let recorded: String = directory + "/backup-my.cnf"
        var command: [String] =
            FileStatus(recorded) != nil
            ? [program, "--defaults-file=" + recorded]
            : [program, "--no-defaults"] + settings.serverOptions.filter { $0.hasPrefix("innodb_") }.map { "--" + $0 }
        command += [
            "--datadir=" + directory, "--socket=\(sockets)/socket", "--pid-file=\(sockets)/pid",
            "--skip-grant-tables",
            "--skip-slave-start", "--innodb-undo-directory=.",
            "--innodb-log-file-size=32M",
            "--innodb-buffer-pool-load-at-startup=0", "--innodb-buffer-pool-dump-at-shutdown=0",
        ]
        if geteuid() == 0 { command.append("--user=root") }
        let login: SQLConfiguration = SQLConfiguration(address: .unix(sockets + "/socket"), user: "root")
        func attempt(_ command: [String]) throws -> Value {
            try DurableFile.remove(log)
            return try TemporaryServer.run(command, login: login, log: log) {
                let session: SQLSession = try SQLSession(login)
                defer { session.close() }
                return try body(session)
            }
        }
        do { return try attempt(command + ["--tc-heuristic-recover=ROLLBACK"]) } catch {
            // Some releases exit after they have rolled back the prepared transactions.
            guard FileManager.default.text(atPath: log)?.contains("Please restart without") == true else { throw error }
            return try attempt(command)
        }
    }

    /// The path of `mariadbd`. Throws unless it can load a Galera node's backup.
    ///
    /// - Parameters:
    ///   - version: The node's release.
    ///   - isPhysical: Whether the backup consists of files, which only their own release series can prepare.
    static func program(for version: String, isPhysical: Bool) throws(CLIError) -> String {
        let program: String? = MariaDBExecutable.find("mariadbd")
        if let program, let installed = MariaDBExecutable.version(of: program)?.series,
            case let needed = ServerVersion(version)?.series ?? installed,
            isPhysical ? installed == needed : installed >= needed
        {
            return program
        }
        throw CLIError(
            isPhysical
                ? "a physical copy needs the packages mariadb-server and mariadb-backup on this host, in the release series "
                    + "of its Galera node (\(version)). Only a copy by SQL can change the series"
                : "a restore runs a temporary MariaDB server on this host. Install the package mariadb-server in the Galera "
                    + "nodes' release (\(version)) or a later one; its service can stay disabled")
    }
}
