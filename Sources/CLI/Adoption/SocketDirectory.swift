import Foundation
import Glibc
import MariaDBServer
import Platform

/// The folder of a packaged server's socket, such as `/run/mysqld`.
///
/// MariaDB's tmpfiles rule gives it to the user `mysql` at each boot and each package upgrade. A rule with the same file name in
/// `/etc` overrides that.
struct SocketDirectory {
    private static let header = "# Written by wolfscale, for database.socket. `wolfscale release` removes it.\n"

    private let name: String
    private let root: String

    private var rule: String { root + "/etc/tmpfiles.d/mariadb.conf" }

    /// Returns nil if the socket is not in a packaged folder, or an administrator has already overridden the tmpfiles
    /// rule.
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
    func giveBack(to user: String) throws {
        guard FileManager.default.fileExists(atPath: rule) else { return }
        try setOwner(user)
        try DurableFile.remove(rule)
    }

    private func setOwner(_ user: String) throws {
        try ServerProgram.run("/usr/bin/install", ["-d", "-m", "0755", "-o", user, root + name])
    }
}
