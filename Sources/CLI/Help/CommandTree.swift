import APIModel
import ArgumentParser

/// Looks commands up by the words that name them, such as `["bridge", "create"]`.
enum CommandTree {
    static var paths: [[String]] { paths(below: WolfscaleCommand.self) }

    /// Words from other tools, and the commands that do their job.
    private static let synonyms: [String: String] = [
        "failback": "switchover", "promote": "failover", "fix": "repair", "setup": "bridge create", "list": "status",
    ]

    private static func paths(below parent: any ParsableCommand.Type) -> [[String]] {
        parent.configuration.subcommands.filter { $0.configuration.shouldDisplay }.flatMap { command in
            [[command._commandName]] + paths(below: command).map { [command._commandName] + $0 }
        }
    }

    static func command(at path: [String]) -> (any ParsableCommand.Type)? {
        var command: (any ParsableCommand.Type)? = WolfscaleCommand.self
        for word in path { command = command?.configuration.subcommands.first { $0._commandName == word } }
        return command
    }

    /// Describes the word among `arguments` that names no command, and what it may mean; nil if there is none.
    static func mistake(in arguments: [String]) -> String? {
        var known: [String] = []
        for word in arguments {
            guard !word.hasPrefix("-"), let parent = command(at: known), !parent.configuration.subcommands.isEmpty
            else {
                break
            }
            if word == "help" { continue }
            guard command(at: known + [word]) != nil else {
                let name: String = (["wolfscale"] + known).joined(separator: " ")
                let hint: String = suggestion(for: word, after: known).map { " Did you mean `wolfscale \($0)`?" } ?? ""
                return "`\(name)` has no command `\(word)`.\(hint) `\(name) --help` lists the commands."
            }
            known.append(word)
        }
        return nil
    }

    private static func suggestion(for word: String, after known: [String]) -> String? {
        let all: [[String]] = paths
        let siblings: [String] = all.filter { $0.dropLast() == known[...] }.compactMap(\.last)
        // The right word at the wrong level, as in `wolfscale create` or `wolfscale bridge status`.
        let exact: [[String]] = all.filter { $0.last == word }
        if let path = exact.first(where: { $0.count == 1 }) ?? exact.first(where: { $0[0] == "bridge" }) {
            return path.joined(separator: " ")
        }
        if let synonym = synonyms[word] { return synonym }
        let near: String? = SpellingSuggestion.of(word.lowercased(), in: siblings)
        return near.map { (known + [$0]).joined(separator: " ") } ?? exact.first?.joined(separator: " ")
    }
}
