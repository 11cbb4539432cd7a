import MariaDBClient
import Statements

/// SQL with a `?` for each value. Values never become part of the text.
struct ParameterizedStatement: Sendable, Hashable {
    var sql: SQL
    var parameters: [SQLValue]
}

extension ParameterizedStatement {
    init(_ insert: APIWriteRequest.Insert) {
        let columns = insert.values.map(\.column.quoted).joined(separator: ", ")
        let marks: SQL = Array(repeating: "?", count: insert.values.count).joined(separator: ", ")
        sql = "INSERT INTO \(insert.table.quoted) (\(columns)) VALUES (\(marks))"
        parameters = insert.values.map(\.value)
    }

    init(_ update: APIWriteRequest.Update) {
        let set: SQL = update.set.map { "\($0.column.quoted) = ?" }.joined(separator: ", ")
        sql = "UPDATE \(update.table.quoted) SET \(set) WHERE \(ParameterizedStatement.condition(update.whereKey))"
        parameters = update.set.map(\.value) + ParameterizedStatement.bound(update.whereKey)
    }

    init(_ delete: APIWriteRequest.Delete) {
        sql = "DELETE FROM \(delete.table.quoted) WHERE \(ParameterizedStatement.condition(delete.whereKey))"
        parameters = ParameterizedStatement.bound(delete.whereKey)
    }

    /// - Precondition: `key` is not empty. Otherwise the statement would affect every row.
    private static func condition(_ key: [ColumnValuePair]) -> SQL {
        precondition(!key.isEmpty, "a where_key without columns")
        return key.map { $0.value == .null ? "\($0.column.quoted) IS NULL" : "\($0.column.quoted) = ?" }
            .joined(separator: " AND ")
    }

    private static func bound(_ key: [ColumnValuePair]) -> [SQLValue] { key.map(\.value).filter { $0 != .null } }
}

/// A client-supplied INSERT, REPLACE, UPDATE or DELETE with its bind parameters, validated for `POST
/// /write/transaction`. It cannot end the transaction, leave session state behind, or write files.
struct DMLStatement: Sendable, Hashable {
    let sql: String
    let parameters: [SQLValue]

    init(_ sql: String, parameters: [SQLValue]) throws(HTTPProblem) {
        if let reason = DMLStatement.refusal(sql, dialect: []) { throw .badRequest(reason) }
        let marks = TokenizedStatement(sql, dialect: []).parameterCount
        guard marks == parameters.count else {
            throw .badRequest(
                """
                The statement has \(marks) '?', and 'params' has \(parameters.count) values. Send one value for each \
                '?'.
                """)
        }
        self.sql = sql
        self.parameters = parameters
    }

    /// Why `POST /write/transaction` rejects `sql`; nil if it is allowed.
    /// - Parameter dialect: The session's SQL dialect, which determines where string literals end.
    static func refusal(_ sql: String, dialect: SQLDialect) -> String? {
        let text = TokenizedStatement(sql, dialect: dialect)
        guard let verb = text.firstWord else {
            return "The field 'sql' holds no statement. Send one INSERT, REPLACE, UPDATE or DELETE."
        }
        if let reason = reasons[verb] { return "\(verb) is not possible here: \(reason)." }
        guard verbs.contains(verb) else {
            return "The field 'sql' takes INSERT, REPLACE, UPDATE or DELETE; it begins with '\(verb.prefix(40))'."
        }
        guard text.summary.isSingle else {
            return "The field 'sql' takes one statement; put the others in operations of their own."
        }
        if text.summary.effects.contains(.userVariables) {
            return "User variables (@…) would outlive the request; send values in 'params'."
        }
        if text.summary.effects.contains(.serverState) {
            return """
                A named lock would outlive the request; a row locked by the transaction does not. Lock a row by \
                updating it instead.
                """
        }
        if text.summary.effects.contains(.opaque) {
            return """
                The statement has an executable comment, or an unterminated string, name or comment. Remove /*! … */, \
                or close the quote or comment.
                """
        }
        if let word = text.words.first(where: { ["RETURNING", "OUTFILE", "DUMPFILE"].contains($0) }) {
            return word == "RETURNING"
                ? """
                RETURNING is not possible here: an operation returns only row counts. Read the rows with POST /query \
                afterwards.
                """
                : "INTO \(word) is not possible here. Run the statement through the proxy instead."
        }
        return nil
    }

    private static let verbs: Set<String> = ["INSERT", "REPLACE", "UPDATE", "DELETE"]

    private static let reasons: [String: String] = {
        var reasons: [String: String] = [:]
        for verb in ["BEGIN", "START", "COMMIT", "ROLLBACK", "SAVEPOINT", "RELEASE", "XA"] {
            reasons[verb] = "the request is the transaction; it is committed when all operations succeeded"
        }
        for verb in ["CREATE", "ALTER", "DROP", "RENAME", "TRUNCATE"] {
            reasons[verb] = "it would commit what came before it; send it to POST /write/ddl"
        }
        for verb in [
            "LOCK", "UNLOCK", "FLUSH", "GRANT", "REVOKE", "ANALYZE", "OPTIMIZE", "CHECK", "REPAIR", "LOAD", "INSTALL",
            "UNINSTALL", "CHANGE", "RESET", "STOP", "KILL", "SHUTDOWN", "CACHE", "PURGE", "BACKUP",
        ] {
            reasons[verb] = "it does not change rows, and may commit the operations before it; run it through the proxy"
        }
        for verb in ["SET", "USE", "PREPARE", "EXECUTE", "DEALLOCATE", "HANDLER"] {
            reasons[verb] = "it would change the session, which other requests use afterwards; run it through the proxy"
        }
        for verb in ["CALL", "DO"] {
            reasons[verb] = "what it does can't be seen beforehand; a procedure may commit. Run it through the proxy"
        }
        for verb in ["SELECT", "WITH", "VALUES", "SHOW", "DESCRIBE", "DESC", "EXPLAIN", "TABLE"] {
            reasons[verb] = "read with POST /query; a condition belongs into WHERE, with 'expect_rows'"
        }
        return reasons
    }()
}

struct DDLStatement: Sendable, Hashable {
    static let verbs: Set<String> = ["CREATE", "ALTER", "DROP", "RENAME", "TRUNCATE"]

    /// The statement's text, without a trailing semicolon.
    let sql: SQL

    /// Checks the leading keyword, and that nothing follows a semicolon. The server rejects multiple statements anyway;
    /// this check gives a clearer error.
    init(_ text: String) throws(HTTPProblem) {
        let bytes = Array(text.utf8)
        var scanner = SQLScanner(bytes, dialect: [])
        func word(_ token: SQLToken) -> String { token.kind == .word ? scanner.text(of: token) : "" }
        let first = scanner.next().map(word) ?? ""
        var previous = first.uppercased()
        guard DDLStatement.verbs.contains(previous) else {
            throw .badRequest(
                "The field 'ddl' takes one CREATE, ALTER, DROP, RENAME or TRUNCATE statement; it begins with "
                    + "'\(first)'.")
        }
        var end = bytes.count
        var isCompound = false
        var executableCommentEnd = 0
        while let token = scanner.next() {
            let start = token.range.lowerBound
            // The content of an executable comment is left to the server, as it depends on the server's version.
            guard start >= executableCommentEnd else { continue }
            if token.kind == .executableComment {
                executableCommentEnd = bytes[start...].firstRange(of: "*/".utf8)?.upperBound ?? bytes.count
            }
            if token.kind == .symbol(UInt8(ascii: ";")) {
                if !isCompound { end = min(end, start) }
                continue
            }
            let keyword = word(token).uppercased()
            if keyword == "TEMPORARY", ["CREATE", "REPLACE", "DROP"].contains(previous) {
                throw .badRequest(
                    """
                    A temporary table lives in one session only, and this one ends here. Use temporary tables through \
                    the proxy instead.
                    """)
            }
            if keyword == "BEGIN" { isCompound = true }
            previous = keyword
            if end < bytes.count {
                throw .badRequest(
                    """
                    The field 'ddl' takes one statement; something follows the first semicolon. Send each statement in \
                    a request of its own.
                    """)
            }
        }
        sql = SQL(unchecked: String(decoding: bytes[..<end], as: UTF8.self))
    }
}
