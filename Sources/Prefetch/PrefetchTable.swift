import ClusterCore
import DataTransfer
import MariaDBClient
import MariaDBWire

/// An InnoDB table's indexes and foreign keys, from which its ``IndexLookup``s follow.
struct PrefetchTable {
    struct Index {
        var name: String
        var isUnique: Bool
        /// Positions in ``PrefetchTable/columns``.
        var columns: [Int] = []
    }

    struct ForeignKey {
        var parent: TableName
        var columns: [String] = []
        var parentColumns: [String] = []
    }

    let name: TableName
    let columns: [TableColumnDefinition]
    private let loggedKinds: [TableMapColumn.Kind?]
    /// The B-tree indexes that a query may use.
    private(set) var indexes: [Index] = []
    /// The primary key, or the unique key that InnoDB uses in its place.
    private(set) var clustered: Index?
    private(set) var foreignKeys: [ForeignKey] = []

    /// How many child rows of one parent are read.
    private static let childrenMax: Int = 16

    /// Reads a definition; nil unless the table exists and uses InnoDB. Blocks.
    init?(_ name: TableName, _ session: SQLSession) throws(SQLError) {
        func rows(_ columns: SQL, _ view: SQL, _ rest: SQL) throws(SQLError) -> [[String?]] {
            try session.query(
                """
                SELECT \(columns) FROM information_schema.\(view) \
                WHERE TABLE_SCHEMA = \(value: name.schema) AND TABLE_NAME = \(value: name.name) \(rest)
                """
            ).rows
        }
        guard try !rows("1", "TABLES", "AND ENGINE = 'InnoDB'").isEmpty else { return nil }
        self.name = name
        columns = try TableColumnDefinition.read(of: name, session)
        loggedKinds = columns.map(\.loggedKind)
        // The server lists the indexes in its own order, which begins with the clustered one.
        let parts: [[String?]] = try rows(
            "INDEX_NAME, SEQ_IN_INDEX, COLUMN_NAME, NON_UNIQUE, NULLABLE = 'YES' OR SUB_PART IS NOT NULL", "STATISTICS",
            "AND INDEX_TYPE = 'BTREE' /*M!100600 AND IGNORED = 'NO' */")
        for part in parts {
            if part[1] == "1" { indexes.append(Index(name: part[0] ?? "", isUnique: part[3] == "0")) }
            // A hidden column, such as the end of a system-versioned row, comes last.
            if let position = position(of: part[2] ?? ""), !indexes.isEmpty {
                indexes[indexes.count - 1].columns.append(position)
            }
        }
        indexes.removeAll(where: \.columns.isEmpty)
        if let first = indexes.first, first.isUnique,
            first.name == "PRIMARY" || !parts.contains(where: { $0[0] == first.name && $0[4] == "1" })
        {
            clustered = first
        }
        for part in try rows(
            "ORDINAL_POSITION, COLUMN_NAME, REFERENCED_TABLE_SCHEMA, REFERENCED_TABLE_NAME, REFERENCED_COLUMN_NAME",
            "KEY_COLUMN_USAGE", "AND REFERENCED_TABLE_NAME IS NOT NULL ORDER BY CONSTRAINT_NAME, ORDINAL_POSITION")
        {
            if part[0] == "1" || foreignKeys.isEmpty {
                foreignKeys.append(ForeignKey(parent: TableName(schema: part[2] ?? "", name: part[3] ?? "")))
            }
            foreignKeys[foreignKeys.count - 1].columns.append(part[1] ?? "")
            foreignKeys[foreignKeys.count - 1].parentColumns.append(part[4] ?? "")
        }
    }

    /// Whether logged rows begin with this table's columns. Hidden columns follow them.
    func matches(_ logged: BinlogTableDefinition) -> Bool {
        logged.columns.count >= columns.count && zip(loggedKinds, logged.columns).allSatisfy { $0 == $1.kind }
    }

    /// The lookup of a row; nil if InnoDB orders the rows by a hidden id.
    func rowLookup(isWide: Bool) -> IndexLookup? {
        let long: [TableColumnDefinition] = isWide ? columns.filter { $0.octets > 255 && !$0.isGenerated } : []
        return clustered.map { lookup($0.columns, in: $0, for: isWide ? .wideRow : .row, selected: long) }
    }

    /// Equal values in a secondary index are ordered by the primary key, so only both together name one page.
    var secondaryLookups: [IndexLookup] {
        indexes.filter { $0.name != clustered?.name }.map { index in
            let rest: [Int] = (clustered?.columns ?? []).filter { !index.columns.contains($0) }
            return lookup(index.columns + (index.isUnique ? [] : rest), in: index, for: .secondaryEntry)
        }
    }

    /// The lookup that a foreign key makes in this table, for a changed row of `other`.
    func lookup(
        _ own: [String], for purpose: IndexLookup.Purpose, from other: PrefetchTable, _ theirs: [String]
    ) -> IndexLookup? {
        let key: [Int] = own.compactMap(position(of:))
        let positions: [Int] = theirs.compactMap(other.position(of:))
        guard key.count == own.count, positions.count == key.count,
            let index = indexes.first(where: { $0.columns.starts(with: key) })
        else { return nil }
        guard purpose == .children else { return lookup(key, in: index, for: purpose, from: positions) }
        // A column outside the index makes the server read the child rows too.
        let covered: [Int] = index.columns + (clustered?.columns ?? [])
        let outside: Int? = columns.indices.first { !covered.contains($0) && !columns[$0].isGenerated }
        return lookup(
            key, in: index, for: purpose, from: positions, selected: outside.map { [columns[$0]] } ?? [],
            rowsMax: Self.childrenMax)
    }

    private func lookup(
        _ key: [Int], in index: Index, for purpose: IndexLookup.Purpose, from positions: [Int]? = nil,
        selected: [TableColumnDefinition] = [], rowsMax: Int = 2
    ) -> IndexLookup {
        IndexLookup(
            IndexLookup.Name(table: name, index: index.name, purpose: purpose), columns: key.map { columns[$0] },
            positions: positions ?? key, selected: selected, rowsMax: rowsMax)
    }

    private func position(of column: String) -> Int? {
        columns.firstIndex { $0.name.lowercased().exact == column.lowercased().exact }
    }
}
