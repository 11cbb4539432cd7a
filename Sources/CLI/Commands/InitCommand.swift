import ArgumentParser
import Config
import Foundation
import Glibc
import Platform

struct InitCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "init", abstract: "Write a commented configuration file, and a token for the HTTP API beside it.",
        discussion: """
            With --adopt, the data of a MariaDB server on this host becomes the beginning of a new cluster. The files are moved, not \
            copied. The command first lists everything that will differ from the running server, and asks. Run it as root.
            """)

    @Option(name: .long, help: "This node's name, unique in the cluster; the host name if not given.")
    var nodeId: String?

    @Option(name: .long, help: "The file to write.")
    var output = "wolfscale.toml"

    @Option(name: .long, help: "node.data_dir; /var/lib/wolfscale/<node-id> if not given.")
    var dataDir: PathArgument?

    @Flag(name: .long, help: "Overwrite a file that exists.")
    var force = false

    @Option(help: ArgumentHelp("Take over the server that runs on this data directory.", valueName: "directory"))
    var adopt: String?

    @Option(help: "With --adopt: the server's socket, if it has an unusual one.")
    var socket: String?

    @Option(help: "With --adopt: the OS user that will run the agent; `wolfscale` if there is one.")
    var owner: String?

    @Flag(help: "With --adopt: only show what would happen, and what prevents it.")
    var dryRun = false

    @Flag(help: "With --adopt: do not ask before the server is stopped.")
    var yes = false

    func run() throws {
        let server = try adopt.map { try PreexistingMariaDB(on: $0, socket: socket) }
        if dryRun, server == nil { throw CLIError("--dry-run needs --adopt DIRECTORY") }
        let nodeId = nodeId ?? String(ProcessInfo.processInfo.hostName.prefix { $0 != "." })
        if !force, !dryRun, FileManager.default.fileExists(atPath: output) {
            throw CLIError("\(output) exists; --force overwrites it, --output writes elsewhere")
        }
        var values: [String: SettingValue] = [
            "node.id": .text(nodeId), "node.bind_address": .text("0.0.0.0:7654"),
            "node.data_dir": .text(dataDir.map { absolute($0.path) } ?? "/var/lib/wolfscale/\(nodeId)"),
            "database.host": .text("localhost"), "database.port": .integer(3306), "database.user": .text("wolfscale"),
            "database.password": .text(Self.randomText()), "database.database": .text("myapp"),
            "cluster.peers": .list([]), "api.bind_address": .text("0.0.0.0:8080"),
            "api.token_file": .text(URL(fileURLWithPath: tokenPath).lastPathComponent),
            "proxy.bind_address": .text("0.0.0.0:8007"),
        ]
        // Loopback callers need no more than `monitor`, because CLI commands send the token in api.token_file.
        values["api.loopback_role"] = .text("monitor")
        values["api.enabled"] = .boolean(true)
        values["proxy.enabled"] = .boolean(true)
        for setting in SettingDefinition.all where setting.name == "bind_address" {
            if let address = ProcessInfo.processInfo.environment[setting.variable] {
                values[setting.key] = .text(address)
            }
        }
        do { _ = try ConfigurationReader.read(text: ConfigurationTemplate.render(values), file: output) } catch {
            throw CLIError(error.description)
        }
        if let server { return try adopt(server, &values) }
        try write(values)
        print("database.password must be the same on every member: copy the first member's to the others")
        print("next: look through \(output), then `wolfscale validate --config \(output)`")
    }

    private func write(_ values: [String: SettingValue]) throws {
        let (text, token) = (ConfigurationTemplate.render(values), tokenPath)
        // The file contains the database password, so it is not world-readable.
        try DurableFile.write(text, to: output, mode: 0o640, replacing: force)
        print("wrote \(output)")
        if FileManager.default.fileExists(atPath: token) {
            print("kept \(token), the HTTP API's token")
        } else {
            try DurableFile.write(Self.randomText() + "\n", to: token, mode: 0o600, replacing: false)
            print("wrote \(token), the HTTP API's token; members of one cluster need no common one")
        }
        for path in [output, token] { DurableFile.giveToOwnerOfFolder(path) }
    }

    private func adopt(_ server: PreexistingMariaDB, _ values: inout [String: SettingValue]) throws {
        func list(_ title: String, _ lines: [String]) {
            if !lines.isEmpty { print(([title] + lines).joined(separator: "\n- ") + "\n") }
        }
        var adoption = try MariaDBAdoption(server, values: &values, file: output, owner: agentUser)
        list("This command will:", try adoption.describe())
        let comparison = try adoption.compare(values: &values)
        list("The agent changes these settings, for replication and for its own connections:", comparison.agentChanges)
        list("Applications may notice these differences:", try comparison.clientChanges())
        print("A trial server equals the running one in its other variables, plugins and addresses.")
        if dryRun { return }
        if !yes {
            print("Type yes to accept this and stop the server now: ", terminator: "")
            guard readLine() == "yes" else {
                throw CLIError(
                    """
                    nothing was done, because the answer was not yes; run the command again, and type yes or add \
                    --yes
                    """
                )
            }
        }
        let previous = FileManager.default.contents(atPath: output)
        try write(values)
        do { try adoption.run(comparison) } catch {
            // Restore the previous configuration: with the new file, the service would start at the next boot.
            try? previous.map { try DurableFile.write(Array($0), to: output, mode: 0o640) }
                ?? DurableFile.remove(output)
            DurableFile.giveToOwnerOfFolder(output)
            throw error
        }
    }

    private var agentUser: String? { owner ?? (getpwnam(UnixUser.service) == nil ? nil : UnixUser.service) }

    private var tokenPath: String {
        URL(fileURLWithPath: output).deletingPathExtension().appendingPathExtension("token").relativePath
    }

    private func absolute(_ path: String) -> String { URL(fileURLWithPath: path).standardizedFileURL.path }

    /// 192 random bits as 32 letters and digits.
    private static func randomText() -> String {
        let letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
        return String((0..<32).compactMap { _ in letters.randomElement() })
    }
}
