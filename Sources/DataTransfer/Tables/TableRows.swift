import MariaDBClient

/// Reads all rows of a table as INSERT statements, for ``RowWriters``. Computed columns are left out, and a versioned table's past
/// comes along.
package struct TableRows {
    package let schema: String
    package let name: String
    package let isVersioned: Bool

    package init(schema: String, name: String, isVersioned: Bool) {
        self.schema = schema
        self.name = name
        self.isVersioned = isVersioned
    }

    /// For the session that reads. Texts stay in their own character sets.
    package static let settings = [
        SessionDefaults.statement, "SET SESSION net_write_timeout = 86400, character_set_results = binary",
    ]

    private var quoted: String { SQLSession.quoted(schema) + "." + SQLSession.quoted(name) }

    /// - Parameters:
    ///   - target: The table of the statements, between backquotes.
    ///   - send: Takes one statement after the other; may wait.
    package func read(_ session: SQLSession, into target: String, _ send: ([UInt8]) throws -> Void) throws {
        var columns = try session.execute(
            """
            SELECT COLUMN_NAME, DATA_TYPE, COALESCE(GENERATION_EXPRESSION, '') FROM information_schema.COLUMNS \
            WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? \
            AND (IS_GENERATED = 'NEVER' OR GENERATION_EXPRESSION IN ('ROW START', 'ROW END')) ORDER BY ORDINAL_POSITION
            """, [.string(schema), .string(name)]
        ).rows.map { (name: SQLSession.quoted($0[0] ?? ""), type: $0[1] ?? "", isPeriod: $0[2] != "") }
        // Unless the definition names them, they are hidden.
        if isVersioned, !columns.contains(where: \.isPeriod) {
            columns += ["row_start", "row_end"].map { (name: $0, type: "timestamp", isPeriod: true) }
        }
        guard !columns.isEmpty else { return }
        let selected = columns.map { column in
            switch column.type {
            // FLOAT would come with six digits.
            case "float": "CAST(\(column.name) AS DOUBLE)"
            // As text, an invalid value cannot be told from the member ''.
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
                // Else the rest of the table would be read first.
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
