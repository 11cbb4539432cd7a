import Foundation
import Platform

/// Asks a person before something is done. On standard error, so that `--json` stays readable.
enum Confirmation {
    static func ask(_ question: String) throws(CommandFailure) {
        FileHandle.standardError.write(Data("\(question) Type yes to go on: ".utf8))
        guard readLine() == "yes" else { throw CommandFailure("nothing was done") }
    }

    /// For what interrupts no service: scripts, which have no terminal, are not asked.
    static func askAtTerminal(_ question: String) throws(CommandFailure) {
        if isatty(STDIN_FILENO) == 1 { try ask(question) }
    }
}

extension Encodable {
    /// For `--json`, where a command waits for something and then says how it ended.
    func printAsJSON() throws { print(String(decoding: try JSONEncoder().encode(self), as: UTF8.self)) }
}
