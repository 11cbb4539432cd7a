/// The parts of a DDL statement whose privileges MariaDB checks only after Galera has replicated it. If such a check
/// fails, the other nodes still execute the statement, with all privileges.
public struct LateCheckedDDL: Equatable, Sendable {
    public struct Definer: Equatable, Sendable {
        public var user: String
        public var host: String
    }

    /// The accounts in DEFINER clauses, without `CURRENT_USER`.
    public private(set) var definers: [Definer] = []
    /// The view whose definer an ALTER VIEW keeps: its schema, if the statement names one, and its name.
    public private(set) var alteredView: [String]?
    public private(set) var definesView: Bool = false
    public private(set) var createsFunction: Bool = false
    /// The schemas to which the statement moves an event, a table or a partition, or to which a foreign key refers.
    public private(set) var schemas: Set<String> = []
    /// The sequences that the defaults of a table's columns use, each with its schema if the statement names one.
    public private(set) var sequences: Set<[String]> = []

    private static let objectKinds: Set<String> = [
        "TABLE", "VIEW", "TRIGGER", "EVENT", "FUNCTION", "PROCEDURE", "PACKAGE", "INDEX", "SEQUENCE", "DATABASE",
        "SCHEMA",
    ]

    public init(_ text: String, dialect: SQLDialect, serverVersion: Int) {
        var tokens: Tokens = Tokens(SQLScanner(Array(text.utf8), dialect: dialect), serverVersion: serverVersion)
        let verb: String = tokens.word
        var (kind, hasDefiner, isInBody): (String?, Bool, Bool) = (nil, false, false)
        var previous: String = ""
        while tokens.current != nil {
            let word: String = tokens.word
            tokens.advance()
            defer { previous = word }
            // The body of an event or a procedure may have such a clause, too.
            if word == "DEFINER",
                kind == nil || ["CREATE", "ALTER", "REPLACE", "UNDEFINED", "MERGE", "TEMPTABLE"].contains(previous),
                tokens.take("=")
            {
                hasDefiner = true
                if tokens.word != "CURRENT_USER" { definers.append(tokens.account()) }
            } else if kind == nil, Self.objectKinds.contains(word) {
                kind = word
                definesView = word == "VIEW" && verb != "DROP"
                createsFunction = word == "FUNCTION" && verb == "CREATE"
                if definesView, verb == "ALTER", !hasDefiner { alteredView = tokens.qualifiedName() }
            } else if kind == "EVENT", !isInBody {
                isInBody = word == "DO"
                if previous == "RENAME", word == "TO" { schemas.formUnion(tokens.qualifiedName().dropLast()) }
            } else if kind == "TABLE",
                previous == "VALUE" && word == "FOR"
                    || ["NEXTVAL", "LASTVAL", "SETVAL"].contains(word) && tokens.take("(")
            {
                sequences.insert(tokens.qualifiedName())
            } else if kind == "TABLE", verb == "ALTER", ["RENAME", "TABLE", "REFERENCES"].contains(word) {
                if word == "RENAME", !tokens.take("="), ["TO", "AS"].contains(tokens.word) { tokens.advance() }
                schemas.formUnion(tokens.qualifiedName().dropLast())
            }
        }
    }

    /// A scanner with one token of lookahead.
    private struct Tokens {
        private var scanner: SQLScanner
        private let serverVersion: Int
        private(set) var current: SQLToken?

        init(_ scanner: SQLScanner, serverVersion: Int) {
            (self.scanner, self.serverVersion) = (scanner, serverVersion)
            advance()
        }

        /// The current token in upper case, if it is an unquoted word.
        var word: String { current.flatMap { $0.kind == .word ? scanner.text(of: $0).uppercased() : nil } ?? "" }

        mutating func advance() { current = scanner.next(serverVersion: serverVersion) }

        mutating func take(_ symbol: Unicode.Scalar) -> Bool {
            guard current?.kind == .symbol(UInt8(ascii: symbol)) else { return false }
            advance()
            return true
        }

        private mutating func name() -> String {
            defer { advance() }
            return current.map(scanner.text(of:)) ?? ""
        }

        mutating func qualifiedName() -> [String] {
            let first: String = take(".") ? "" : name()
            if first.isEmpty { return [name()] }
            return take(".") ? [first, name()] : [first]
        }

        mutating func account() -> Definer {
            Definer(user: name(), host: current?.kind == .userVariable ? name() : "%")
        }
    }
}
