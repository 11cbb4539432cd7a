import MariaDBClient

/// Reads all rows of a table as INSERT statements. Skips generated columns, and includes the history if `isVersioned`
/// is set.
package struct TableRows {
    package let schema: String
    package let name: String
    package let isVersioned: Bool

    package init(schema: String, name: String, isVersioned: Bool) {
        self.schema = schema
        self.name = name
        self.isVersioned = isVersioned
    }

    /// The settings for the session that reads rows. Strings keep their own character sets.
    package static let settings = [
        SessionDefaults.statement, "SET SESSION net_write_timeout = 86400, character_set_results = binary",
    ]

    private var quoted: String { SQLSession.quoted(schema) + "." + SQLSession.quoted(name) }

    /// - Parameter target: The quoted name of the table to insert into.
    /// - Parameter send: Called with each INSERT statement; may block.
    package func read(_ session: SQLSession, into target: String, _ send: ([UInt8]) throws -> Void) throws {
        var columns = try session.execute(
            """
            SELECT COLUMN_NAME, DATA_TYPE, COALESCE(GENERATION_EXPRESSION, '') FROM information_schema.COLUMNS \
            WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? \
            AND (IS_GENERATED = 'NEVER' OR GENERATION_EXPRESSION IN ('ROW START', 'ROW END')) ORDER BY ORDINAL_POSITION
            """, [.string(schema), .string(name)]
        ).rows.map { (name: SQLSession.quoted($0[0] ?? ""), type: $0[1] ?? "", isPeriod: $0[2] != "") }
        // The period columns of a versioned table are hidden unless its definition names them.
        if isVersioned, !columns.contains(where: \.isPeriod) {
            columns += ["row_start", "row_end"].map { (name: $0, type: "timestamp", isPeriod: true) }
        }
        guard !columns.isEmpty else { return }
        let selected = columns.map { column in
            switch column.type {
            // The server prints a FLOAT with only six digits.
            case "float": "CAST(\(column.name) AS DOUBLE)"
            // As text, an invalid ENUM value looks the same as the member ''.
            case "enum", "set": "CAST(\(column.name) AS UNSIGNED)"
            default: column.name
            }
        }
        var text = RowText(
            into: target, columns: columns.map(\.name), kinds: columns.map { RowText.Kind(dataType: $0.type) })
        var failure: (any Error)?
        func flush() throws(SQLError) {
            guard let statement = text.take() else { return }
            do { try send(statement) } catch {
                failure = error
                // Without the interrupt, the client library would first read the rest of the table.
                session.interrupt()
                throw SQLError(kind: .client, message: "\(error)")
            }
        }
        let history = isVersioned ? " FOR SYSTEM_TIME ALL" : ""
        do throws(SQLError) {
            try session.stream("SELECT \(selected.joined(separator: ",")) FROM \(quoted)\(history)") {
                row throws(SQLError) in
                text.add(row)
                if text.isFull { try flush() }
            }
            try flush()
        } catch { throw failure ?? error }
    }
}
