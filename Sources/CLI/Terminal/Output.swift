import Foundation
import Platform

/// Asks the user to confirm an action. The prompt goes to standard error, so that `--json` output stays parseable.
enum ConfirmationPrompt {
    /// Nil at the end of the input.
    static func answer(to question: String) -> String? {
        FileHandle.standardError.write(Data(question.escapingControlCharacters(keepsLayout: true).utf8))
        let answer: String? = readLine()
        if answer == nil { printError("") }
        return answer
    }

    static func ask(_ question: String) throws(CLIError) {
        guard answer(to: "\(question) Type yes to continue: ") == "yes" else {
            throw CLIError(
                "nothing was done, because the answer was not yes; run the command again, and type yes to confirm")
        }
    }

    /// Asks only if stdin is a terminal, so scripts need no `--yes`. For actions that do not interrupt service.
    static func askAtTerminal(_ question: String) throws(CLIError) {
        if isatty(STDIN_FILENO) == 1 { try ask(question) }
    }
}

enum PasswordPrompt {
    /// Reads a password from `file`, from standard input, or at the terminal.
    static func read(of account: String, file: String?) throws(CLIError) -> String {
        if let file {
            guard let text = try? String(contentsOfFile: file, encoding: .utf8) else {
                throw CLIError(
                    """
                    cannot read the password of \(account) from \(file); check that the file exists, and that this \
                    user may read it
                    """)
            }
            return text.trimmingCharacters(in: .newlines)
        }
        guard isatty(STDIN_FILENO) == 1 else { return readLine() ?? "" }
        return getpass("Password of \(account): ").map { String(cString: $0) } ?? ""
    }
}

/// Replaces the standard library's function in this module, so that no command sends control characters to a terminal.
/// The signature must be exactly that of `Swift.print`. With any other, the compiler prefers the original.
func print(_ items: Any..., separator: String = " ", terminator: String = "\n") {
    let text: String = items.map { "\($0)" }.joined(separator: separator)
    Swift.print(text.escapingControlCharacters(keepsLayout: true), terminator: terminator)
}

/// Prints a line on standard error, so that standard output holds only the command's result.
func printError(_ line: String) { FileHandle.standardError.writeLine(line) }

/// Prints a line immediately, even if standard output is not a terminal.
func printUnbuffered(_ line: String) { FileHandle.standardOutput.writeLine(line) }

extension Encodable {
    /// Prints the value for `--json`: on one line, or with `pretty` indented and sorted.
    func printAsJSON(pretty: Bool = false, keys: JSONEncoder.KeyEncodingStrategy = .useDefaultKeys) throws {
        let encoder = JSONEncoder()
        encoder.keyEncodingStrategy = keys
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        if pretty { encoder.outputFormatting.insert(.prettyPrinted) }
        try encoder.encode(self).printAsIs()
    }
}
/// A plain-text table whose columns are as wide as their widest cell.
struct TextTable {
    private var rows: [[String]]
    private let rightAligned: Set<Int>

    init(_ header: [String], rightAligned: Set<Int> = []) {
        rows = [header.map { $0.escapingControlCharacters() }]
        self.rightAligned = rightAligned
    }

    mutating func add(_ row: [String]) { rows.append(row.map { $0.escapingControlCharacters() }) }

    func render() -> String {
        let columns = rows.map(\.count).max() ?? 0
        let widths = (0..<columns).map { column in rows.map { $0.count > column ? $0[column].count : 0 }.max() ?? 0 }
        return rows.map { row in
            let cells = row.enumerated().map { column, cell in
                let space = String(repeating: " ", count: widths[column] - cell.count)
                return rightAligned.contains(column) ? space + cell : cell + space
            }
            let line = cells.joined(separator: "  ")
            return String(line.reversed().drop { $0 == " " }.reversed())
        }.joined(separator: "\n")
    }
}

enum ByteCount {
    static func text(_ bytes: UInt64) -> String {
        switch bytes {
        case ..<(10 << 10): "\(bytes) B"
        case ..<(10 << 20): "\(bytes >> 10) KB"
        case ..<(10 << 30): "\(bytes >> 20) MB"
        default: "\(bytes >> 30) GB"
        }
    }
}
