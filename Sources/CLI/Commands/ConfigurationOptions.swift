import ArgumentParser
import Config
import Foundation
import Platform

/// `--config`, which every command takes.
struct ConfigurationOptions: ParsableArguments {
    @Option(
        name: .long,
        help: "The configuration file; if not given, the first of ./wolfscale.toml, /opt/wolfscale and /etc/wolfscale.")
    var config: String?

    static let places = ["wolfscale.toml", "/opt/wolfscale/wolfscale.toml", "/etc/wolfscale/wolfscale.toml"]

    /// The file to read; throws when there is none.
    func path() throws(CommandFailure) -> String {
        if config?.hasPrefix("/") ?? true { Self.leaveForbiddenFolder() }
        if let hidden = Self.hidden(config.map { [$0] } ?? Self.places) {
            throw CommandFailure("this user may not read \(hidden); run the command with sudo")
        }
        if let config {
            guard FileManager.default.fileExists(atPath: config) else {
                throw CommandFailure(
                    "\(config) does not exist; `wolfscale init --node-id ID --output \(config)` makes one")
            }
            return config
        }
        guard let found = ConfigurationOptions.places.first(where: { FileManager.default.fileExists(atPath: $0) })
        else {
            throw CommandFailure(
                "there is no configuration (looked for \(ConfigurationOptions.places.joined(separator: ", "))); "
                    + "`wolfscale init --node-id ID` makes one, --config names one elsewhere")
        }
        return found
    }

    /// `sudo -u wolfscale` leaves a command in the caller's home, which the agent's user may not enter. No configuration can be read
    /// there, and Foundation starts no program from there.
    private static func leaveForbiddenFolder() {
        if access(".", X_OK) != 0 { _ = chdir("/") }
    }

    /// The file in a folder that this user may not enter, unless there is one before it that the user may read.
    ///
    /// - Parameter look: 0 for a file that is there, else the reason why it can't be seen.
    static func hidden(
        _ paths: [String], look: (String) -> CInt = { access($0, F_OK) == 0 ? 0 : errno }
    ) -> String? {
        for path in paths {
            switch look(path) {
            case 0: return nil
            case EACCES: return path
            default: continue
            }
        }
        return nil
    }

    /// Nil when none was named and there is none.
    func loadIfPresent() throws(CommandFailure) -> Configuration? {
        let isPresent = config != nil || Self.places.contains { FileManager.default.fileExists(atPath: $0) }
        return isPresent ? try load() : nil
    }

    func load(for use: Configuration.Use = .node) throws(CommandFailure) -> Configuration {
        let path = try path()
        do { return try ConfigurationReader.read(path: path, for: use) } catch {
            throw CommandFailure("the configuration has errors:\n\(error.description)")
        }
    }
}
