import Foundation
import Platform

/// Asks the user to confirm an action. The prompt goes to standard error, so that `--json` output stays parseable.
enum Confirmation {
    static func ask(_ question: String) throws(CommandFailure) {
        FileHandle.standardError.write(Data("\(question) Type yes to go on: ".utf8))
        guard readLine() == "yes" else { throw CommandFailure("nothing was done") }
    }

    /// Asks only if standard input is a terminal. For actions that do not interrupt service, so scripts need no
    /// `--yes`.
    static func askAtTerminal(_ question: String) throws(CommandFailure) {
        if isatty(STDIN_FILENO) == 1 { try ask(question) }
    }
}

extension Encodable {
    /// For `--json`, where a command waits for something and then says how it ended.
    func printAsJSON() throws { print(String(decoding: try JSONEncoder().encode(self), as: UTF8.self)) }
}
