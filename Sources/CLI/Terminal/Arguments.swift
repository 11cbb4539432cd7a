import ArgumentParser
import Config
import Foundation
import Platform
import WANLink

/// `--config`, which every command takes.
struct ConfigFileOption: ParsableArguments {
    @Option(
        name: .long,
        help: "The configuration file; if not given, the first of ./wolfscale.toml, /opt/wolfscale and /etc/wolfscale.")
    var config: String?

    static let places = ["wolfscale.toml", "/opt/wolfscale/wolfscale.toml", "/etc/wolfscale/wolfscale.toml"]

    /// The path of the configuration file. Throws if none exists.
    func path() throws(CLIError) -> String {
        if config?.hasPrefix("/") ?? true { Self.leaveInaccessibleDirectory() }
        if let firstInaccessible = Self.firstInaccessible(config.map { [$0] } ?? Self.places) {
            throw CLIError("this user may not read \(firstInaccessible); run the command with sudo")
        }
        if let config {
            guard FileManager.default.fileExists(atPath: config) else {
                throw CLIError(
                    "\(config) does not exist; `wolfscale init --node-id ID --output \(config)` makes one for a cluster, and "
                        + "`wolfscale bridge create` or `bridge join` for a bridge")
            }
            return config
        }
        guard let found = ConfigFileOption.places.first(where: { FileManager.default.fileExists(atPath: $0) })
        else {
            throw CLIError(
                "there is no configuration (looked for \(ConfigFileOption.places.joined(separator: ", "))); "
                    + "`wolfscale bridge create` or `wolfscale init --node-id ID` makes one, --config names one elsewhere"
            )
        }
        return found
    }

    /// Changes to `/` if the working directory is inaccessible, as the caller's home is after `sudo -u wolfscale`.
    /// Foundation cannot start programs from such a directory.
    private static func leaveInaccessibleDirectory() {
        if access(".", X_OK) != 0 { _ = chdir("/") }
    }

    /// The first of `paths` that this user may not access, unless an accessible file comes before it.
    ///
    /// - Parameter probe: Returns 0 if a file exists, and otherwise the `errno`.
    static func firstInaccessible(
        _ paths: [String], probe: (String) -> CInt = { access($0, F_OK) == 0 ? 0 : errno }
    ) -> String? {
        for path in paths {
            switch probe(path) {
            case 0: return nil
            case EACCES: return path
            default: continue
            }
        }
        return nil
    }

    /// Loads the configuration. Returns nil if `--config` is absent and no default file exists.
    func loadIfPresent() throws(CLIError) -> Configuration? {
        let isPresent = config != nil || Self.places.contains { FileManager.default.fileExists(atPath: $0) }
        return isPresent ? try load() : nil
    }

    func load(for use: Configuration.ProcessKind = .node) throws(CLIError) -> Configuration {
        let path = try path()
        do { return try ConfigurationReader.read(path: path, for: use) } catch {
            throw CLIError("the configuration has errors:\n\(error.description)")
        }
    }
}

/// The options of a command that sends one request to the local agent and prints the response.
struct CLIRequestOptions: ParsableArguments {
    @OptionGroup var file: ConfigFileOption
    @Flag(help: "Print the API's JSON response.") var json = false

    /// Sends the request. Prints the response unchanged with `--json`, and otherwise as `render` formats it.
    func show<Response: Decodable>(
        _ method: LocalAgentClient.Method, _ path: String, body: (any Encodable & Sendable)? = nil,
        timeout: Duration = .seconds(30), render: (Response) -> String
    ) async throws {
        let api = try LocalAgentClient(file.load())
        let response = try await api.send(method, path, body: body, timeout: timeout)
        json ? response.printAsIs() : print(render(try api.decode(Response.self, from: response)))
    }
}

/// Parses a duration on the command line: `90s`, `30m`, `1h`, `2d`.
enum DurationArgument {
    /// Returns nil if `text` is not a duration, or exceeds `secondsMax`.
    static func seconds(_ text: String, atMost secondsMax: Int) -> Int? {
        let units: [Character: Int] = ["s": 1, "m": 60, "h": 3_600, "d": 86_400]
        guard let last = text.last, let unit = units[last], let number = Int(text.dropLast()),
            number > 0, number <= secondsMax
        else { return nil }
        let seconds = number * unit
        return seconds <= secondsMax ? seconds : nil
    }
}

enum PeerAddressArgument {
    /// Whether `text` is `host:port` with a non-zero port.
    static func isValid(_ text: String) -> Bool { PeerAddress(text).map { $0.port != 0 } ?? false }

    /// Parses the address of a MariaDB server, whose port is optional.
    static func mariaDB(_ text: String) -> PeerAddress? {
        [text, text + ":3306"].first(where: isValid).flatMap { PeerAddress($0) }
    }
}

/// A path or bucket argument that must not be empty. An unset shell variable would otherwise select the wrong location.
struct PathArgument: ExpressibleByArgument {
    let path: String

    init?(argument: String) {
        guard !argument.isEmpty else { return nil }
        path = argument
    }
}
