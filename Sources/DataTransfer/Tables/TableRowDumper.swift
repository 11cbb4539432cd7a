import ClusterCore
import MariaDBClient
import MariaDBWire

/// Reads all rows of a table, in the order in which they are stored, as statements that write them.
package enum TableRowDumper {
    /// The settings for the session that reads rows. Strings keep their own character sets.
    package static let settings: [SQL] = [
        DataCopySessionSettings.statement, "SET SESSION net_write_timeout = 86400, character_set_results = binary",
    ]

    /// - Parameter target: The table to insert into.
    /// - Parameter send: Called with each statement; may block.
    /// - Returns: The number of rows.
    @discardableResult
    package static func read(
        _ table: TableCatalogEntry, _ session: SQLSession, into target: TableName, withHistory: Bool = true,
        _ send: ([UInt8]) throws -> Void
    ) throws -> UInt64 {
        let all: [StoredColumn] = try StoredColumn.all(of: table.tableName, session)
        // Without the hint, the server would read a covering index, whose order is another.
        let source: SQL = "\(table.quoted) USE INDEX ()"
        if !table.isVersioned, let encoder = all.rowEventEncoder(for: target) {
            var events: RowEventStatementBuilder = RowEventStatementBuilder(encoder)
            let query: SQL = "SELECT \(encoder.selection(for: .insert)) FROM \(source)"
            return try stream(query, session, into: &events, send) { builder, row in
                var values: [[UInt8]?] = []
                for index in 0..<row.count { values.append(row.bytes(index).map { Array($0) }) }
                builder.add(values)
            }
        }
        let isVersioned: Bool = table.isVersioned && withHistory && !all.hasHistoryByTransaction
        var columns: [StoredColumn] = all.filter { $0.expression == nil || isVersioned && $0.isPeriod }
        // The period columns of a versioned table are hidden unless its definition names them.
        if isVersioned, !columns.contains(where: \.isPeriod) {
            columns += ["row_start", "row_end"].map { StoredColumn(name: $0, dataType: "timestamp") }
        }
        guard !columns.isEmpty else { return 0 }
        var inserts: InsertBuilder = InsertBuilder(
            into: target.quoted, columns: columns.map(\.quoted), kinds: columns.map { .init(dataType: $0.dataType) })
        let rows: SQL = isVersioned ? "\(table.quoted) FOR SYSTEM_TIME ALL USE INDEX ()" : source
        let query: SQL = "SELECT \(columns.map(\.selection).joined(separator: ",")) FROM \(rows)"
        return try stream(query, session, into: &inserts, send) { $0.add($1) }
    }

    private static func stream<Builder: RowStatementBuilder>(
        _ query: SQL, _ session: SQLSession, into builder: inout Builder, _ send: ([UInt8]) throws -> Void,
        add: (inout Builder, borrowing SQLRow) -> Void
    ) throws -> UInt64 {
        var (count, failure): (UInt64, (any Error)?) = (0, nil)
        do throws(SQLError) {
            try session.stream(query) { row throws(SQLError) in
                add(&builder, row)
                count += 1
                guard builder.isFull else { return }
                do { if let statement = try builder.take() { try send(statement) } } catch {
                    failure = error
                    // Without the interrupt, the client library would first read the rest of the table.
                    session.interrupt()
                    throw SQLError(kind: .client, message: "\(error)")
                }
            }
        } catch { throw failure ?? error }
        if let statement = try builder.take() { try send(statement) }
        return count
    }
}

/// A column as `information_schema.COLUMNS` lists it.
package struct StoredColumn {
    let name: String
    let dataType: String
    var columnType: String = ""
    var octets: Int = 0
    /// The expression of a generated column.
    var expression: String?
    var isStoredGenerated: Bool = false

    package static func all(of table: TableName, _ session: SQLSession) throws(SQLError) -> [StoredColumn] {
        try session.execute(
            """
            SELECT COLUMN_NAME, DATA_TYPE, COLUMN_TYPE, CHARACTER_OCTET_LENGTH, \
            IF(IS_GENERATED = 'NEVER', NULL, GENERATION_EXPRESSION), INSTR(EXTRA, 'STORED') > 0 \
            FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? ORDER BY ORDINAL_POSITION
            """, [.string(table.schema), .string(table.name)]
        ).rows.map { row in
            StoredColumn(
                name: row[0] ?? "", dataType: row[1] ?? "", columnType: row[2] ?? "", octets: Int(row[3] ?? "") ?? 0,
                expression: row[4], isStoredGenerated: row[5] == "1")
        }
    }

    var quoted: SQL { SQL(identifier: name) }
    var isPeriod: Bool { expression == "ROW START" || expression == "ROW END" }

    /// The expression for the value that an INSERT takes.
    var selection: SQL {
        switch dataType {
        // The server prints a FLOAT with only six digits.
        case "float": "CAST(\(quoted) AS DOUBLE)"
        // As text, an invalid ENUM value looks the same as the member ''.
        case "enum", "set": "CAST(\(quoted) AS UNSIGNED)"
        default: quoted
        }
    }
}

extension [StoredColumn] {
    /// Whether the table's history is dated by the server's own transaction ids, which cannot be written elsewhere.
    package var hasHistoryByTransaction: Bool { contains { $0.isPeriod && $0.dataType == "bigint" } }

    /// Whether the values of a stored generated column may depend on the time zone of the session that wrote each row.
    package var dependsOnTimeZone: Bool {
        let sources: [String] = filter { $0.dataType == "timestamp" && !$0.isPeriod }.map(\.quoted.text)
        let markers: [String] = sources + ["unix_timestamp(", "from_unixtime("]
        // A generated column may use another, which may be virtual.
        return contains { $0.isStoredGenerated && !$0.isPeriod }
            && contains { column in
                guard let expression = column.expression, !column.isPeriod else { return false }
                return column.dataType == "timestamp" || markers.contains { expression.cut(at: $0) != nil }
            }
    }

    /// The encoder for a table whose generated values must be copied, because an INSERT may compute others. Nil for any
    /// other table, and for one with a column that row events cannot carry.
    package func rowEventEncoder(for table: TableName) -> RowEventEncoder? {
        guard dependsOnTimeZone else { return nil }
        let encoders: [RowImageColumnEncoder] = compactMap {
            RowImageColumnEncoder(quotedName: $0.quoted, columnType: $0.columnType, octets: $0.octets)
        }
        return encoders.count == count ? RowEventEncoder(table: table, columns: encoders, key: []) : nil
    }
}
