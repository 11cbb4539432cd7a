import Foundation
import Platform
import Probes

/// The programs, plugins and keys with which this host can run a server on the copy of a Galera node.
package struct RestoreHost: Sendable {
    /// A reason why some or all data of a copy cannot be read here.
    package struct Obstacle: Equatable, Sendable {
        /// What is missing, and what to do.
        package let message: String
        /// False if some tables may still be readable.
        package let affectsAllData: Bool
    }

    var missingPrograms: [String]
    var version: ServerVersion?
    /// Nil if there is no server to ask.
    var pluginDirectory: String?
    /// The lines of an option file, which may say where the keys are.
    package let options: [String]
    /// Where the administrator sets ``options``.
    private let optionsPlace: String

    private static let logicalPrograms: [String] = ["mariadbd", "mariadb-install-db"]
    private static let physicalPrograms: [String] = ["mariadbd", "mariadb-backup", "mbstream"]

    /// Blocks.
    package init(options: [String], setIn optionsPlace: String = "database.server_options") {
        self.options = options
        self.optionsPlace = optionsPlace
        missingPrograms = Set(Self.logicalPrograms + Self.physicalPrograms).filter { MariaDBExecutable.find($0) == nil }
            .sorted()
        let help: String? = MariaDBExecutable.find("mariadbd").flatMap {
            MariaDBExecutable.standardOutput(of: $0, ["--no-defaults", "--verbose", "--help"])
        }
        version = help.flatMap { ServerVersion(programOutput: $0) }
        pluginDirectory =
            options.map(OptionFileLine.init(_:)).last { $0.name == "plugin_dir" }?.value
            ?? help?.components(separatedBy: "\nplugin-dir ").dropFirst().first.map {
                $0.prefix { $0 != "\n" }.trimmingCharacters(in: .whitespaces)
            }
    }

    /// The lines that adapt a physical copy's `backup-my.cnf` to this host.
    package func copyOptions(overriding recorded: String) -> [String] {
        var own: [OptionFileLine] = []
        if let pluginDirectory, FileStatus(pluginDirectory) != nil {
            own.append(OptionFileLine(name: "plugin_dir", value: pluginDirectory))
        }
        // A missing compression provider, which no table may need, would keep the key plugin after it from loading.
        let list: String? = recorded.split(separator: "\n").map { OptionFileLine(String($0)) }
            .last { $0.name == "plugin_load" }?.value
        let plugins: [Substring] = list?.split(separator: ";") ?? []
        let present: [Substring] = plugins.filter {
            let library: String = String($0.split(separator: "=").last ?? "")
            return hasPlugin(library) || hasPlugin(library + ".so")
        }
        // `mariadb-backup` would take quotes for a part of this value.
        let loading: [String] = present == plugins ? [] : ["plugin_load=" + present.joined(separator: ";")]
        // Without the plugin, its options would be unknown.
        let keys: [String] = recorded.contains("_key_management") ? KeyManagementPlugin.overrides(from: options) : []
        return own.map(\.description) + loading + keys
    }

    package func hasPlugin(_ library: String) -> Bool {
        pluginDirectory.map { FileStatus("\($0)/\(library)") != nil } ?? true
    }

    package func obstacles(to settings: SiteServerSettings, isPhysical: Bool) -> [Obstacle] {
        if let message = programObstacle(version: settings.values["version"] ?? "", isPhysical: isPhysical) {
            return [Obstacle(message: message, affectsAllData: true)]
        }
        let plugins: [Obstacle] = settings.requiredPlugins.filter { !hasPlugin($0) }.map {
            Obstacle(
                message: """
                    tables need the plugin \($0), which is not in \(pluginDirectory ?? "plugin_dir"). Install the \
                    package that provides it on the Galera nodes
                    """, affectsAllData: false)
        }
        return [keyObstacle(settings, isPhysical: isPhysical)].compactMap(\.self) + plugins
    }

    /// Throws if nothing of the copy can be read here. Call this before the copy is transferred.
    ///
    /// - Returns: Messages about the tables that cannot be read.
    package func require(_ settings: SiteServerSettings, isPhysical: Bool) throws(CLIError) -> [String] {
        let found: [Obstacle] = obstacles(to: settings, isPhysical: isPhysical)
        if let fatal = found.first(where: \.affectsAllData) { throw CLIError(fatal.message) }
        return found.map(\.message)
    }

    /// - Parameter isPhysical: Whether the copy consists of files, which only their own release series can prepare.
    package func programObstacle(version copied: String, isPhysical: Bool) -> String? {
        let needed: [String] = isPhysical ? Self.physicalPrograms : Self.logicalPrograms
        if !needed.contains(where: missingPrograms.contains), let installed = version?.series,
            case let series = ServerVersion(copied)?.series ?? installed,
            isPhysical ? installed == series : installed >= series
        {
            return nil
        }
        return isPhysical
            ? "a physical copy needs the packages mariadb-server and mariadb-backup on this host, in the release series "
                + "of its Galera node (\(copied)). Only a copy by SQL can change the series"
            : "a restore runs a temporary MariaDB server on this host. Install the package mariadb-server in the Galera "
                + "nodes' release (\(copied)) or a later one; its service can stay disabled"
    }

    private func keyObstacle(_ settings: SiteServerSettings, isPhysical: Bool) -> Obstacle? {
        // `mariadb-backup` prepares no copy without the node's key file, even if nothing is encrypted.
        guard let plugin = settings.keyPlugin, isPhysical || settings.isEncrypted else { return nil }
        let need: String =
            (settings.isEncrypted ? "data is encrypted with" : "the nodes load") + " the plugin \(plugin.name)"
        if let path = plugin.unreadableKeyFile(given: options) {
            return Obstacle(
                message: """
                    \(need), and this user cannot read the key file \(path). Copy the nodes' key file to that path, or \
                    name a copy as file_key_management_filename in \(optionsPlace)
                    """, affectsAllData: isPhysical)
        }
        guard settings.isEncrypted, plugin.lacksOptions(given: options, isPhysical: isPhysical) else { return nil }
        return Obstacle(
            message: "\(need). Add plugin_load_add=\(plugin.name) and the nodes' \(plugin.name)_* options to "
                + optionsPlace, affectsAllData: false)
    }
}
