import APIModel
import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import MariaDBWire
import Orphans
import Platform

/// Saves all that a resynchronisation is about to overwrite or delete. (I19)
struct ReplacedRowsExport: Sendable {
    /// The folder of the orphans, which waits for `wolfscale orphans`; nil if there are none.
    let orphans: String?
    /// The folder of all other rows, and of the definitions; nil if there are none.
    let rest: String?
    /// The tables whose rows are all in ``rest``, because orphans cannot be told from outdated rows there.
    let undecided: [String]

    /// Writes and syncs the exports.
    init(
        _ rows: RowDifferences, definitions: [NonTableSchemaObject], in parent: String, at date: Date,
        _ session: SQLSession
    ) throws {
        if try rows.countOrphans() > 0 { try Self.explain(rows, byExportsIn: parent) }
        let tables: [ResyncTable] = try Self.parentsFirst(rows.tables, session)
        undecided = try tables.filter(rows.hasUndecidedRows).map(\.name.description)
        let first: RowExportWriter = try RowExportWriter(.orphans, rows: rows.countOrphans(), in: parent, at: date)
        try rows.exportOrphans(of: tables, to: first)
        orphans = try first.publish()?.directory
        let second: RowExportWriter = try RowExportWriter(.replaced, rows: rows.ownRows, in: parent, at: date)
        try rows.exportRest(of: tables, to: second)
        let script: [String] = definitions.map {
            "\($0.settings.script)DELIMITER ;;\n\($0.statement)\n;;\nDELIMITER ;\n"
        }
        rest = try second.publish(definitions: script.joined(separator: "\n"))?.directory
    }

    /// Finds the rows that are still here although they were exported: by an interrupted attempt, or from the binlogs as
    /// orphans that could not be undone.
    private static func explain(_ rows: RowDifferences, byExportsIn parent: String) throws {
        for folder in try OrphanExportFolder.all(in: parent) {
            // Skipping a damaged export only means that its rows are exported again.
            guard let manifest = try? folder.manifest(),
                manifest.state.isPending && manifest.obstacle == nil || manifest.site?.hasRejoined == false
            else { continue }
            let reader: OrphanBinlogReader = try folder.reader()
            while let events = try? reader.next() {
                for change in DecodedBinlogTransaction(events).changes { try rows.explain(byExported: change) }
            }
        }
    }

    private static func parentsFirst(_ tables: [TableName: ResyncTable], _ session: SQLSession) throws -> [ResyncTable]
    {
        if tables.count < 2 { return Array(tables.values) }
        var parents: [TableName: [TableName]] = [:]
        try session.stream(
            """
            SELECT CONSTRAINT_SCHEMA, TABLE_NAME, UNIQUE_CONSTRAINT_SCHEMA, REFERENCED_TABLE_NAME \
            FROM information_schema.REFERENTIAL_CONSTRAINTS
            """
        ) { row in
            let child: TableName = TableName(schema: row[0] ?? "", name: row[1] ?? "")
            parents[child, default: []].append(TableName(schema: row[2] ?? "", name: row[3] ?? ""))
        }
        var unplaced: [TableName: ResyncTable] = tables
        var stack: [TableName] = tables.keys.sorted { $0.description > $1.description }
        var ordered: [ResyncTable] = []
        while let name = stack.popLast() {
            if let first = parents.removeValue(forKey: name) {
                stack += [name] + first.filter { $0 != name }
            } else if let table = unplaced.removeValue(forKey: name) {
                ordered.append(table)
            }
        }
        return ordered
    }
}
