import ClusterCore
import DataTransfer
import MariaDBClient
import MariaDBWire

/// An InnoDB table's indexes and foreign keys, from which its ``IndexLookup``s follow.
struct PrefetchTable {
    typealias Index = TableDefinition.Index

    struct ForeignKey {
        var parent: TableName
        var columns: [String] = []
        var parentColumns: [String] = []
    }

    private let definition: TableDefinition
    private let loggedKinds: [TableMapColumn.Kind?]
    /// The B-tree indexes that a query may use.
    private let indexes: [Index]
    /// The primary key, or the unique key that InnoDB uses in its place.
    private let clustered: Index?
    private(set) var foreignKeys: [ForeignKey] = []

    var name: TableName { definition.name }
    private var columns: [TableColumnDefinition] { definition.columns }

    /// How many child rows of one parent are read.
    private static let childrenMax: Int = 16

    /// Reads a definition; nil unless the table exists and uses InnoDB. Blocks.
    init?(_ name: TableName, _ session: SQLSession) throws(SQLError) {
        guard let definition = try TableDefinition.read(name, session), definition.isInnoDB else { return nil }
        self.definition = definition
        loggedKinds = definition.columns.map(\.loggedKind)
        indexes = try definition.indexes(ofType: "BTREE", session).filter { !$0.isIgnored }
        clustered = indexes.first.flatMap {
            $0.isPrimary || $0.isUnique && !$0.hasNullableColumn && !$0.hasPrefix ? $0 : nil
        }
        for part in try session.query(
            """
            SELECT ORDINAL_POSITION, COLUMN_NAME, REFERENCED_TABLE_SCHEMA, REFERENCED_TABLE_NAME, REFERENCED_COLUMN_NAME \
            FROM information_schema.KEY_COLUMN_USAGE WHERE TABLE_SCHEMA = \(value: name.schema) \
            AND TABLE_NAME = \(value: name.name) AND REFERENCED_TABLE_NAME IS NOT NULL \
            ORDER BY CONSTRAINT_NAME, ORDINAL_POSITION
            """
        ).rows {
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
        let key: [Int] = own.compactMap(definition.position(of:))
        let positions: [Int] = theirs.compactMap(other.definition.position(of:))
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
}
