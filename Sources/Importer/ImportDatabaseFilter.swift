import ClusterCore
import DataTransfer
import Foundation
import Statements

/// Which of a source's databases are imported.
struct ImportDatabaseFilter: Codable, Sendable, Equatable {
    /// The databases to import; nil for all databases and the accounts.
    var databases: Set<ExactText>?
    /// Whether the source has `lower_case_table_names = 1`, so that its statements may spell a name in any case.
    var lowercasesNames: Bool?

    func includes(_ database: String) -> Bool {
        !SystemSchemasAndAccounts.isDatabase(database) && (databases?.contains(database.exact) ?? true)
    }

    enum StatementAction: Equatable, Sendable {
        case run, skip
        /// The statement changes an account, and must run with administrative privileges.
        case account
    }

    /// Decides whether a statement from the source's binlog is applied. That depends on the schema of the object that
    /// it names, or on the default `database` if the name is unqualified.
    func classify(_ statement: [UInt8], in database: String) -> StatementAction {
        let head = LeadingSQLTokens(statement)
        var schema: String?
        switch head.keyword(at: 0) {
        case nil: return .skip
        // Each server has its own statistics and caches.
        case "FLUSH", "ANALYZE", "OPTIMIZE", "REPAIR", "CHECK": return .skip
        case "GRANT", "REVOKE": return classifyAccounts(head)
        case "SET" where ["PASSWORD", "DEFAULT"].contains(head.keyword(at: 1)): return classifyAccounts(head)
        case "CREATE", "ALTER", "DROP", "RENAME":
            guard let (object, place) = head.first(of: Self.objects) else { break }
            switch object {
            case "USER", "ROLE": return classifyAccounts(head)
            // Scheduled events are copied at the cutover. Until then they run on the source.
            case "EVENT": return .skip
            case "SERVER", "TABLESPACE": return databases == nil ? .run : .skip
            // The binlog has no USE before CREATE, ALTER and DROP DATABASE.
            case "DATABASE", "SCHEMA": schema = head.name(after: place)?.name
            case "INDEX": schema = head.schema(after: "ON")
            case "TRIGGER": schema = head.name(after: place)?.schema ?? head.schema(after: "ON")
            default: schema = head.name(after: place)?.schema
            }
        case "INSERT", "REPLACE", "UPDATE", "DELETE", "TRUNCATE": schema = head.name(after: 0)?.schema
        case "LOAD": schema = head.schema(after: "TABLE")
        default: break
        }
        let named = schema ?? database
        return named.isEmpty || includes(lowercasesNames == true ? named.lowercased() : named) ? .run : .skip
    }

    private static let objects: Set = [
        "USER", "ROLE", "EVENT", "TABLE", "VIEW", "TRIGGER", "PROCEDURE", "FUNCTION", "PACKAGE", "DATABASE", "SCHEMA",
        "SEQUENCE", "INDEX", "SERVER", "TABLESPACE",
    ]

    // MARK: Accounts

    private func classifyAccounts(_ head: LeadingSQLTokens) -> StatementAction {
        databases != nil || head.accounts.contains { SystemSchemasAndAccounts.isAccount(user: $0.user, host: $0.host) }
            ? .skip : .account
    }
}

/// The first tokens of an SQL statement, which are enough to find the object that it changes.
struct LeadingSQLTokens {
    private enum Token: Equatable {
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
    private var parts: [Token] = []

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
