import Foundation

/// One line of a MariaDB option file: `name`, or `name = value` with optional quotes.
package struct OptionFileLine: Sendable, Equatable, CustomStringConvertible {
    /// The option's name, normalised: with underscores, and without the prefix `loose_`.
    package var name: String
    package var value: String?
    /// Whether a server that does not know the option skips it.
    package var isLoose = false

    package init(name: String, value: String?) {
        self.name = name
        self.value = value
    }

    package init(_ line: String) {
        self.init(argument: line)
        value = value?.trimmingCharacters(in: .whitespaces)
        if let quoted = value?.wholeMatch(of: /(["'])(.*)\1\s*(?:#.*)?/) { value = String(quoted.2) }
    }

    /// Reads a command-line argument without its two hyphens. Its value has no quotes.
    package init(argument: String) {
        let parts = argument.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        let written = parts[0].trimmingCharacters(in: .whitespaces).replacing("-", with: "_")
        self.init(name: String(written.trimmingPrefix("loose_")), value: parts.dropFirst().first.map(String.init))
        isLoose = name != written
    }

    private var fullName: String { (isLoose ? "loose_" : "") + name }

    package var argument: String { "--" + fullName + (value.map { "=" + $0 } ?? "") }

    /// The line for an option file.
    package var description: String {
        guard let value else { return fullName }
        let needsQuotes = value.contains { "#;\"'\\".contains($0) || $0.isWhitespace }
        return fullName + "=" + (needsQuotes ? value.quoted : value)
    }

    /// Whether the option's value equals `other`, treating 1, ON and TRUE (and 0, OFF and FALSE) as equal.
    package func means(_ other: String) -> Bool {
        let synonyms = ["1": "ON", "TRUE": "ON", "0": "OFF", "FALSE": "OFF"]
        return Set([value ?? "ON", other].map { synonyms[$0.uppercased()] ?? $0.uppercased() }).count == 1
    }
}

extension String {
    /// The string as a quoted and escaped TOML or JSON literal.
    package var quoted: String {
        var quoted = "\""
        for scalar in unicodeScalars {
            switch scalar {
            case "\"": quoted += "\\\""
            case "\\": quoted += "\\\\"
            case "\n": quoted += "\\n"
            case "\t": quoted += "\\t"
            case "\u{0}"..."\u{1F}", "\u{7F}":
                let hex = String(scalar.value, radix: 16)
                quoted += "\\u" + String(repeating: "0", count: 4 - hex.count) + hex
            default: quoted.unicodeScalars.append(scalar)
            }
        }
        return quoted + "\""
    }
}
