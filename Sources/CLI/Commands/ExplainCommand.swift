import APIModel
import ArgumentParser
import Platform

struct ExplainCommand: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "explain", abstract: "Explain a problem code, and what to do about it.",
        discussion: """
            The codes appear in `wolfscale status --json`, the web console, hooks and the agent's log. This command \
            needs no configuration and no running agent.

            Example: wolfscale explain applier_stopped
            """)

    @Argument(help: "A problem code. Without one, all codes are listed.") var code: String?
    @Flag(help: "Print the explanation, or all of them, as JSON.") var json: Bool = false

    private static let labelColumns: Int = 9
    private static let lineColumnsMax: Int = 100

    func run() throws {
        if let code {
            let explanation: ProblemExplanation = try Self.find(code)
            if json { try explanation.printAsJSON(pretty: true) } else { print(Self.render(explanation)) }
        } else if json {
            try ProblemExplanation.all.printAsJSON(pretty: true)
        } else {
            print(Self.list())
        }
    }

    static func find(_ typed: String) throws(CLIError) -> ProblemExplanation {
        let name: String = String(typed.lowercased().map { $0 == "-" || $0 == " " ? "_" : $0 })
        if let explanation = ProblemExplanation.of(ProblemCode(rawValue: name)) { return explanation }
        let codes: [String] = ProblemExplanation.all.map(\.code.rawValue)
        let longer: [String] = name.count < 3 ? [] : codes.filter { $0.contains(name) }
        let near: [String] = longer.isEmpty ? [SpellingSuggestion.of(name, in: codes)].compactMap(\.self) : longer
        let hint: String = near.isEmpty ? "." : "; did you mean \(near.joined(separator: " or "))?"
        throw CLIError(
            "'\(typed.escapingControlCharacters())' is not a problem code\(hint) `wolfscale explain` lists all codes")
    }

    static func render(_ explanation: ProblemExplanation) -> String {
        var lines: [String] = [
            row("Code", [explanation.code.rawValue]), row("Meaning", wrap(explanation.meaning)),
            row("Remedy", wrap(explanation.remedy)),
        ]
        if !explanation.manual.isEmpty { lines.append(row("Manual", explanation.manual)) }
        return lines.joined(separator: "\n")
    }

    static func list() -> String {
        var lines: [String] = []
        var section: String?
        for explanation in ProblemExplanation.all {
            if explanation.section != section { lines += ["", explanation.section + ":"] }
            section = explanation.section
            lines.append("  " + explanation.code.rawValue)
        }
        lines += ["", "`wolfscale explain CODE` prints a code's meaning and remedy."]
        return lines.dropFirst().joined(separator: "\n")
    }

    private static func row(_ label: String, _ lines: [String]) -> String {
        let indent: String = String(repeating: " ", count: labelColumns)
        return label + String(indent.dropFirst(label.count)) + lines.joined(separator: "\n" + indent)
    }

    /// Breaks a text into lines, but never inside a quoted command, so that it can be copied.
    private static func wrap(_ text: String) -> [String] {
        var words: [String] = [""]
        var isQuoted: Bool = false
        for character in text {
            if character == "`" { isQuoted.toggle() }
            if character == " ", !isQuoted { words.append("") } else { words[words.count - 1].append(character) }
        }
        var lines: [String] = []
        for word in words {
            if let last = lines.last, labelColumns + last.count + 1 + word.count <= lineColumnsMax {
                lines[lines.count - 1] = last + " " + word
            } else {
                lines.append(word)
            }
        }
        return lines
    }
}
