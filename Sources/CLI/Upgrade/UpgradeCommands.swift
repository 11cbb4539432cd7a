import APIModel
import Platform

/// The shell commands that upgrade one host, for that host's package manager.
struct UpgradeCommands {
    private let family: LinuxFamily
    private let usesTarball: Bool
    private let isAttached: Bool

    /// Agents that do not report their system ran on Debian only.
    init(for software: MemberSoftwareVersions?) {
        family = software?.system.map { LinuxFamily(rawValue: $0) ?? .other } ?? .debian
        usesTarball = software?.tarball == true
        isAttached = software?.mode == "attached"
    }

    func commands(for steps: [UpgradePlan.Step]) -> [String] {
        steps.flatMap { step -> [String] in
            switch step {
            case .installAgent: [agent]
            case .installMariaDB: mariaDB
            case .restart: [Self.restart]
            }
        }
    }

    var agent: String {
        switch (family, usesTarball) {
        case (.debian, false): "sudo apt-get install ./wolfscale.deb"
        case (.redHat, false): "sudo dnf install ./wolfscale.rpm"
        case (.other, false), (_, true): "sudo ./install.sh    # in the folder of the new tarball"
        }
    }

    /// Beside an attached server, stopping the agent transfers leadership; the server keeps running.
    var mariaDB: [String] {
        guard isAttached else { return [mariaDBPackages, Self.restart] }
        return [
            "sudo systemctl stop wolfscale", mariaDBPackages, "sudo mariadb-upgrade", "sudo systemctl start wolfscale",
        ]
    }

    private static let restart = "sudo wolfscale upgrade next"

    private var mariaDBPackages: String {
        switch family {
        case .debian: "sudo apt-get update && sudo apt-get install mariadb-server mariadb-backup"
        case .redHat: "sudo dnf upgrade 'mariadb*' 'MariaDB*'"
        case .other: "# upgrade MariaDB's server and backup packages"
        }
    }
}
