import ArgumentParser
import Config
import Foundation
import Platform
import ServerSettings
import WANLink

struct InfoCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "info", abstract: "Show the configuration that this node runs with, without secrets.")

    @OptionGroup var options: ConfigFileOption
    @Flag(help: "Print it as JSON.") var json = false
    @Flag(help: "Show instead what a bridge does about each setting of MariaDB and Galera.")
    var serverSettings: Bool = false
    @Flag(help: .hidden) var reference = false
    @Flag(help: .hidden) var commands = false

    func run() throws {
        if reference { return print(SettingsReferencePage.render(), terminator: "") }
        if commands { return print(CommandReferencePage.render(WolfscaleCommand.self), terminator: "") }
        if serverSettings, json { return try SettingCatalogPage.entries.printAsJSON(pretty: true) }
        if serverSettings { return print(SettingCatalogPage.render(), terminator: "") }
        let configuration = try options.load()
        print(json ? try ConfigurationFormatter.json(configuration) : ConfigurationFormatter.render(configuration))
    }
}

enum ConfigurationFormatter {
    /// Lists all settings by section, and marks those that have their default.
    static func render(_ configuration: Configuration) -> String {
        var lines = ["wolfscale \(AgentVersion.text), \(configuration.file ?? "no file")"]
        let width = SettingDefinition.all.map(\.key.count).max() ?? 0
        for section in SettingDefinition.sections {
            lines.append("")
            for setting in SettingDefinition.all where setting.section == section {
                let key = setting.key.padding(toLength: width, withPad: " ", startingAt: 0)
                let mark = configuration.given.contains(setting.key) ? "" : "  (default)"
                lines.append("\(key)  \(shown(setting, configuration))\(mark)")
            }
            if section == "galera" { lines += endpoints(configuration) }
        }
        lines += [
            "", "peer listener  \(configuration.peerBinding)", "database socket  \(configuration.socketPath ?? "-")",
        ]
        lines += configuration.warnings.map { "warning  \($0)" }
        return lines.joined(separator: "\n")
    }

    /// The output of `wolfscale info --json`.
    static func json(_ configuration: Configuration) throws -> String {
        var sections: [String: [String: Any]] = [:]
        for setting in SettingDefinition.all {
            sections[setting.section, default: [:]][setting.name] = plain(setting, configuration)
        }
        sections["galera", default: [:]]["endpoint"] = configuration.galera.endpoints.map {
            ["host": $0.host, "port": $0.port, "weight": $0.weight] as [String: Any]
        }
        let document: [String: Any] = [
            "version": AgentVersion.text, "file": configuration.file ?? NSNull(), "configuration": sections,
            "given": configuration.given.sorted(), "warnings": configuration.warnings,
            "peer_listener": configuration.peerBinding.description,
            "database_socket": configuration.socketPath ?? NSNull(),
        ]
        let data = try JSONSerialization.data(
            withJSONObject: document, options: [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes])
        return String(decoding: data, as: UTF8.self)
    }

    private static func shown(_ setting: SettingDefinition, _ configuration: Configuration) -> String {
        guard let value = setting.read(configuration) else { return "-" }
        return setting.kind == .secret ? "(set)" : value.description
    }

    private static func endpoints(_ configuration: Configuration) -> [String] {
        configuration.galera.endpoints.map { "galera.endpoint  \($0.host):\($0.port), weight \($0.weight)" }
    }

    private static func plain(_ setting: SettingDefinition, _ configuration: Configuration) -> Any {
        guard let value = setting.read(configuration) else { return NSNull() }
        if setting.kind == .secret { return "(set)" }
        switch value {
        case .text(let text): return text
        case .integer(let number): return number
        case .boolean(let flag): return flag
        case .list(let texts): return texts
        }
    }
}
