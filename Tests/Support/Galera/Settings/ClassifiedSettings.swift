import Foundation

/// The agent's classification of all settings, from `wolfscale info --server-settings`.
struct ClassifiedSettings {
    struct Entry: Decodable {
        let kind: String
        let name: String
        let `class`: String
    }

    private let entries: [Entry]

    init() throws {
        let output: String = try Lab.run(Lab.agent, ["info", "--server-settings", "--json"]).output
        entries = try JSONDecoder().decode([Entry].self, from: Data(output.utf8))
    }

    /// The entries that matter to a bridge, but have neither a trial nor an exemption.
    func untried(by trials: [SettingTrial], exempt: Set<String>) -> [Entry] {
        let tried: Set<[String]> = Set(
            trials.flatMap(\.settings).flatMap { setting in setting.names.map { [setting.kind, $0] } })
        return entries.filter { entry in
            let name: String = TrialSetting.normalised(entry.name)
            return entry.class != "irrelevant" && entry.kind != "system_table" && !tried.contains([entry.kind, name])
                && !exempt.contains(name)
        }
    }
}

/// The options that the installed server knows.
struct InstalledOptions {
    private let names: Set<String>

    /// - Parameter trials: Their plugins are loaded, so that the plugins' options count too.
    init(withPluginsOf trials: [SettingTrial]) throws {
        let plugins: [String] = trials.flatMap(\.settings).filter { $0.name == "plugin_load_add" }.map {
            "--" + $0.line
        }
        let arguments: [String] = ["--no-defaults"] + plugins + ["--verbose", "--help"]
        let help: String = try Lab.run(Lab.server, arguments, expecting: nil).output
        names = Set(
            help.split(separator: "\n").compactMap { $0.prefixMatch(of: /\s\s(?:-., )?--([\w-]+)/)?.1 }
                .map(TrialSetting.normalised))
        guard names.contains("innodb_page_size") else { throw LabError("mariadbd lists no options: \(help)") }
    }

    func has(_ trial: SettingTrial) -> Bool {
        trial.settings.allSatisfy { $0.place != .server || names.contains($0.name) }
    }
}
