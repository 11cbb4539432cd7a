import MariaDBClient
import Statements

/// A client-supplied INSERT, REPLACE, UPDATE or DELETE with its bind parameters, validated for `POST
/// /write/transaction`. It cannot end the transaction, leave session state behind, or write files.
struct DMLStatement: Sendable, Hashable {
    let sql: String
    let parameters: [SQLValue]

    init(_ sql: String, parameters: [SQLValue]) throws(Problem) {
        if let reason = DMLStatement.refusal(sql, dialect: []) { throw .badRequest(reason) }
        let marks = SQLText(sql, dialect: []).parameterCount
        guard marks == parameters.count else {
            throw .badRequest("The statement has \(marks) '?', and 'params' has \(parameters.count) values.")
        }
        self.sql = sql
        self.parameters = parameters
    }

    /// Why `POST /write/transaction` rejects `sql`; nil if it is allowed.
    /// - Parameter dialect: The session's SQL dialect, which determines where string literals end.
    static func refusal(_ sql: String, dialect: SQLDialect) -> String? {
        let text = SQLText(sql, dialect: dialect)
        guard let verb = text.firstWord else { return "The field 'sql' holds no statement." }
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
            return "A lock by name would outlive the request; a row locked by the transaction does not."
        }
        if text.summary.effects.contains(.opaque) {
            return "The statement has an executable comment, or a string, name or comment without its end."
        }
        if let word = text.words.first(where: { ["RETURNING", "OUTFILE", "DUMPFILE"].contains($0) }) {
            return word == "RETURNING"
                ? "RETURNING is not possible here: an operation answers its counts only."
                : "INTO \(word) is not possible here."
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
            reasons[verb] = "it does not change rows, and may commit the operations before it"
        }
        for verb in ["SET", "USE", "PREPARE", "EXECUTE", "DEALLOCATE", "HANDLER"] {
            reasons[verb] = "it would change the session, which other requests use afterwards"
        }
        for verb in ["CALL", "DO"] { reasons[verb] = "what it does can't be seen beforehand; a procedure may commit" }
        for verb in ["SELECT", "WITH", "VALUES", "SHOW", "DESCRIBE", "DESC", "EXPLAIN", "TABLE"] {
            reasons[verb] = "read with POST /query; a condition belongs into WHERE, with 'expect_rows'"
        }
        return reasons
    }()
}
