import ClusterCore
import MariaDBClient
import Statements

/// The body of `POST /query`.
struct APIQueryRequest: Sendable {
    enum JSONColumnEncoding: String, CaseIterable, Sendable {
        /// A JSON column is returned as a string that contains the JSON text.
        case text
        /// A JSON column is embedded as a value, or as a string if it is not strict JSON (duplicate member names).
        case nested
    }

    static let rowsMax: UInt64 = 1 << 53

    let statement: ReadOnlyStatement
    let parameters: [SQLValue]
    /// The requested read consistency; nil for the node's default.
    var consistency: ReadConsistency?
    /// The GTID position that the result must include; empty for no requirement.
    var after: GTIDPosition
    /// The default schema; nil for `database.database`.
    var schema: SQLIdentifier?
    /// The query's timeout; nil for the node's limit.
    var timeoutMS: UInt64?
    /// The row limit. Further rows are omitted, and the response is marked as truncated.
    var rowsMax: UInt64?
    var bigIntegers: JSONBigIntEncoding?
    var jsonColumns: JSONColumnEncoding

    /// The effective consistency. A query with an `after` position is causal even if the node's default is eventual.
    func consistency(nodeDefault usual: ReadConsistency) -> ReadConsistency {
        consistency ?? (usual == .eventual && !after.isEmpty ? .causal : usual)
    }

    init(_ body: JSONValue) throws(HTTPProblem) {
        let fields = try JSONRequestFields(body)
        try fields.allow([
            "sql", "params", "consistency", "after", "schema", "timeout_ms", "max_rows", "big_integers", "json",
        ])
        parameters = try fields.parameters("params")
        statement = try ReadOnlyStatement(try fields.string("sql"), parameterCount: parameters.count)
        consistency = try fields.optionalChoice("consistency", as: ReadConsistency.self)
        after = GTIDPosition()
        if let text = try fields.optionalString("after"), !text.isEmpty {
            guard text.utf8.count <= 1_000, let position = GTIDPosition(text) else {
                throw .badRequest("The field 'after' must be the 'gtid' of an earlier answer, as 0-1-42.")
            }
            guard consistency != .eventual else {
                throw .badRequest(
                    "'after' asks for a state that 'consistency': \"eventual\" does not wait for; use \"causal\".")
            }
            after = position
        }
        schema = try fields.optionalString("schema").map { text throws(HTTPProblem) in
            try SQLIdentifier(text, field: "schema")
        }
        timeoutMS = try fields.optionalInteger("timeout_ms", in: 1...86_400_000)
        rowsMax = try fields.optionalInteger("max_rows", in: 0...APIQueryRequest.rowsMax)
        bigIntegers = try fields.optionalChoice("big_integers", as: JSONBigIntEncoding.self)
        jsonColumns = try fields.optionalChoice("json", as: JSONColumnEncoding.self) ?? .text
    }
}

/// A single statement that is read-only judging by its text. The server enforces this with START TRANSACTION READ ONLY.
struct ReadOnlyStatement: Sendable, Hashable {
    let sql: String
    /// Where the SQL proxy would route this statement.
    let route: StatementRoute

    init(_ sql: String, parameterCount: Int) throws(HTTPProblem) {
        if let reason = ReadOnlyStatement.refusal(sql, dialect: []) { throw .badRequest(reason) }
        let text = TokenizedStatement(sql, dialect: [])
        guard text.parameterCount == parameterCount else {
            throw .badRequest(
                """
                The statement has \(text.parameterCount) '?', and 'params' has \(parameterCount) values. Send one \
                value for each '?'.
                """)
        }
        self.sql = sql
        route = text.summary.route
    }

    /// Why `POST /query` rejects `sql`; nil if it is allowed.
    /// - Parameter dialect: The session's SQL dialect, which determines where string literals end.
    static func refusal(_ sql: String, dialect: SQLDialect) -> String? {
        let text = TokenizedStatement(sql, dialect: dialect)
        guard let verb = text.firstWord else {
            return "The field 'sql' holds no statement. Send one statement that reads, such as SELECT."
        }
        guard verbs.contains(verb) else {
            return
                "POST /query takes statements that read: SELECT, WITH, VALUES, SHOW, DESCRIBE, EXPLAIN; it begins with "
                + "'\(verb.prefix(40))'. Changes go to POST /write/…"
        }
        let effects = text.summary.effects
        guard text.summary.isSingle else {
            return "The field 'sql' takes one statement. Send each in a request of its own."
        }
        if effects.contains(.opaque) {
            return """
                The statement has an executable comment, or an unterminated string, name or comment. Remove /*! … */, \
                or close the quote or comment.
                """
        }
        if effects.contains(.writes) {
            return """
                INTO, and taking values from sequences, is not possible here: it writes. Use POST /write/transaction \
                or the proxy.
                """
        }
        if effects.contains(.userVariables) {
            return "Each query has a session of its own, without user variables; use 'params'."
        }
        if effects.contains(.serverState) {
            return "A named lock would end with the query. Use GET_LOCK() through the proxy instead."
        }
        for (first, second) in zip(text.words, text.words.dropFirst()) {
            switch (first, second) {
            case ("FOR", "UPDATE"), ("FOR", "SHARE"), ("LOCK", "IN"):
                return
                    "Locks would end with the query. Put the condition into an UPDATE of POST /write/transaction, with "
                    + "'expect_rows'."
            default: continue
            }
        }
        return nil
    }

    private static let verbs: Set<String> = ["SELECT", "WITH", "VALUES", "SHOW", "DESCRIBE", "DESC", "EXPLAIN"]
}
