import ClusterCore
import Statements

/// Which tables a logged statement changes, and which others it depends on.
public enum StatementScope: Equatable, Sendable {
    public struct Tables: Equatable, Sendable {
        /// The tables and sequences that are created, altered, dropped or renamed, or that get a trigger.
        public var subjects: [TableName] = []
        /// Whether rows move between the subjects, as in a rename or an exchange of partitions.
        public var movesRows: Bool = false
        /// The table whose definition `CREATE TABLE … LIKE` copies.
        public var templates: [TableName] = []
        /// The sequences that fill a column by default.
        public var sequences: [TableName] = []
        /// The tables to which foreign keys refer.
        public var parents: [TableName] = []
        /// Whether a foreign key has an action that changes rows. The log does not show those changes.
        public var cascades: Bool = false

        public init() {}
    }

    case tables(Tables)
    /// Any table may need the statement, and it cannot fail for lack of one: `CREATE DATABASE`, `COMMIT`.
    case shared
    /// The statement changes no table. It concerns an account, a view, a routine, an event or the server.
    case other
    /// The statement may change any table.
    case unknown

    /// - Parameter schema: The statement's default schema.
    public init(_ text: String, in schema: String, sqlMode: UInt64 = 0) {
        var parser: StatementScopeParser = StatementScopeParser(text, schema: schema, sqlMode: sqlMode)
        self = parser.parse() ?? .unknown
    }
}

private struct StatementScopeParser {
    private struct Token {
        var kind: SQLToken.Kind
        var text: String
        /// An unquoted word or a symbol in lower case; empty for anything else.
        var keyword: String
    }

    private let schema: String
    private var rest: ArraySlice<Token> = []
    private var found: StatementScope.Tables = StatementScope.Tables()

    private static let objects: Set<String> = [
        "table", "tables", "sequence", "index", "trigger", "database", "schema", "view", "event", "procedure",
        "function", "package", "user", "role", "server",
    ]

    init(_ text: String, schema: String, sqlMode: UInt64) {
        self.schema = schema
        var scanner: SQLScanner = SQLScanner(Array(text.utf8), dialect: SQLDialect(sqlMode: sqlMode))
        while let token = scanner.next() {
            let text: String = scanner.text(of: token)
            switch token.kind {
            case .executableComment: continue
            case .word, .symbol: rest.append(Token(kind: token.kind, text: text, keyword: text.lowercased()))
            case .quotedName, .string, .number, .userVariable, .systemVariable, .broken:
                rest.append(Token(kind: token.kind, text: text, keyword: ""))
            }
        }
    }

    mutating func parse() -> StatementScope? {
        if skip("set", "statement") { rest = rest.drop { $0.keyword != "for" }.dropFirst() }
        switch rest.popFirst()?.keyword {
        case "begin", "commit", "rollback", "savepoint": return .shared
        case "grant", "revoke", "set", "flush", "analyze", "optimize", "repair", "install", "uninstall": return .other
        case "truncate":
            skip("table")
            return readSubject() ? .tables(found) : nil
        case let verb? where ["create", "alter", "drop", "rename"].contains(verb): return parseDefinition(verb)
        default: return nil
        }
    }

    private mutating func parseDefinition(_ verb: String) -> StatementScope? {
        // Attributes come before the kind of object. A definer's user name may be any word.
        while let token = rest.first, !Self.objects.contains(token.keyword) {
            rest = rest.dropFirst(token.keyword == "definer" ? 3 : 1)
        }
        guard let object = rest.popFirst()?.keyword else { return nil }
        switch (verb, object) {
        case (_, "database"), (_, "schema"), ("drop", "trigger"): return .shared
        case (_, "index"), (_, "trigger"):
            rest = rest.drop { $0.keyword != "on" }.dropFirst()
            guard readSubject() else { return nil }
        case (_, "table"), (_, "tables"), (_, "sequence"):
            _ = skip("if", "exists") || skip("if", "not", "exists")
            guard readSubject(), verb == "drop" || verb == "rename" ? readList() : readClauses(verb) else { return nil }
        default: return .other
        }
        return .tables(found)
    }

    /// The remaining names of a `DROP` or a `RENAME`.
    private mutating func readList() -> Bool {
        while let token = rest.popFirst() {
            if token.keyword == "to" { found.movesRows = true }
            if token.keyword == "to" || token.keyword == ",", !readSubject() { return false }
        }
        return true
    }

    private mutating func readClauses(_ verb: String) -> Bool {
        if verb == "create", skip("like") || skip("(", "like") { found.templates += readName(in: [schema]) }
        // An unqualified parent or sequence is in the table's schema or in the default one, depending on the statement.
        let schemas: [String] = [schema, found.subjects[0].schema]
        while !rest.isEmpty {
            if skip("references") {
                found.parents += readName(in: schemas)
            } else if skip("on", "delete") || skip("on", "update") {
                if skip("cascade") || skip("set") { found.cascades = true }
            } else if skip("value", "for") || ["nextval", "lastval", "setval"].contains(where: { skip($0, "(") }) {
                found.sequences += readName(in: schemas)
            } else if verb == "alter", skipToMovedTable() {
                found.movesRows = true
                guard readSubject() else { return false }
            } else {
                rest = rest.dropFirst()
            }
        }
        return true
    }

    private mutating func skipToMovedTable() -> Bool {
        if ["with", "to", "convert"].contains(where: { skip($0, "table") }) { return true }
        guard !["column", "index", "key"].contains(rest.dropFirst().first?.keyword), skip("rename") else {
            return false
        }
        _ = skip("to") || skip("as") || skip("=")
        return true
    }

    private mutating func readSubject() -> Bool {
        let names: [TableName] = readName(in: [schema])
        found.subjects += names
        return !names.isEmpty
    }

    /// Reads a table's name. An unqualified one is returned once for each distinct schema.
    private mutating func readName(in schemas: [String]) -> [TableName] {
        guard let first = readIdentifier() else { return [] }
        if skip(".") { return readIdentifier().map { [TableName(schema: first, name: $0)] } ?? [] }
        return Set(schemas).sorted().map { TableName(schema: $0, name: first) }
    }

    private mutating func readIdentifier() -> String? {
        rest.first?.kind == .word || rest.first?.kind == .quotedName ? rest.popFirst()?.text : nil
    }

    @discardableResult
    private mutating func skip(_ keywords: String...) -> Bool {
        guard rest.starts(with: keywords, by: { $0.keyword == $1 }) else { return false }
        rest = rest.dropFirst(keywords.count)
        return true
    }
}
