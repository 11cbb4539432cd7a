import APIModel
import ArgumentParser
import Foundation
import Platform

/// The options of the commands that show a plan, and then carry it out.
struct PlanOptions: ParsableArguments {
    @Flag(help: "Only show the plan.") var dryRun: Bool = false
    @Flag(name: .shortAndLong, help: "Do not ask for confirmation.") var yes: Bool = false
    @Flag(help: "Print the result as JSON. The plan and the progress go to standard error.") var json: Bool = false

    /// When a plan needs the answer yes.
    enum Consent {
        /// Nothing can be lost, so a script needs no `--yes`.
        case atTerminal
        case always
    }

    /// Prints text for people, at once.
    func say(_ text: String) { json ? printError(text) : printUnbuffered(text) }

    /// Shows a plan, and asks for consent. Throws if that is refused.
    ///
    /// - Returns: False in a dry run.
    func confirm(_ plan: [String], needs consent: Consent) throws(CLIError) -> Bool {
        say(plan.joined(separator: "\n"))
        if dryRun { return false }
        if yes { return true }
        let hasTerminal: Bool = isatty(STDIN_FILENO) == 1
        guard hasTerminal || consent == .always else { return true }
        guard ConfirmationPrompt.answer(to: "\nType yes to continue: ") == "yes" else {
            throw CLIError(
                hasTerminal
                    ? "stopped, because the answer was not yes"
                    : "stopped, because this needs a confirmation; run the command on a terminal, or add --yes")
        }
        return true
    }

    /// Ends a command: prints `result` with `--json`, and otherwise `text`.
    func finish(_ text: [String], result: some Encodable) throws {
        if json { return try result.printAsJSON(keys: .convertToSnakeCase) }
        if dryRun { return print("\nThis was a dry run, so nothing was changed.") }
        print(text.joined(separator: "\n"))
    }

    var follower: JobFollower { JobFollower(show: { say("  " + $0.escapingControlCharacters()) }) }
}

extension [String] {
    /// The lines as the items of a list.
    var bulleted: [String] { map { "  - " + $0 } }
}

extension String {
    /// The text with a capital letter and a full stop, as a plan shows an agent's reason.
    var asSentence: String { prefix(1).uppercased() + dropFirst() + (hasSuffix(".") ? "" : ".") }
}
