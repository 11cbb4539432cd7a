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
        guard let definition = try TableDefinition.read(table.tableName, session) else { return 0 }
        // Without the hint, the server would read a covering index, whose order is another.
        let source: SQL = "\(table.quoted) USE INDEX ()"
        if let encoder = definition.generatedValueEncoder(into: target) {
            var events: RowEventStatementBuilder = RowEventStatementBuilder(encoder)
            let query: SQL = "SELECT \(encoder.selection(for: .insert)) FROM \(source)"
            return try stream(query, session, into: &events, send) { builder, row in
                var values: [[UInt8]?] = []
                for index in 0..<row.count { values.append(row.bytes(index).map { Array($0) }) }
                builder.add(values)
            }
        }
        let isVersioned: Bool = definition.isVersioned && withHistory && !definition.hasHistoryByTransaction
        let columns: [TableColumnDefinition] = definition.columnsWithPeriod.filter {
            isVersioned ? $0.isInserted : !$0.isGenerated
        }
        guard !columns.isEmpty else { return 0 }
        var inserts: InsertBuilder = InsertBuilder(into: target, columns: columns)
        let rows: SQL = isVersioned ? "\(table.quoted) FOR SYSTEM_TIME ALL USE INDEX ()" : source
        let query: SQL = "SELECT \(columns.map(\.exactValue).joined(separator: ",")) FROM \(rows)"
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
