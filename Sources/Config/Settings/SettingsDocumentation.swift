/// The commented file that `wolfscale init` writes: every key with its meaning and its default.
package enum ConfigurationTemplate {
    /// - Parameter values: The settings to write. All others appear as comments, with their defaults.
    package static func render(_ values: [String: SettingValue]) -> String {
        var lines = [
            "# WolfScale's configuration. A key that is commented out has the value shown; one marked (e.g.) has none.",
            "# Every key can be overridden by the environment: node.id by WOLFSCALE_NODE_ID, and so on.",
        ]
        for section in SettingDefinition.sections {
            lines += ["", "[\(section)]"]
            for setting in SettingDefinition.all where setting.section == section {
                lines += entry(setting, values[setting.key])
            }
            if section == "galera" { lines += endpoint }
        }
        return lines.joined(separator: "\n") + "\n"
    }

    private static func entry(_ setting: SettingDefinition, _ value: SettingValue?) -> [String] {
        let doc = "# \(setting.doc)"
        let choices: [String] =
            if case .choice(let choices) = setting.kind { ["# One of: \(choices.joined(separator: ", "))."] } else {
                []
            }
        if let value { return [doc] + choices + ["\(setting.name) = \(value)"] }
        if let defaultValue = setting.defaultValue { return [doc] + choices + ["# \(setting.name) = \(defaultValue)"] }
        let example = setting.example == "\"\"" ? "" : "  (e.g.)"
        return [doc] + choices + ["# \(setting.name) = \(setting.example)\(example)"]
    }

    private static let endpoint = [
        "# One section like this for each Galera node:",
        "# [[galera.endpoint]]",
        "# host = \"galera1\"",
        "# port = 3306",
        "# weight = 100",
    ]
}

/// The page docs/reference/settings.md, made from the settings themselves. A test compares the two.
package enum SettingsReferencePage {
    package static func render() -> String {
        var lines = introduction
        for section in SettingDefinition.sections {
            lines += ["", "## \(section)", "", purpose[section] ?? "", "", "| setting | default | values | meaning |"]
            lines.append("|---|---|---|---|")
            for setting in SettingDefinition.all where setting.section == section { lines.append(row(setting)) }
            if section == "galera" { lines += endpoint }
        }
        return lines.joined(separator: "\n") + "\n"
    }

    private static func row(_ setting: SettingDefinition) -> String {
        let standard = setting.defaultValue.map { "`\($0)`" } ?? "–"
        // Markdown takes <…> for HTML.
        let meaning = setting.doc.split(separator: "<", omittingEmptySubsequences: false).joined(separator: "\\<")
        return "| `\(setting.key)` | \(standard) | \(values(setting.kind)) | \(meaning) |"
    }

    private static func values(_ kind: SettingDefinition.Kind) -> String {
        switch kind {
        case .text, .secret: "text"
        case .address: "`host:port`"
        case .path: "path"
        case .integer(let range): "\(range.lowerBound) to \(range.upperBound)"
        case .boolean: "`true`, `false`"
        case .choice(let choices): choices.map { "`\"\($0)\"`" }.joined(separator: ", ")
        case .texts: "list of texts"
        case .addresses: "list of `host:port`"
        }
    }

    private static let introduction = [
        "# Settings", "",
        "**What does this setting do, and what is its default?** All settings are in one TOML file, usually",
        "`/etc/wolfscale/wolfscale.toml`. `wolfscale init` writes a commented file with all of them:", "",
        "```toml", "[node]", "id = \"db1\"", "", "[database]", "port = 3306", "```", "",
        "- Restart the agent after a change. `wolfscale validate` checks the file first.",
        "- `wolfscale info` shows the settings in use.",
        "- Environment variables override the file: `WOLFSCALE_NODE_ID` sets `node.id`.",
        "  Separate the items of a list with commas.",
        "- Relative paths start at the folder of the file.",
        "- Units are at the end of the names: `_ms` are milliseconds, `_us` are microseconds.", "",
        "This page is made by `wolfscale info --reference`. To change a text, change it in",
        "`Sources/Config/Settings`.",
    ]

    private static let purpose = [
        "node": "This host as a member of the cluster.",
        "database": "The MariaDB server beside the agent. See [Managed server](../cluster/server.md#managed-server).",
        "replication": "When a commit is confirmed.",
        "wal": "The replicated log on the disk of this host. See [Tune](../run/tune.md#log-retention).",
        "cluster": "Joining, and electing a leader. See [Tune](../run/tune.md#election-timeouts).",
        "tls": "The certificates of the members. See [Security](../run/security.md#certificates).",
        "link": "Connections to the other members. See [Tune](../run/tune.md#links-between-sites).",
        "relay": "Where databases read the log. Only Galera bridges need these settings.",
        "galera": "The nodes of a [Galera bridge](../bridge/operate.md).",
        "api": "The [HTTP API](../use/http-api.md) and the web console. See [HTTPS](../run/security.md#https).",
        "proxy": "The proxy for MySQL clients. See [Connect](../use/connect.md) and [Proxy](../use/proxy.md).",
        "backup": "Automatic backups. See [Back up and restore](../run/backup.md).",
        "hooks": "Programs and webhooks that are told of events. See [Hooks](../run/hooks.md).",
        "log": "What the agent writes to its log.",
    ]

    private static let endpoint = [
        "", "Each Galera node has a section of its own. The healthy node with the highest `weight` is used:", "",
        "```toml", "[[galera.endpoint]]", "host = \"galera1\"", "port = 3306      # the default",
        "weight = 100     # the default", "```", "",
        "`WOLFSCALE_GALERA_ENDPOINTS=galera1,galera2:3307` replaces these sections.",
    ]
}
