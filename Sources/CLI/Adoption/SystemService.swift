import Config
import Foundation
import Glibc
import MariaDBClient
import MariaDBServer
import Platform

/// A systemd service with its activation sockets. Debian's `mariadb.socket` takes the server's port at each boot.
struct SystemService {
    let name: String
    let sockets: [String]

    init(name: String) throws {
        self.name = name
        sockets = try Self.property("TriggeredBy", of: name).split(separator: " ").map(String.init)
    }

    func switchOff() throws { try ServerProgram.run("/bin/systemctl", ["disable", "--now", name] + sockets) }

    func switchOn() throws {
        try ServerProgram.run("/bin/systemctl", ["enable", name] + sockets)
        try ServerProgram.run("/bin/systemctl", ["start", name])
    }

    static func property(_ property: String, of name: String) throws -> String {
        try ServerProgram.run("/bin/systemctl", ["show", "-p", property, "--value", name])
            .trimmingCharacters(in: .whitespacesAndNewlines)
    }
}

/// The `wolfscale` systemd service that the package installs.
struct AgentService {
    private static let startTimeout = Duration.seconds(300)

    /// Returns nil unless systemd runs, the unit is installed, and it would read this configuration file.
    init?(reading file: String) {
        let exists = { (path: String) in FileManager.default.fileExists(atPath: path) }
        guard exists("/run/systemd/system"),
            ["/etc", "/usr/lib", "/lib"].contains(where: { exists($0 + "/systemd/system/wolfscale.service") }),
            ["/etc", "/opt"].contains(where: {
                $0 + "/wolfscale/wolfscale.toml" == URL(filePath: file).standardizedFileURL.path
            })
        else { return nil }
    }

    /// Enables and starts the agent's service, and waits until the database is writable.
    func start(_ configuration: Configuration) throws {
        try SocketDirectory(of: configuration.database.socket)?.take(for: SystemUser.service)
        try ServerProgram.run("/bin/systemctl", ["enable", "--now", "wolfscale"])
        let login = SQLConfiguration(address: configuration.sqlAddress, user: NSUserName())
        let log = ServerPaths(dataDirectory: configuration.node.dataDirectory).errorLog
        let deadline = ContinuousClock.now + Self.startTimeout
        while (try? SQLSession(login).query("SELECT \(SQLSession.isReadOnly)").scalar) != "0" {
            // The start can still fail: systemd's sandbox may hide a file that the trial server could read.
            let hasAborted =
                FileManager.default.contents(atPath: log)?.firstRange(of: Data("[ERROR] Aborting".utf8)) != nil
            guard !hasAborted, ContinuousClock.now < deadline else {
                throw CommandFailure("the agent's database takes no writes; see `journalctl -u wolfscale` and \(log)")
            }
            usleep(100_000)
        }
    }

    /// Stops the agent and its server, and disables the service.
    func remove(_ paths: ServerPaths) throws {
        try ServerProgram.run("/bin/systemctl", ["disable", "--now", "wolfscale"])
        // An agent that has crashed leaves its server running.
        guard let server = ServerProcess.adopt(pidFile: paths.pidFile, marker: paths.marker) else { return }
        server.signal(SIGKILL)
        while server.isRunning { usleep(10_000) }
    }
}
