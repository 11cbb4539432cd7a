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

    /// The path of `mariadbd`. Throws unless it can load the copy of a Galera node with this release.
    static func program(for version: String, isPhysical: Bool, on host: RestoreHost) throws -> String {
        if let obstacle = host.programObstacle(version: version, isPhysical: isPhysical) { throw CLIError(obstacle) }
        return try MariaDBExecutable.require("mariadbd")
    }
}
