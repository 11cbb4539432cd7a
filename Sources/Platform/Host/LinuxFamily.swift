import Foundation

/// The family of a host's Linux distribution, which decides the paths and commands that advice names.
package enum LinuxFamily: String, Sendable {
    /// Debian, Ubuntu and their derivatives.
    case debian
    /// RHEL, its rebuilds, and Fedora.
    case redHat = "redhat"
    case other

    /// The family of this host.
    package static let current: LinuxFamily = {
        let texts = ["/etc/os-release", "/usr/lib/os-release"].lazy.compactMap {
            try? String(contentsOfFile: $0, encoding: .utf8)
        }
        return LinuxFamily(osRelease: texts.first ?? "")
    }()

    /// - Parameter osRelease: The contents of `os-release(5)`.
    package init(osRelease: String) {
        let names: [Substring] = osRelease.split(separator: "\n")
            .filter { $0.hasPrefix("ID=") || $0.hasPrefix("ID_LIKE=") }
            .flatMap { $0.split { "=\"' ".contains($0) }.dropFirst() }
        if names.contains("debian") || names.contains("ubuntu") {
            self = .debian
        } else if names.contains("rhel") || names.contains("fedora") {
            self = .redHat
        } else {
            self = .other
        }
    }

    /// Where the option file of `wolfscale bridge prepare` belongs on a database node.
    ///
    /// MariaDB reads the folder in alphabetical order, and the last value wins. Red Hat's files have no numbers in front.
    package var optionFile: String {
        switch self {
        case .debian: "/etc/mysql/mariadb.conf.d/99-wolfscale.cnf"
        case .redHat, .other: "/etc/my.cnf.d/zz-wolfscale.cnf"
        }
    }

    /// Advice on how to install one of MariaDB's or Galera's programs, to follow a semicolon.
    package func installationAdvice(for program: String) -> String {
        let package: MariaDBPackage = MariaDBPackage(containing: program)
        switch self {
        case .debian: return "install it with: sudo apt-get install \(package.debianName)"
        case .redHat:
            return
                "install it with: sudo dnf install \(package.redHatName) (\(package.upstreamRPMName) in MariaDB's own repository)"
        case .other: return "install the package of this system that contains \(program)"
        }
    }
}

/// The packages into which distributions split MariaDB and Galera.
private enum MariaDBPackage {
    case server, client, backup, arbitrator

    init(containing program: String) {
        switch program {
        case "mariadb", "mariadb-binlog", "mariadb-dump": self = .client
        case "mariadb-backup", "mbstream": self = .backup
        case "garbd": self = .arbitrator
        default: self = .server
        }
    }

    var debianName: String {
        switch self {
        case .server: "mariadb-server"
        case .client: "mariadb-client"
        case .backup: "mariadb-backup"
        case .arbitrator: "galera-arbitrator-4"
        }
    }

    var redHatName: String {
        switch self {
        case .server: "mariadb-server"
        case .client: "mariadb"
        case .backup: "mariadb-backup"
        case .arbitrator: "galera"
        }
    }

    var upstreamRPMName: String {
        switch self {
        case .server: "MariaDB-server"
        case .client: "MariaDB-client"
        case .backup: "MariaDB-backup"
        case .arbitrator: "galera-4"
        }
    }
}
