import Config
import Foundation
import Glibc
import MariaDBClient
import MariaDBServer
import Platform

/// A systemd service with its activation sockets. Debian's `mariadb.socket` takes the server's port at each boot.
struct SystemdService {
    let name: String
    let sockets: [String]

    init(name: String) throws {
        self.name = name
        sockets = try Self.property("TriggeredBy", of: name).split(separator: " ").map(String.init)
    }

    func disable() throws { try MariaDBExecutable.run("/bin/systemctl", ["disable", "--now", name] + sockets) }

    func enable() throws {
        try MariaDBExecutable.run("/bin/systemctl", ["enable", name] + sockets)
        try MariaDBExecutable.run("/bin/systemctl", ["start", name])
    }

    static func property(_ property: String, of name: String) throws -> String {
        try MariaDBExecutable.run("/bin/systemctl", ["show", "-p", property, "--value", name])
            .trimmingCharacters(in: .whitespacesAndNewlines)
    }
}

/// The `wolfscale` systemd service that the package installs.
struct AgentSystemdService {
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
        try MariaDBSocketDirectory(of: configuration.database.socket)?.take(for: UnixUser.service)
        try MariaDBExecutable.run("/bin/systemctl", ["enable", "--now", "wolfscale"])
        let login = SQLConfiguration(address: configuration.sqlAddress, user: NSUserName())
        let log = MariaDBPaths(dataDirectory: configuration.node.dataDirectory).errorLog
        let deadline = ContinuousClock.now + Self.startTimeout
        while (try? SQLSession(login).query("SELECT \(SQLSession.isReadOnly)").scalar) != "0" {
            // The start can still fail: systemd's sandbox may hide a file that the trial server could read.
            let hasAborted = FileManager.default.text(atPath: log)?.contains("[ERROR] Aborting") == true
            guard !hasAborted, ContinuousClock.now < deadline else {
                throw CLIError("the agent's database takes no writes; see `journalctl -u wolfscale` and \(log)")
            }
            usleep(100_000)
        }
    }

    /// Stops and disables the service.
    func disable() throws { try MariaDBExecutable.run("/bin/systemctl", ["disable", "--now", "wolfscale"]) }

    /// Stops the agent and its server, and disables the service.
    func remove(_ paths: MariaDBPaths) throws {
        try disable()
        // An agent that has crashed leaves its server running.
        guard let server = MariaDBProcess.adopt(pidFile: paths.pidFile, marker: paths.marker) else { return }
        server.signal(SIGKILL)
        while server.isRunning { usleep(10_000) }
    }
}

/// The folder of a packaged server's socket, such as `/run/mysqld`.
///
/// MariaDB's tmpfiles rule gives it to the user `mysql` at each boot and each package upgrade. A rule with the same file name in
/// `/etc` overrides that.
struct MariaDBSocketDirectory {
    private static let header = "# Written by wolfscale, for database.socket. `wolfscale release` removes it.\n"

    private let name: String
    private let root: String

    private var rule: String { root + "/etc/tmpfiles.d/mariadb.conf" }

    /// Nil if the socket is not in a packaged folder, or an administrator has overridden the tmpfiles rule.
    init?(of socket: String?, root: String = "") {
        guard let match = socket?.wholeMatch(of: #/(?:/var)?(/run/(?:mysql|mariadb)[\w.-]*)/[^/]+/#) else { return nil }
        name = String(match.1)
        self.root = root
        guard FileManager.default.contents(atPath: rule)?.starts(with: Self.header.utf8) != false else { return nil }
    }

    func take(for user: String) throws {
        try DurableFile.makeDirectory(root + "/etc/tmpfiles.d", mode: 0o755)
        try DurableFile.write(Self.header + "d \(name) 0755 \(user) - -\n", to: rule, mode: 0o644)
        try setOwner(user)
    }

    /// Returns the socket directory to `user` and removes our tmpfiles rule, if that exists.
    func restoreOwner(to user: String) throws {
        guard FileManager.default.fileExists(atPath: rule) else { return }
        try setOwner(user)
        try DurableFile.remove(rule)
    }

    private func setOwner(_ user: String) throws {
        try MariaDBExecutable.run("/usr/bin/install", ["-d", "-m", "0755", "-o", user, root + name])
    }
}
