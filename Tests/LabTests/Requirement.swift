import Foundation
import LabSupport
import Testing

/// Something that a test needs and a machine may lack. `scripts/test.sh --all` installs what it can.
struct Requirement: Sendable {
    /// Follows "needs" in the reason for a skip. `Tests/allowed-skips.txt` is matched against that reason.
    let name: String
    let isMet: @Sendable () throws -> Bool

    static let mounts = Requirement(name: "root, to mount a small tmpfs") { geteuid() == 0 }
    static let loopDevices = Requirement(name: "root and loop devices, for power cuts") { PowerDisk.isAvailable }
    static let namespaces = Requirement(name: "root and nft, for network namespaces") { LabNetwork.isAvailable }
    static let emulatedWAN = Requirement(name: "root and /dev/net/tun, for an emulated WAN") {
        PacketWAN.obstacle == nil
    }
    static let nginx = Requirement(name: "root and nginx") { geteuid() == 0 && environment["WOLFSCALE_NGINX"] != nil }
    static let previousRelease = Requirement(name: "the previous release in WOLFSCALE_LAB_PREVIOUS") {
        environment["WOLFSCALE_LAB_PREVIOUS"] != nil
    }
    static let parsec = Requirement(name: "MariaDB 11.6 or later, for the parsec plugin") {
        FileManager.default.fileExists(atPath: "/usr/lib/mysql/plugin/auth_parsec.so")
    }
    static let recordedServer = Requirement(name: "root and MariaDB 10.11, as when Tests/Fixtures was recorded") {
        try geteuid() == 0 && Lab.run("mariadbd", ["--no-defaults", "--version"]).output.contains("Ver 10.11.")
    }
    static let connectorC = Requirement(name: "Connector/C 3.4, which is installed with micromamba") {
        environment["WOLFSCALE_CONNECTOR_C"] != nil
    }
    static let minIO = Requirement(name: "MinIO, which is installed with micromamba") {
        MinIO.program.map(FileManager.default.isExecutableFile) == true
    }
    static let drivers = Requirement(name: "all drivers of Tests/LabTests/Clients/drivers") {
        try DriverProgram.all().filter { !$0.isOptional }.allSatisfy { try $0.isInstalled }
    }

    static func program(_ name: String) -> Requirement {
        Requirement(name: name) { try Lab.run("sh", ["-c", "command -v \(name)"], expecting: nil).status == 0 }
    }

    /// - Parameter modules: As in an `import` statement.
    static func python(_ modules: String) -> Requirement {
        Requirement(name: "Python's \(modules)") {
            try Lab.run(Lab.python, ["-c", "import \(modules)"], expecting: nil).status == 0
        }
    }

    private static var environment: [String: String] { ProcessInfo.processInfo.environment }
}

extension Trait where Self == ConditionTrait {
    /// Skips the test where the requirement is not met. The skip is counted, and fails in CI.
    static func needs(_ requirement: Requirement) -> Self {
        .enabled(if: try requirement.isMet(), "needs \(requirement.name)")
    }
}
