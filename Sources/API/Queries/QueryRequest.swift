import ClusterCore
import MariaDBClient
import Statements

/// The body of `POST /query`.
struct QueryRequest: Sendable {
    /// How the values of JSON columns are encoded in a query response.
    enum JSONColumns: String, CaseIterable, Sendable {
        /// A JSON column is returned as a string that contains the JSON text.
        case text
        /// A JSON column is embedded as a value, or as a string if it is not strict JSON (duplicate member names).
        case nested
    }

    static let rowsMax: UInt64 = 1 << 53

    let statement: ReadStatement
    let parameters: [SQLValue]
    /// The requested read consistency; nil for the node's default.
    var consistency: ReadConsistency?
    /// The GTID position that the result must include; empty for no requirement.
    var after: GTIDPosition
    /// The default schema; nil for `database.database`.
    var schema: Identifier?
    /// The query's timeout; nil for the node's limit.
    var timeoutMS: UInt64?
    /// The row limit. Further rows are omitted, and the response is marked as truncated.
    var rowsMax: UInt64?
    var bigIntegers: BigIntegers?
    var jsonColumns: JSONColumns

    /// The effective consistency. A query with an `after` position is causal even if the node's default is eventual.
    func consistency(usually usual: ReadConsistency) -> ReadConsistency {
        consistency ?? (usual == .eventual && !after.isEmpty ? .causal : usual)
    }

    init(_ body: JSONValue) throws(Problem) {
        let fields = try RequestFields(body)
        try fields.allow([
            "sql", "params", "consistency", "after", "schema", "timeout_ms", "max_rows", "big_integers", "json",
        ])
        parameters = try fields.parameters("params")
        statement = try ReadStatement(try fields.string("sql"), parameterCount: parameters.count)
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
        schema = try fields.optionalString("schema").map { text throws(Problem) in try Identifier(text, field: "schema")
        }
        timeoutMS = try fields.optionalInteger("timeout_ms", in: 1...86_400_000)
        rowsMax = try fields.optionalInteger("max_rows", in: 0...QueryRequest.rowsMax)
        bigIntegers = try fields.optionalChoice("big_integers", as: BigIntegers.self)
        jsonColumns = try fields.optionalChoice("json", as: JSONColumns.self) ?? .text
    }
}
