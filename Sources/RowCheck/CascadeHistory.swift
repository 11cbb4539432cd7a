import ClusterCore
import DataTransfer
import MariaDBClient
import MariaDBWire
import Orphans

/// Remembers which rows foreign keys may have deleted or changed. The log does not have those changes.
struct CascadeHistory {
    /// The last cascades into one table, each as the number of the row change that caused it.
    private struct Target {
        /// The last one that may have reached any row.
        var anyRow: Int = -1
        /// The last one that may have given a row another key.
        var newKey: Int = -1
        /// The last one for each parent key, by the foreign key's columns. Only integers are sure to compare exactly.
        var byParent: [[String]: [[BinlogColumnValue]: Int]] = [:]
    }

    private var targets: [TableName: Target] = [:]
    private var parentKeyCount: Int = 0

    private static let parentKeysMax: Int = 20_000

    /// The tables that a cascade may have reached.
    var tables: Set<TableName> { Set(targets.keys) }

    /// Records the cascades of a deletion or an update. Blocks.
    ///
    /// - Parameters:
    ///   - table: Nil if the positions of the parent's columns are unknown.
    ///   - before: Nil if the change cannot be decoded.
    mutating func record(
        in parent: TableName, _ table: CheckedTable?, from before: [BinlogColumnValue]?, to after: [BinlogColumnValue]?,
        number: Int, _ catalog: inout CheckedTableCatalog, _ session: SQLSession
    ) throws(SQLError) {
        for key in try catalog.cascadingKeys(of: parent, session) {
            guard let before, let table else {
                try reachAll(from: [key], number: number, &catalog, session)
                continue
            }
            let columns: [Int] = key.parentColumns.compactMap(table.definition.position(of:))
            if let after {
                guard key.onUpdate, columns.contains(where: { after[$0] != .omitted && after[$0] != before[$0] })
                else { continue }
                targets[key.child, default: Target()].newKey = number
            } else if !key.onDelete {
                continue
            }
            let values: [BinlogColumnValue] = columns.map { before[$0] }
            if values.count == key.childColumns.count, values.allSatisfy(\.isInteger),
                parentKeyCount < Self.parentKeysMax
            {
                targets[key.child, default: Target()].byParent[key.childColumns, default: [:]][values] = number
                parentKeyCount += 1
            } else {
                targets[key.child, default: Target()].anyRow = number
            }
            try reachAll(from: catalog.cascadingKeys(of: key.child, session), number: number, &catalog, session)
        }
    }

    /// Whether a cascade may have changed a row since the change with this number.
    ///
    /// - Parameter values: Nil for a row that the log has deleted.
    func mayHaveChanged(_ values: [BinlogColumnValue]?, in table: CheckedTable, since number: Int) -> Bool {
        guard let target = targets[table.definition.name] else { return false }
        guard let values else { return target.newKey >= number }
        return target.anyRow >= number
            || target.byParent.contains { columns, parents in
                let key: [BinlogColumnValue] = columns.map {
                    table.definition.position(of: $0).map { values[$0] } ?? .omitted
                }
                return (key.contains(.omitted) ? parents.values.max() : parents[key]) ?? -1 >= number
            }
    }

    private mutating func reachAll(
        from keys: [CascadingForeignKey], number: Int, _ catalog: inout CheckedTableCatalog, _ session: SQLSession
    ) throws(SQLError) {
        var next: [CascadingForeignKey] = keys
        var reached: Set<TableName> = []
        while let child = next.popLast()?.child {
            guard reached.insert(child).inserted else { continue }
            targets[child, default: Target()].anyRow = number
            targets[child]?.newKey = number
            next += try catalog.cascadingKeys(of: child, session)
        }
    }
}

extension BinlogColumnValue {
    fileprivate var isInteger: Bool { if case .integer = self { true } else { false } }
}
