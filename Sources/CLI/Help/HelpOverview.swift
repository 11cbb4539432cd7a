import ArgumentParser
import ClusterCore
import Config
import Foundation

/// What `wolfscale --help` prints: the commands that apply to this host, grouped by task.
struct HelpOverview {
    enum Host: Equatable {
        /// The host has no configuration that this user can read.
        case new
        case bridge
        case cluster

        static var current: Host {
            let configurations: [Configuration] = ConfigFileOption.places.compactMap {
                try? ConfigurationReader.read(path: $0)
            }
            guard let configuration = configurations.first else { return .new }
            return configuration.replication.mode == .async ? .bridge : .cluster
        }
    }

    private struct Group {
        var title: String
        /// Each as it is typed. The words in lower case name the command.
        var commands: [String]
        /// Whether the commands are only named, without their purposes.
        var isBrief: Bool = false
    }

    /// Nil lists all commands.
    let host: Host?

    /// Nil unless the arguments ask for the overview.
    init?(arguments: [String], host: @autoclosure () -> Host) {
        let words: [String] = arguments.filter { $0 != "--all" }
        guard words.count <= 1, words.allSatisfy(["--help", "-h", "-help", "help"].contains) else { return nil }
        self.host = arguments.contains("--all") ? nil : host()
    }

    private static let bridgeGroups: [Group] = [
        Group(
            title: "Set up a bridge between Galera clusters",
            commands: ["bridge create NODE", "bridge join TOKEN NODE", "bridge remove [SITE]"]),
        Group(
            title: "Run a bridge, from any agent's host",
            commands: ["status", "switchover SITE", "failover", "repair [SITE]", "explain CODE"]),
        Group(title: "Protect the data", commands: ["backup", "restore", "verify", "drill"]),
    ]
    private static let clusterGroups: [Group] = [
        Group(title: "Set up a cluster of ordinary servers", commands: ["init", "start", "join", "import", "release"]),
        Group(
            title: "Run a cluster",
            commands: ["status", "members", "switchover", "rebuild", "recover", "upgrade", "explain CODE"]),
        Group(title: "Protect the data", commands: ["backup", "restore", "verify"]),
    ]
    private static let bridgeOnly: Set<String> = ["bridge", "failover", "repair", "drill"]
    private static let clusterOnly: Set<String> = ["init", "import", "release", "rebuild", "recover"]

    private var groups: [Group] {
        var groups: [Group] =
            switch host {
            case .bridge?: Self.bridgeGroups
            case .cluster?: Self.clusterGroups
            case .new?: Self.bridgeGroups + [Self.clusterGroups[0]]
            case nil: Self.bridgeGroups + Self.clusterGroups.dropLast()
            }
        let shown: [[String]] = groups.flatMap(\.commands).map(Self.path)
        let excluded: Set<String> = host == .bridge ? Self.clusterOnly : host == .cluster ? Self.bridgeOnly : []
        let others: [[String]] = CommandTree.paths.filter { path in
            (path.count == 1 ? path != ["bridge"] : path[0] == "bridge") && !shown.contains(path)
                && !excluded.contains(path[0])
        }
        groups.append(
            Group(title: "Advanced", commands: others.map { $0.joined(separator: " ") }, isBrief: host != nil))
        return groups
    }

    private static func path(of usage: String) -> [String] {
        usage.split(separator: " ").prefix { $0.allSatisfy(\.isLowercase) }.map(String.init)
    }

    private var examples: [String] {
        switch host {
        case .new?, nil:
            ["sudo wolfscale bridge create galera-a1 --site frankfurt", "sudo wolfscale status"]
        case .bridge?: ["sudo wolfscale switchover paris --dry-run", "sudo wolfscale repair paris"]
        case .cluster?: ["sudo wolfscale status --watch", "sudo wolfscale switchover --to db2"]
        }
    }

    var text: String {
        var lines: [String] = [WolfscaleCommand.configuration.abstract, "", "USAGE: wolfscale COMMAND [OPTIONS]"]
        for group in groups {
            lines += ["", group.title + ":"]
            guard !group.isBrief else {
                lines += Self.wrapped(group.commands)
                continue
            }
            lines += group.commands.map { usage in
                "  " + usage.padding(toLength: 24, withPad: " ", startingAt: 0)
                    + (CommandTree.command(at: Self.path(of: usage))?.configuration.abstract ?? "")
            }
        }
        lines += ["", "Examples:"] + examples.map { "  " + $0 }
        lines += [
            "",
            "`wolfscale COMMAND --help` describes a command"
                + (host == nil ? "." : ", and `wolfscale help --all` lists them all."),
        ]
        return lines.joined(separator: "\n")
    }

    private static func wrapped(_ names: [String]) -> [String] {
        var lines: [String] = [" "]
        for (index, name) in names.enumerated() {
            if lines[lines.count - 1].count + name.count > 76 { lines.append(" ") }
            lines[lines.count - 1] += " " + name + (index == names.count - 1 ? "" : ",")
        }
        return lines
    }
}
