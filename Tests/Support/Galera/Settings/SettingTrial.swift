import Foundation

/// One line of an option file, or one statement that sets a variable.
///
/// In a value, `$NODE` stands for a folder of the node outside its data directory, and `$KEYS` for ``TrialFiles``.
struct TrialSetting: Sendable {
    enum Place: Hashable, Sendable {
        /// The server's option group.
        case server
        /// `SET GLOBAL` in the server's `init_file`, for a variable that is no option.
        case global
        /// `wsrep_provider_options`.
        case provider
        /// An option group that the SST script or `mariadb-backup` reads.
        case transfer(group: String)
    }

    let place: Place
    let name: String
    /// `name=value`, or only the name of a switch.
    let line: String

    /// - Parameter text: As `sync_binlog=1`, `[global] unique_checks=0`, `[provider] gcs.fc_limit=160` or `[sst] time=1`.
    init(_ text: Substring) {
        let prefix: (Substring, Substring)? = text.prefixMatch(of: /\[(.*?)\]\s/)?.output
        switch prefix?.1 {
        case nil: place = .server
        case "global"?: place = .global
        case "provider"?: place = .provider
        case let group?: place = .transfer(group: String(group))
        }
        line = String(text.dropFirst(prefix?.0.count ?? 0))
        name = Self.normalised(line.prefix { $0 != "=" })
    }

    /// MariaDB ignores the case of an option's name, and takes `-` for `_`.
    static func normalised(_ text: some StringProtocol) -> String {
        text.lowercased().replacingOccurrences(of: "-", with: "_")
    }

    /// The option's name, and that of its variable if it differs.
    var names: [String] {
        let variables: [String: String] = [
            "default_time_zone": "time_zone", "log_bin": "log_bin_basename", "transaction_isolation": "tx_isolation",
        ]
        return [name] + (variables[name].map { [$0] } ?? [])
    }

    /// The `kind` in `wolfscale info --server-settings`.
    var kind: String {
        switch place {
        case .server, .global: "variable"
        case .provider: "provider_option"
        case .transfer: "transfer_option"
        }
    }

    /// A name that is an ordinary word, such as `compress`, counts only if the message marks it as an option.
    func isNamed(in message: String) -> Bool {
        let word: String = "(" + names.map(NSRegularExpression.escapedPattern).joined(separator: "|") + ")"
        let pattern: String =
            name.allSatisfy(\.isLetter)
            ? "(?<![a-z0-9.])\(word) ?=|(`|__|\\] )\(word)\\b" : "(?<![a-z0-9.])(?<![a-z0-9]_)\(word)\\b"
        return Self.normalised(message).range(of: pattern, options: .regularExpression) != nil
    }
}

/// A non-default setting, with the settings that it cannot be tried without. A refusal of one removes them all.
struct SettingTrial: Sendable {
    let settings: [TrialSetting]
    /// What the manual tells the operator to add to the agent's configuration, as section → lines.
    var agent: [String: [String]] = [:]
    /// Whether the scratch servers of restores need the server options too.
    var isNeededByRestores: Bool = false
    /// Whether the options are fixed when the data directory is installed.
    var isFormat: Bool = false
    /// The files, by the start of their names, that move from the data directory to the first setting's folder.
    var movedFiles: [String] = []
    /// Whether only the content of a physical copy shows the setting, so that a refusal comes after the transfer.
    var showsOnlyInCopy: Bool = false
    /// Whether the setting prevents only physical copies, so that `bridge check` does not fail.
    var isRefusedBySeed: Bool = false
    /// Words of a refusal that identify the setting as well as its name does.
    var otherNames: [String] = []

    /// - Parameter text: Settings, separated by line breaks or by ` & `.
    init(_ text: String, _ customise: (inout SettingTrial) -> Void = { _ in }) {
        settings = text.split(separator: /\n|\s&\s/).map(TrialSetting.init)
        customise(&self)
    }

    /// One trial for each line.
    static func each(_ lines: String, _ customise: (inout SettingTrial) -> Void = { _ in }) -> [SettingTrial] {
        lines.split(separator: "\n").map { SettingTrial(String($0), customise) }
    }

    var name: String { settings[0].name }
    /// Whether a node needs the trial to start on a physical copy of a node that has it.
    var describesFiles: Bool { isFormat || isNeededByRestores }

    func isNamed(in message: String) -> Bool {
        // The advice after any failed copy mentions wsrep_sst_auth.
        settings.contains { $0.name != "wsrep_sst_auth" && $0.isNamed(in: message) }
            || otherNames.contains { message.contains($0) }
    }
}

extension SettingTrial: CustomStringConvertible {
    var description: String {
        settings.map { setting in
            switch setting.place {
            case .server: setting.line
            case .global: "[global] " + setting.line
            case .provider: "[provider] " + setting.line
            case .transfer(let group): "[\(group)] " + setting.line
            }
        }.joined(separator: " & ")
    }
}

/// Independent trials that share their runs.
struct TrialGroup: Sendable {
    let name: String
    var trials: [SettingTrial]
}

/// The agent has refused some trials by name, before any data moved.
struct SettingRefusal: Error {
    let step: String
    let trials: [SettingTrial]
    let message: String

    /// Nil if the message names none of the candidates.
    init?(by step: String, _ message: String, among candidates: [SettingTrial]) {
        trials = candidates.filter { $0.isNamed(in: message) }
        if trials.isEmpty { return nil }
        self.step = step
        self.message = message
    }

    /// The error at the end of a command's output. Warnings before it may name settings that the command accepts.
    static func error(in output: String) -> String {
        output.range(of: "Error: ", options: .backwards).map { String(output[$0.upperBound...]) } ?? ""
    }

    func sparing(_ all: [SettingTrial]) -> [SettingTrial] {
        all.filter { trial in !trials.contains { $0.description == trial.description } }
    }
}

extension SettingRefusal: CustomStringConvertible {
    var description: String {
        "\(step) refuses \(trials.map(\.name).joined(separator: ", ")): "
            + message.split(separator: "\n").joined(separator: " ").prefix(300)
    }
}
