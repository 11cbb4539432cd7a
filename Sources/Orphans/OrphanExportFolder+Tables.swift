import ClusterCore
import MariaDBWire
import NIOCore

extension OrphanExportFolder {
    package struct ChangedTables: Sendable {
        /// The tables whose rows or definitions the export's transactions change.
        package var all: Set<TableName> = []
        /// Those in which they update or delete rows. No binlog shows where such a change has cascaded to.
        package var mayCascade: Set<TableName> = []
    }

    /// Nil if the export may change any table. Blocks.
    package var changedTables: ChangedTables? { try? readChangedTables() }

    private func readChangedTables() throws -> ChangedTables? {
        let manifest: OrphanExportManifest = try manifest()
        guard manifest.obstacle == nil, manifest.site?.isIncomplete != true else { return nil }
        let reader: OrphanBinlogReader = try reader()
        var tables: ChangedTables = ChangedTables()
        while let events = try reader.next() {
            let transaction: DecodedBinlogTransaction = DecodedBinlogTransaction(events)
            guard transaction.problem == nil else { return nil }
            tables.all.formUnion(transaction.changes.map(\.table.name))
            tables.mayCascade.formUnion(transaction.changes.filter { !$0.isInsert }.map(\.table.name))
            if transaction.statements.isEmpty { continue }
            guard let ddl = BinlogDDLStatement(events) else { return nil }
            switch StatementScope(ddl.text, in: ddl.schema, sqlMode: ddl.sqlMode) {
            case .tables(let changed): tables.all.formUnion(changed.subjects)
            case .shared, .other: break
            case .unknown: return nil
            }
        }
        return tables
    }
}
