import ClusterCore
import DataTransfer
import MariaDBClient
import MariaDBWire

/// Checks logged row changes against a table.
extension TableDefinition {
    func matches(_ logged: BinlogTableDefinition) -> Bool { columns.map(\.loggedKind) == logged.columns.map(\.kind) }

    /// Why `change` cannot be checked and written safely; nil when it can.
    func obstacle(to change: RowChange) -> String? {
        guard isPlain else { return "\(name) is not a plain table (\(type))" }
        guard isInnoDB else { return "\(name) uses \(engine ?? "an unknown engine"), not InnoDB" }
        if let column = columns.first(where: { $0.loggedKind == nil }) {
            return "\(name).\(column.name) has the unsupported type \(column.dataType)"
        }
        guard matches(change.table) else {
            return "\(name) has other columns than when the row was written, or hidden ones"
        }
        return change.hasValues(for: baseColumns)
            ? nil : "a row of \(name) was logged without binlog_row_image = FULL"
    }

    package func condition(_ key: [Int], _ row: [BinlogColumnValue]) -> SQL {
        key.map { columns[$0].equals(row[$0]) }.joined(separator: " AND ")
    }

    /// A WHERE condition that matches the rows identical to `row`.
    func condition(identicalTo row: [BinlogColumnValue]) -> SQL {
        let key = keys(of: row).first.map { [condition($0, row)] } ?? []
        return (key + baseColumns.map { columns[$0].isIdentical(to: row[$0]) }).joined(separator: " AND ")
    }
}

/// A foreign key that deletes or changes its rows with their parent. The binlog does not record that.
package struct CascadingForeignKey {
    package var parent: TableName
    package var child: TableName
    package var parentColumns: [String]
    package var childColumns: [String]
    package var onUpdate: Bool
    package var onDelete: Bool
}

/// Reads the definitions of a server's tables, each once.
package struct TableDefinitionCache {
    private var tables: [TableName: TableDefinition?] = [:]
    private var cascadingKeys: [TableName: [CascadingForeignKey]]?

    package init() {}

    /// The definition of a table, cached after the first call; nil if the table does not exist.
    package mutating func table(_ name: TableName, _ session: SQLSession) throws(SQLError) -> TableDefinition? {
        if let known = tables[name] { return known }
        let table = try TableDefinition.read(name, session)
        tables.updateValue(table, forKey: name)
        return table
    }

    /// The foreign keys through which changing `before` to `after` reaches other rows, with the parent's columns.
    mutating func cascades(
        in table: TableDefinition, from before: [BinlogColumnValue], to after: [BinlogColumnValue]?,
        _ session: SQLSession
    ) throws(SQLError) -> [(key: CascadingForeignKey, columns: [Int])] {
        try cascadingKeys(of: table.name, session).compactMap { key in
            let columns = key.parentColumns.compactMap(table.position(of:))
            let cascades = after.map { after in key.onUpdate && columns.contains { before[$0] != after[$0] } }
            return cascades ?? key.onDelete ? (key, columns) : nil
        }
    }

    /// The tables that a change may reach through cascading foreign keys, directly or not.
    mutating func tablesReached(by change: RowChange, _ session: SQLSession) throws(SQLError) -> Set<TableName> {
        guard change.before != nil, change.checksForeignKeys else { return [] }
        var reached: Set<TableName> = []
        var next: [TableName] = try cascadingKeys(of: change.table.name, session)
            .filter { change.after == nil ? $0.onDelete : $0.onUpdate }.map(\.child)
        while let table = next.popLast() {
            if reached.insert(table).inserted { next += try cascadingKeys(of: table, session).map(\.child) }
        }
        return reached
    }

    /// The foreign keys through which a change to `parent` reaches other rows.
    package mutating func cascadingKeys(of parent: TableName, _ session: SQLSession) throws(SQLError)
        -> [CascadingForeignKey]
    {
        if cascadingKeys == nil {
            cascadingKeys = Dictionary(grouping: try Self.readCascadingKeys(session), by: \.parent)
        }
        return cascadingKeys?[parent] ?? []
    }

    package static func readCascadingKeys(_ session: SQLSession) throws(SQLError) -> [CascadingForeignKey] {
        let constraints = try session.query(
            """
            SELECT CONSTRAINT_SCHEMA, TABLE_NAME, CONSTRAINT_NAME, UPDATE_RULE IN ('CASCADE', 'SET NULL') AS u, \
            DELETE_RULE IN ('CASCADE', 'SET NULL') AS d FROM information_schema.REFERENTIAL_CONSTRAINTS HAVING u OR d
            """)
        var keys: [CascadingForeignKey] = []
        for row in constraints.rows {
            let child = TableName(schema: row[0] ?? "", name: row[1] ?? "")
            let columns = try session.query(
                """
                SELECT REFERENCED_TABLE_SCHEMA, REFERENCED_TABLE_NAME, REFERENCED_COLUMN_NAME, COLUMN_NAME \
                FROM information_schema.KEY_COLUMN_USAGE WHERE TABLE_SCHEMA = \(value: child.schema) \
                AND TABLE_NAME = \(value: child.name) AND REFERENCED_TABLE_NAME IS NOT NULL \
                AND CONSTRAINT_NAME = \(value: row[2] ?? "") ORDER BY ORDINAL_POSITION
                """
            ).rows
            guard let first = columns.first else { continue }
            keys.append(
                CascadingForeignKey(
                    parent: TableName(schema: first[0] ?? "", name: first[1] ?? ""), child: child,
                    parentColumns: columns.compactMap { $0[2] }, childColumns: columns.compactMap { $0[3] },
                    onUpdate: row[3] == "1", onDelete: row[4] == "1"))
        }
        return keys
    }
}
