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

    /// The path of the configuration file. Throws if none exists.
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

    /// Changes to `/` if the working directory is inaccessible, as the caller's home is after `sudo -u wolfscale`.
    /// Foundation cannot start programs from such a directory.
    private static func leaveForbiddenFolder() {
        if access(".", X_OK) != 0 { _ = chdir("/") }
    }

    /// The first of `paths` that this user may not access, unless an accessible file comes before it.
    ///
    /// - Parameter look: Returns 0 if a file exists, and otherwise the `errno`.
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

    /// Loads the configuration. Returns nil if `--config` is absent and no default file exists.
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
