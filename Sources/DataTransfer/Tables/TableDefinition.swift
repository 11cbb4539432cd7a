import ClusterCore
import MariaDBClient
import MariaDBWire

/// A table's engine, columns and indexes. Everything that copies, compares, repairs or prefetches rows uses this model.
package struct TableDefinition: Sendable {
    package struct Index: Sendable {
        package let name: String
        package let isUnique: Bool
        /// Whether queries cannot use the index.
        package let isIgnored: Bool
        /// Positions in ``TableDefinition/columns``. Hidden period columns are omitted.
        package fileprivate(set) var columns: [Int] = []
        package fileprivate(set) var hasNullableColumn: Bool = false
        /// Whether the index has only the beginning of a column's values.
        package fileprivate(set) var hasPrefix: Bool = false

        package var isPrimary: Bool { name == "PRIMARY" }
    }

    package private(set) var name: TableName
    /// The `TABLE_TYPE` in `information_schema`, such as `BASE TABLE`.
    package let type: String
    /// Nil for a view, and for a table that the server cannot open.
    package let engine: String?
    /// The declared columns, including invisible ones, in the order of row images.
    package let columns: [TableColumnDefinition]
    /// In the server's order: the primary key, the unique keys without NULL, and then the rest.
    package private(set) var indexes: [Index] = []

    package var isInnoDB: Bool { engine == "InnoDB" }
    /// False for a view, a sequence and a system-versioned table.
    package var isPlain: Bool { type == "BASE TABLE" }
    package var isVersioned: Bool { type == "SYSTEM VERSIONED" }

    // MARK: Columns

    /// The positions of the columns that are not generated. A row image reliably has only their values.
    package var baseColumns: [Int] { columns.indices.filter { !columns[$0].isGenerated } }

    /// The declared columns, followed by the period columns of a versioned table that does not declare them.
    package var columnsWithPeriod: [TableColumnDefinition] {
        guard isVersioned, !columns.contains(where: { $0.origin == .period }) else { return columns }
        return columns + ["row_start", "row_end"].map(TableColumnDefinition.init(hiddenPeriod:))
    }

    /// Whether the table's history is dated by the server's own transaction ids, which cannot be written elsewhere.
    package var hasHistoryByTransaction: Bool { columns.contains { $0.origin == .transactionID } }

    /// Whether the values of a stored generated column may depend on the time zone of the session that wrote each row.
    package var dependsOnTimeZone: Bool {
        let sources: [String] = columns.filter { $0.dataType == "timestamp" && $0.origin != .period }
            .map(\.quotedName.text)
        let markers: [String] = sources + ["unix_timestamp(", "from_unixtime("]
        // A generated column may use another, which may be virtual.
        return columns.contains { $0.origin == .stored }
            && columns.contains { column in
                guard let expression = column.expression else { return false }
                return column.dataType == "timestamp" || markers.contains { expression.cut(at: $0) != nil }
            }
    }

    /// Finds a column as the server does, in any case.
    package func position(of column: String) -> Int? {
        columns.firstIndex { $0.name.exact == column.exact }
            ?? columns.firstIndex { $0.name.lowercased().exact == column.lowercased().exact }
    }

    // MARK: Keys

    package var primaryKey: Index? { indexes.first(where: \.isPrimary) }

    /// The primary key, if its values can be the bounds of ranges. Without one, a table is compared as a whole.
    package var rangeKey: Index? {
        primaryKey.flatMap { $0.columns.allSatisfy { columns[$0].family.boundsRanges } ? $0 : nil }
    }

    /// The columns of the unique keys that identify a logged row: those without a NULL or a generated value.
    package func keys(of row: [BinlogColumnValue]) -> [[Int]] {
        indexes.filter { $0.isUnique && $0.columns.allSatisfy { row[$0] != .null && !columns[$0].isGenerated } }
            .map(\.columns)
    }

    // MARK: Writing rows

    /// The encoder for a table whose generated values must be copied, because an INSERT may compute others. Nil for any
    /// other table, and for one that row events cannot carry.
    package func generatedValueEncoder(into target: TableName) -> RowEventEncoder? {
        guard !isVersioned, dependsOnTimeZone else { return nil }
        let encoders: [RowImageColumnEncoder] = columns.compactMap(\.rowImageEncoder)
        return encoders.count == columns.count ? RowEventEncoder(table: target, columns: encoders, key: []) : nil
    }
}

// MARK: Reading definitions

extension TableDefinition {
    /// Returns nil if the table does not exist. Blocks.
    package static func read(_ name: TableName, _ session: SQLSession) throws(SQLError) -> TableDefinition? {
        var table: TableDefinition? = try all(in: TableNameRange(only: .init(name)), session).first
        table?.name = name
        return table
    }

    /// Reads tables, views and sequences, sorted by name. One that is unreadable, or was created meanwhile, has no columns.
    ///
    /// The queries open only `.frm` files. They have no joins, for which the server would compare all rows with each other.
    static func all(in range: TableNameRange, _ session: SQLSession) throws(SQLError) -> [TableDefinition] {
        func rows(_ list: SQL, _ view: SQL, _ order: SQL) throws(SQLError) -> [(name: TableName, values: [String?])] {
            try session.query(
                "SELECT TABLE_SCHEMA, TABLE_NAME, \(list) FROM information_schema.\(view) WHERE \(range.condition()) \(order)"
            ).rows.map { (TableName(schema: $0[0] ?? "", name: $0[1] ?? ""), Array($0.dropFirst(2))) }
        }
        let columns = try Dictionary(
            grouping: rows(TableColumnDefinition.catalogColumns, "COLUMNS", "ORDER BY ORDINAL_POSITION"), by: \.name)
        let parts = try Dictionary(
            grouping: rows(
                "INDEX_NAME, COLUMN_NAME, NON_UNIQUE, NULLABLE, SUB_PART, 0 /*M!100600 OR IGNORED = 'YES' */",
                "STATISTICS", ""), by: \.name)
        return try rows("TABLE_TYPE, ENGINE", "TABLES", "ORDER BY TABLE_SCHEMA, TABLE_NAME").map { name, head in
            var table: TableDefinition = TableDefinition(
                name: name, type: head[0] ?? "", engine: head[1],
                columns: columns[name, default: []].map { TableColumnDefinition($0.values) })
            for part in parts[name, default: []] { table.add(indexPart: part.values) }
            return table
        }
    }

    /// The server lists the parts of each index together, and in their order.
    private mutating func add(indexPart part: [String?]) {
        guard let name = part[0], let column = position(of: part[1] ?? "") else { return }
        if indexes.last?.name.exact != name.exact {
            indexes.append(Index(name: name, isUnique: part[2] == "0", isIgnored: part[5] == "1"))
        }
        let last: Int = indexes.count - 1
        indexes[last].columns.append(column)
        if part[3] == "YES" { indexes[last].hasNullableColumn = true }
        if part[4] != nil { indexes[last].hasPrefix = true }
    }

    /// The indexes with an `INDEX_TYPE` such as `BTREE`. The server must open the table to tell.
    package func indexes(ofType type: String, _ session: SQLSession) throws(SQLError) -> [Index] {
        let names: [ExactText?] = try session.query(
            """
            SELECT INDEX_NAME FROM information_schema.STATISTICS \
            WHERE \(TableNameRange(only: .init(name)).condition()) AND INDEX_TYPE = \(value: type)
            """
        ).rows.map { $0[0]?.exact }
        return indexes.filter { names.contains($0.name.exact) }
    }

    /// Whether `slave_run_triggers_for_rbr = ENFORCE` makes row events run triggers of this table.
    package func runsTriggersForRowEvents(_ session: SQLSession) throws(SQLError) -> Bool {
        try !session.query(
            """
            SELECT 1 FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = \(value: name.schema) \
            AND EVENT_OBJECT_TABLE = \(value: name.name) AND @@slave_run_triggers_for_rbr = 'ENFORCE' LIMIT 1
            """
        ).rows.isEmpty
    }
}
