import ArgumentParser
import Foundation
import Glibc
import Keeper
import NodeRuntime

struct InitCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "init", abstract: "Write a commented configuration file, and a token for the HTTP API beside it.",
        discussion: """
            With --adopt, the data of a MariaDB server on this host becomes the beginning of a new cluster. The files are moved, not \
            copied, and the server's settings are kept. Run it as root.
            """)

    @Option(name: .long, help: "This node's name, unique in the cluster.")
    var nodeId: String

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
        let server = try adopt.map { try ExistingServer(on: $0, socket: socket) }
        if dryRun, server == nil { throw CommandFailure("--dry-run needs --adopt DIRECTORY") }
        let token = tokenPath
        if !force, !dryRun {
            guard !FileManager.default.fileExists(atPath: output) else {
                throw CommandFailure("\(output) exists; --force overwrites it, --output writes elsewhere")
            }
        }
        var values: [String: SettingValue] = [
            "node.id": .text(nodeId), "node.bind_address": .text("0.0.0.0:7654"),
            "node.data_dir": .text(dataDir.map { absolute($0.path) } ?? "/var/lib/wolfscale/\(nodeId)"),
            "database.host": .text("localhost"), "database.port": .integer(3306), "database.user": .text("wolfscale"),
            "database.password": .text(try Self.randomText()), "database.database": .text("myapp"),
            "cluster.peers": .list([]), "api.bind_address": .text("0.0.0.0:8080"),
            "api.token_file": .text(URL(fileURLWithPath: token).lastPathComponent),
            "proxy.bind_address": .text("0.0.0.0:8007"),
        ]
        // The commands send the token of api.token_file.
        values["api.loopback_role"] = .text("monitor")
        values["api.enabled"] = .boolean(true)
        values["proxy.enabled"] = .boolean(true)
        if let server { try keep(server, in: &values) }
        let text = ConfigurationTemplate.render(values)
        let configuration: Configuration
        do { configuration = try ConfigurationReader.read(text: text, file: output) } catch {
            throw CommandFailure(error.description)
        }
        let adoption = server.map { Adoption(server: $0, configuration: configuration, owner: agentUser) }
        if let adoption {
            try explain(adoption)
            if dryRun { return }
            try confirm()
        }
        // The password stands in it.
        try DurableFile.write(text, to: output, mode: 0o640, replacing: force)
        print("wrote \(output)")
        if FileManager.default.fileExists(atPath: token) {
            print("kept \(token), the HTTP API's token")
        } else {
            try DurableFile.write(try Self.randomText() + "\n", to: token, mode: 0o600, replacing: false)
            print("wrote \(token), the HTTP API's token; members of one cluster need no common one")
        }
        for path in [output, token] { DurableFile.giveToOwnerOfFolder(path) }
        if let adoption { return try finish(adoption) }
        print("database.password must be the same on every member: copy the first member's to the others")
        print("next: look through \(output), then `wolfscale validate --config \(output)`")
    }

    // MARK: Taking over a server

    /// Its address, its schema and its settings stay as clients know them.
    private func keep(_ server: ExistingServer, in values: inout [String: SettingValue]) throws {
        let address = try server.address()
        values["database.host"] = .text(address.host)
        values["database.port"] = .integer(address.port)
        let schemas = try server.schemas()
        values["database.database"] = schemas.count == 1 ? .text(schemas[0]) : nil
        values["database.server_options"] = .list(try server.settings())
    }

    private func explain(_ adoption: Adoption) throws {
        print("This command will:")
        for line in try adoption.describe() { print("- \(line)") }
        let obstacles = try adoption.obstacles()
        guard !obstacles.isEmpty else { return }
        throw CommandFailure("this is in the way:\n" + obstacles.map { "- \($0)" }.joined(separator: "\n"))
    }

    private func confirm() throws {
        if yes { return }
        print("Type yes to stop the server now: ", terminator: "")
        guard readLine() == "yes" else { throw CommandFailure("nothing was done") }
    }

    /// Starts the agent at once where it is installed as a service: writes pause until it runs.
    private func finish(_ adoption: Adoption) throws {
        if let service = try adoption.run() { print("switched the service \(service) off") }
        print("the data is in \(adoption.configuration.node.dataDirectory)/mariadb")
        let hasUnit = ["/etc/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system"].contains {
            FileManager.default.fileExists(atPath: $0 + "/wolfscale.service")
        }
        if hasUnit, FileManager.default.fileExists(atPath: "/run/systemd/system") {
            try ManagedServer.run("/bin/systemctl", ["enable", "--now", "wolfscale"])
            return print("the agent runs; see `wolfscale status`")
        }
        print("now start the agent: wolfscale start --config \(output)")
    }

    private var agentUser: String? { owner ?? (getpwnam("wolfscale") == nil ? nil : "wolfscale") }

    private var tokenPath: String {
        URL(fileURLWithPath: output).deletingPathExtension().appendingPathExtension("token").relativePath
    }

    private func absolute(_ path: String) -> String { URL(fileURLWithPath: path).standardizedFileURL.path }

    /// 192 random bits as 32 letters and digits.
    private static func randomText() throws -> String {
        var generator = SystemRandomNumberGenerator()
        let letters = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_")
        return String((0..<32).map { _ in letters[Int(generator.next() % 64)] })
    }
}
