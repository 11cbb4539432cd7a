import ClusterCore
import MariaDBWire
import NIOCore

extension OrphanExportFolder {
    /// The tables whose rows or definitions the export's transactions change; nil if that may be any. Blocks.
    package var changedTables: Set<TableName>? { try? readChangedTables() }

    private func readChangedTables() throws -> Set<TableName>? {
        let manifest: OrphanExportManifest = try manifest()
        guard manifest.obstacle == nil, manifest.site?.isIncomplete != true else { return nil }
        let reader: OrphanBinlogReader = try reader()
        var tables: Set<TableName> = []
        while let events = try reader.next() {
            let transaction: DecodedBinlogTransaction = DecodedBinlogTransaction(events)
            guard transaction.problem == nil else { return nil }
            tables.formUnion(transaction.changes.map(\.table.name))
            if transaction.statements.isEmpty { continue }
            guard let ddl = BinlogDDLStatement(events) else { return nil }
            switch StatementScope(ddl.text, in: ddl.schema, sqlMode: ddl.sqlMode) {
            case .tables(let changed): tables.formUnion(changed.subjects)
            case .shared, .other: break
            case .unknown: return nil
            }
        }
        return tables
    }
}
