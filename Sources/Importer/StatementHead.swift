import Statements

/// The first tokens of an SQL statement, which are enough to find the object that it changes.
struct StatementHead {
    private enum Part: Equatable {
        case word(String)
        /// A quoted identifier or string.
        case name(String)
        case sign(Character)

        var identifier: String? {
            switch self {
            case .word(let text), .name(let text): text
            case .sign: nil
            }
        }
    }

    private static let partsMax = 100
    private var parts: [Part] = []

    init(_ statement: [UInt8]) {
        var scanner = SQLScanner(statement, dialect: [])
        while parts.count < Self.partsMax, let token = scanner.next() {
            switch token.kind {
            case .word, .number, .systemVariable: parts.append(.word(scanner.text(of: token)))
            case .quotedName, .string: parts.append(.name(scanner.text(of: token)))
            case .userVariable: parts += [.sign("@"), .name(scanner.text(of: token))]
            case .symbol(let byte): parts.append(.sign(Character(Unicode.Scalar(byte))))
            case .executableComment, .broken: break
            }
        }
    }

    func keyword(at index: Int) -> String? {
        guard index < parts.count, case .word(let text) = parts[index] else { return nil }
        return text.uppercased()
    }

    func first(of keywords: Set<String>) -> (keyword: String, place: Int)? {
        for index in parts.indices {
            // Skip the account in `DEFINER = user@host`, whose parts may look like keywords.
            if index > 0, parts[index - 1] == .sign("=") || parts[index - 1] == .sign("@") { continue }
            if let keyword = keyword(at: index), keywords.contains(keyword) { return (keyword, index) }
        }
        return nil
    }

    /// The first object name after the token at `place`, skipping modifiers such as `IF NOT EXISTS`.
    func name(after place: Int) -> (schema: String?, name: String)? {
        var index = place + 1
        while let word = keyword(at: index), Self.modifiers.contains(word) { index += 1 }
        guard index < parts.count, let name = parts[index].identifier else { return nil }
        guard index + 2 < parts.count, parts[index + 1] == .sign("."), let second = parts[index + 2].identifier else {
            return (nil, name)
        }
        return (name, second)
    }

    func schema(after keyword: String) -> String? {
        first(of: [keyword]).flatMap { name(after: $0.place)?.schema }
    }

    private static let modifiers: Set = [
        "BODY", "DELAYED", "EXISTS", "FROM", "HIGH_PRIORITY", "IF", "IGNORE", "INTO", "LOW_PRIORITY", "NOT", "QUICK",
        "TABLE",
    ]

    /// All accounts that the statement names as `'user'@'host'`.
    var accounts: [(user: String, host: String)] {
        parts.indices.dropFirst().compactMap { index in
            guard parts[index] == .sign("@"), index + 1 < parts.count, let user = parts[index - 1].identifier,
                let host = parts[index + 1].identifier
            else { return nil }
            return (user, host)
        }
    }
}
