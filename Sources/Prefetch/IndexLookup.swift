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

    struct Name: Hashable {
        var table: TableName
        var index: String
        var purpose: Purpose
    }

    let name: Name
    /// The same for lookups whose keys can share a statement, also after a definition was read again.
    let id: Int
    /// A hash of ``source``. Lookups that share it read the same pages for the same key.
    let sourceID: Int
    /// The statement between `SELECT` and `WHERE`.
    let source: SQL
    /// The most rows that one key may read.
    let rowsMax: Int
    /// The index's columns.
    private let columns: [TableColumnDefinition]
    private let quotedNames: [SQL]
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
        quotedNames = columns.map(\.quotedName)
        let counts: [SQL] = ["COUNT(*)"] + selected.map { "COUNT(\($0.quotedName))" }
        source = "\(counts.joined(separator: ", ")) FROM \(name.table.quoted) FORCE INDEX (\(identifier: name.index))"
        (id, sourceID) = (name.hashValue ^ columns.count, source.hashValue)
    }

    /// One row's part of ``condition(for:)``. Nil if the row image lacks a value, as with `binlog_row_image = MINIMAL`.
    func term(for row: [BinlogColumnValue]) -> SQL? {
        // A foreign key ignores NULL, and a unique key has any number of them.
        let needsValues: Bool = name.purpose == .parent || name.purpose == .children || columns.count == 1
        var term: SQL = ""
        for index in columns.indices {
            let value: BinlogColumnValue = row[positions[index]]
            if value == .omitted || value == .null && needsValues { return nil }
            if case .bytes(let bytes) = value, bytes.count > Self.valueBytesMax { return nil }
            guard columns.count > 1 else { return columns[index].literal(value) }
            if index > 0 { term.append(" AND ") }
            term.append(quotedNames[index])
            term.append(columns[index].literal(value).map { " = \($0)" } ?? " IS NULL")
        }
        return term
    }

    func condition(for terms: [SQL]) -> SQL {
        columns.count == 1 ? "\(quotedNames[0]) IN (\(terms.joined(separator: ",")))" : terms.joined(separator: " OR ")
    }
}

/// A key that the applier will search for.
struct PrefetchKey {
    let lookup: IndexLookup
    let row: [BinlogColumnValue]
    /// An estimate of the pages that the search reads.
    var pages: Int = 1

    var term: SQL? { lookup.term(for: row) }
}
