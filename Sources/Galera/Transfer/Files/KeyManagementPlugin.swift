import Foundation
import Platform

/// The plugin that gives a copied node its encryption keys, and how another server gets the same keys.
///
/// A copy never holds keys. A server uses the key file that its own options name, or else the one at the node's path.
package struct KeyManagementPlugin: Sendable {
    package let name: String
    /// The node's values of ``fileVariables``.
    private let values: [String: String]

    static let filePlugin: String = "file_key_management"
    static let fileVariables: [String] = [keyFile, password, "file_key_management_encryption_algorithm"]
    static let password: String = "file_key_management_filekey"
    /// Stands for the key file's password in a backup's record.
    static let withheld: String = "withheld"
    private static let keyFile: String = "file_key_management_filename"

    init(name: String, values: [String: String]) {
        self.name = name
        self.values = values
    }

    /// Reads the options that `mariadb-backup` has recorded in an unpacked copy; nil unless they name a key file.
    package init?(recordedIn directory: String) {
        let text: String = FileManager.default.text(atPath: directory + "/backup-my.cnf") ?? ""
        let values: [String: String] = Self.values(in: text.split(separator: "\n").map(String.init))
        guard values[Self.keyFile] != nil else { return nil }
        self.init(name: Self.filePlugin, values: values)
    }

    /// What a server needs besides its own `options` to get the keys. Empty if this host does not have them.
    package func serverOptions(besides options: [String]) -> [String] {
        guard name == Self.filePlugin, unreadableKeyFile(given: options) == nil else { return [] }
        let loading: [String] = isLoaded(by: options) ? [] : ["plugin_load_add=\(name)"]
        if Self.namesKeyFile(options) { return loading }
        guard values[Self.password] != Self.withheld else { return [] }
        return loading
            + Self.fileVariables.compactMap { variable in
                values[variable].flatMap { $0.isEmpty ? nil : OptionFileLine(name: variable, value: $0).description }
            }
    }

    /// The lines that make a copy's `backup-my.cnf` use the keys that `options` name.
    static func overrides(from options: [String]) -> [String] {
        (namesKeyFile(options) ? [password + "="] : []) + Self.options(among: options)
    }

    /// Those lines of an option file that configure any key management plugin.
    package static func options(among lines: [String]) -> [String] {
        lines.filter { OptionFileLine($0).name.contains("_key_management_") }
    }

    /// The path of the key file, if this process cannot read it.
    func unreadableKeyFile(given options: [String]) -> String? {
        guard name == Self.filePlugin else { return nil }
        let path: String = Self.values(in: options)[Self.keyFile] ?? values[Self.keyFile] ?? ""
        return path.hasPrefix("/") && FileManager.default.isReadableFile(atPath: path) ? nil : path
    }

    /// Whether only the administrator can tell a server how to get the keys, and `options` do not.
    ///
    /// - Parameter isPhysical: Whether the copy has `backup-my.cnf`, which includes the key file's password.
    func lacksOptions(given options: [String], isPhysical: Bool) -> Bool {
        guard name == Self.filePlugin else { return !isLoaded(by: options) }
        return !isPhysical && values[Self.password] == Self.withheld && !Self.namesKeyFile(options)
    }

    package func isLoaded(by options: [String]) -> Bool {
        options.map(OptionFileLine.init(_:)).contains {
            $0.name.hasPrefix("plugin_load") && $0.value?.contains(name) == true
        }
    }

    private static func namesKeyFile(_ options: [String]) -> Bool { values(in: options)[keyFile] != nil }

    private static func values(in options: [String]) -> [String: String] {
        Dictionary(options.filter { !$0.isEmpty }.map(OptionFileLine.init(_:)).map { ($0.name, $0.value ?? "") }) { $1 }
    }
}
