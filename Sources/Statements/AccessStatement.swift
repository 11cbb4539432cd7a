/// A statement whose whole effect shows in a server's accounts, roles and list of databases, such as `GRANT`. It
/// touches no rows, and tools repeat it without checking whether it is needed.
public struct AccessStatement: Sendable, Equatable {
    private let text: String

    /// Nil for any other statement.
    public init?(_ text: String) {
        var scanner: SQLScanner = SQLScanner(Array(text.utf8), dialect: [])
        var words: [String] = []
        while words.count < 5, let token = scanner.next(), token.kind == .word {
            words.append(scanner.text(of: token).lowercased())
        }
        guard Self.beginnings.contains(where: words.starts(with:)) else { return nil }
        self.text = text.lowercased()
    }

    /// Whether the statement may concern the user, role or database of this name. It errs towards yes.
    public func mayName(_ name: String) -> Bool {
        // Quotes in the name are escaped in the statement, so only its first plain part is looked for.
        let part: Substring = name.lowercased().prefix { $0.isASCII && ($0.isLetter || $0.isNumber) }
        return part.isEmpty || text.firstRange(of: part) != nil || text.firstRange(of: "current_") != nil
    }

    private static let beginnings: [[String]] = [
        "grant", "revoke", "create user", "create or replace user", "alter user", "drop user", "create role",
        "drop role", "set password for", "set default role", "create database if not exists",
        "create schema if not exists",
    ].map { $0.split(separator: " ").map(String.init) }
}
