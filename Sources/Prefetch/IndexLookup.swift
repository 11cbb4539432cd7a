import ClusterCore
import DataTransfer
import MariaDBClient
import MariaDBWire

/// One way in which a change to a table makes the applier search an index, of that table or of a related one.
final class IndexLookup: Sendable {
    enum Purpose: Hashable {
        /// The row itself, in the clustered index.
        case row
        /// The same, including the columns that InnoDB stores outside the row's page.
        case wideRow
        /// The row's entry in a secondary index.
        case secondaryEntry
        /// The parent row that a foreign key requires.
        case parent
        /// The child rows that a foreign key deletes, changes or protects.
        case children
    }

    /// Identifies a lookup even after its table's definition was read again.
    struct Name: Hashable {
        var table: TableName
        var index: String
        var purpose: Purpose
    }

    let name: Name
    /// The statement between `SELECT` and `WHERE`.
    let source: SQL
    /// The most rows that one key may read.
    let rowsMax: Int
    /// The index's columns.
    private let columns: [TableColumnDefinition]
    /// Where the changed table's row has the value for each of ``columns``.
    let positions: [Int]

    /// A key with a longer value is not looked up, which bounds the memory of the queue.
    private static let valueBytesMax: Int = 512

    /// - Parameter selected: The columns that are read besides the index.
    init(
        _ name: Name, columns: [TableColumnDefinition], positions: [Int], selected: [TableColumnDefinition] = [],
        rowsMax: Int = 2
    ) {
        (self.name, self.columns, self.positions, self.rowsMax) = (name, columns, positions, rowsMax)
        let counts: [SQL] = ["COUNT(*)"] + selected.map { "COUNT(\($0.quotedName))" }
        source = "\(counts.joined(separator: ", ")) FROM \(name.table.quoted) FORCE INDEX (\(identifier: name.index))"
    }

    /// Nil if the row image lacks a value, as with `binlog_row_image = MINIMAL`.
    func condition(for row: [BinlogColumnValue]) -> SQL? {
        let isForeignKey: Bool = name.purpose == .parent || name.purpose == .children
        var condition: SQL = ""
        for (column, position) in zip(columns, positions) {
            switch row[position] {
            case .omitted: return nil
            case .null where isForeignKey: return nil
            case .bytes(let bytes) where bytes.count > Self.valueBytesMax: return nil
            case let value:
                if !condition.text.isEmpty { condition.append(" AND ") }
                condition.append(column.equals(value))
            }
        }
        return condition
    }
}

/// A key that the applier will search for.
struct PrefetchKey {
    let lookup: IndexLookup
    let row: [BinlogColumnValue]
    /// An estimate of the pages that the search reads.
    var pages: Int = 1

    var condition: SQL? { lookup.condition(for: row) }
}
