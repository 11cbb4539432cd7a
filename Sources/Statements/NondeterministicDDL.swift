/// An ALTER TABLE that may leave different rows on each server. MariaDB logs only the statement, so every server fills
/// the new column, numbers the rows or drops duplicates independently.
public struct NondeterministicDDL: Equatable, Sendable {
    /// The table's schema; nil for the statement's default schema.
    public var schema: String?
    public var table: String

    /// Time functions with the same result on every server, because the binary log records the statement's timestamp.
    private static let repeatable: Set<String> = [
        "curdate", "current_date", "current_time", "current_timestamp", "curtime", "localtime", "localtimestamp", "now",
        "unix_timestamp", "utc_date", "utc_time", "utc_timestamp",
    ]
    /// Non-deterministic functions that are written without parentheses.
    private static let names: Set<String> = ["current_role", "current_user", "next", "session_user"]

    /// Nil for nearly every statement. A computed DEFAULT counts as non-deterministic without further analysis, because
    /// it may depend on session or host variables.
    public init?(_ text: String, dialect: SQLDialect = []) {
        var lexer = SQLScanner(Array(text.utf8), dialect: dialect)
        func next() -> SQLToken? {
            var token = lexer.next()
            while token?.kind == .executableComment { token = lexer.next() }
            return token
        }
        func word(_ token: SQLToken?) -> String? {
            guard let token, token.kind == .word else { return nil }
            return lexer.text(of: token).lowercased()
        }
        func name(_ token: SQLToken?) -> String? {
            guard let token, token.kind == .word || token.kind == .quotedName else { return nil }
            return lexer.text(of: token)
        }

        var token = next()
        // Skip a prefix such as `SET STATEMENT lock_wait_timeout = 5 FOR`.
        if word(token) == "set" {
            while token != nil, word(token) != "for" { token = next() }
            token = next()
        }
        guard word(token) == "alter" else { return nil }
        token = next()
        var isUnrepeatable = false
        while let option = word(token), option == "online" || option == "ignore" {
            if option == "ignore" { isUnrepeatable = true }
            token = next()
        }
        guard word(token) == "table" else { return nil }
        token = next()
        if word(token) == "if" {
            _ = next()
            token = next()
        }
        guard let first = name(token) else { return nil }
        table = first
        token = next()
        if token?.kind == .symbol(UInt8(ascii: ".")) {
            guard let table = name(next()) else { return nil }
            (schema, self.table) = (first, table)
            token = next()
        }
        while let present = token {
            token = next()
            switch word(present) {
            case "auto_increment":
                // AUTO_INCREMENT followed by a number is the harmless table option.
                if token?.kind != .symbol(UInt8(ascii: "=")), token?.kind != .number { isUnrepeatable = true }
            case "default":
                guard let value = word(token) else {
                    if token?.kind == .symbol(UInt8(ascii: "(")) { isUnrepeatable = true }
                    continue
                }
                token = next()
                let isCall = token?.kind == .symbol(UInt8(ascii: "(")) && !Self.repeatable.contains(value)
                if isCall || Self.names.contains(value) { isUnrepeatable = true }
            case "rename":
                // Follow a rename of the table, but not of a column or an index.
                if ["to", "as"].contains(word(token)) { token = next() }
                guard let first = name(token), !["column", "index", "key"].contains(word(token)) else { continue }
                table = first
                token = next()
                if token?.kind == .symbol(UInt8(ascii: ".")), let table = name(next()) {
                    (schema, self.table) = (first, table)
                }
            default: continue
            }
        }
        guard isUnrepeatable else { return nil }
    }
}
