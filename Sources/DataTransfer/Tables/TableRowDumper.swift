import ClusterCore
import MariaDBClient
import MariaDBWire
import Platform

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
            return try stream(query, session, into: &events, send) { $0.add($1.copiedValues) }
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
        var count: UInt64 = 0
        try session.forEachRow(query) { row in
            add(&builder, row)
            count += 1
            if builder.isFull, let statement = try builder.take() { try send(statement) }
        }
        if let statement = try builder.take() { try send(statement) }
        return count
    }
}

extension SQLSession {
    /// Streams a query's rows to `body`. If that throws, the session is lost.
    package func forEachRow(_ query: SQL, _ body: (borrowing SQLRow) throws -> Void) throws {
        var failure: (any Error)?
        do throws(SQLError) {
            try stream(query) { row throws(SQLError) in
                do { try body(row) } catch {
                    failure = error
                    // Without the interrupt, the client library would first read the rest of the result.
                    interrupt()
                    throw SQLError(kind: .client, message: "\(error)")
                }
            }
        } catch { throw failure ?? error }
    }
}

extension SQLRow {
    package var copiedValues: [[UInt8]?] {
        var values: [[UInt8]?] = []
        for index in 0..<count { values.append(bytes(index).map { Array($0) }) }
        return values
    }
}
