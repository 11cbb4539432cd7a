import Backups
import ClusterCore
import DataTransfer
import Galera
import MariaDBWire
import Platform
import ReplicatedLog
import ServerSettings

/// What an administrator wants of a restore, and what to leave out.
package struct RestoreScope: Sendable {
    /// Nil for all data.
    package var selection: TableRestoreRequest.Selection?
    package var skippedTransactions: Set<GTID> = []
    /// The tables that are restored without rows.
    package var skippedTables: Set<TableName> = []

    package init() {}
}

/// Leaves out of a base backup and its log what a ``RestoreScope`` does not need, so that it can neither slow the restore
/// down nor stop it. Only a logical backup can be loaded in part.
struct RestoreFilter {
    private let scope: RestoreScope
    /// Nil if all tables are needed.
    private var dependencies: TableDependencies?
    /// The fragmented transactions that are not needed.
    private var unneeded: Set<GTID> = []
    /// The tables with a foreign key to a skipped one.
    private var orphaned: Set<TableName> = []

    /// Reads the backup's definitions and its log, unless all data is wanted.
    init(_ scope: RestoreScope, _ point: BackupRestorePlan, _ catalog: BackupCatalog) throws {
        self.scope = scope
        guard point.copy.isLogical || scope.skippedTables.isEmpty else {
            throw CLIError(
                """
                --skip-table needs a logical backup, and \(point.copy.id) is physical. Restore without --skip-table, \
                or choose what to restore with --table or --schema
                """)
        }
        guard point.copy.isLogical, scope.selection != nil || !scope.skippedTables.isEmpty else { return }
        let (logged, fragmented): ([StatementScope], [GTID: TransactionScope]) = try Self.scanLog(point, catalog)
        let statements: [StatementScope.Tables] =
            (try LogicalBackup.creations(in: catalog.data(of: point.copy)).map(\.scope) + logged).compactMap(\.tables)
        for table in scope.skippedTables {
            guard statements.contains(where: { $0.subjects.contains(table) }) else {
                throw CLIError("--skip-table: the backup has no table \(table); check the name, which is SCHEMA.TABLE")
            }
            if case .tables(let names)? = scope.selection, names.contains(table) {
                throw CLIError("--table and --skip-table both name \(table); remove it from one of them")
            }
            orphaned.formUnion(statements.filter { $0.parents.contains(table) }.flatMap(\.subjects))
        }
        guard let selection = scope.selection, !logged.contains(.unknown) else { return }
        let wanted: [TableName] =
            switch selection {
            case .tables(let names): names
            case .schema(let schema):
                statements.flatMap(\.subjects).filter { $0.schema.lowercased() == schema.lowercased() }
            }
        // Statements may use a time zone that was loaded after the backup.
        let zones: [TableName] = SettingCatalog.timeZoneTables.names.map { TableName(schema: "mysql", name: $0) }
        let found: TableDependencies = TableDependencies(
            wanted: wanted + zones, statements: statements, indivisible: Array(fragmented.values))
        guard found.hasOnlyASCIINames || logged.isEmpty else { return }
        dependencies = found
        unneeded = Set(fragmented.filter { !found.needs($1) && ($1.statements.isEmpty || !keepsAllDefinitions) }.keys)
    }

    private static func scanLog(_ point: BackupRestorePlan, _ catalog: BackupCatalog) throws
        -> (statements: [StatementScope], fragmented: [GTID: TransactionScope])
    {
        var (statements, fragmented): ([StatementScope], [GTID: TransactionScope]) = ([], [:])
        try point.forEachBatch(in: catalog) { batch in
            for (offset, entry) in try batch.entries().enumerated() {
                guard let gtid = entry.gtid, batch.first + offset > point.copy.end, batch.first + offset <= point.end
                else { continue }
                var scope: TransactionScope = entry.part == .first ? .init() : fragmented[gtid] ?? .init()
                scope.scan(entry.body)
                if entry.part != nil { fragmented[gtid] = scope }
                if entry.part == nil || entry.part == .last { statements += scope.statements.filter { $0 != .shared } }
            }
        }
        return (statements, fragmented)
    }

    /// The views and programs of a schema may name any table.
    private var keepsAllDefinitions: Bool {
        if case .tables? = scope.selection { dependencies == nil } else { true }
    }

    private func keeps(_ statement: StatementScope) -> Bool {
        keepsAllDefinitions || dependencies?.needs(statement) == true
    }

    private func keepsRows(of table: TableName) -> Bool {
        !scope.skippedTables.contains(table) && dependencies?.fills(table) ?? true
    }

    /// Whether tables are left out, so that messages about the others are of no interest.
    var isPartial: Bool { dependencies != nil }

    /// What the skipped tables mean for the others.
    var warnings: [String] {
        orphaned.filter(keepsRows).map {
            "\($0) has a foreign key to a skipped table. It and its child tables may lack changes that cascaded after the copy"
        }.sorted()
    }

    /// The part of a logical backup to load; nil for all of it.
    var subset: LogicalBackup.Subset? {
        guard isPartial || !scope.skippedTables.isEmpty else { return nil }
        return LogicalBackup.Subset(
            keepsObject: { object in
                guard let dependencies, !keepsAllDefinitions else { return true }
                if let name = object.name.after(prefix: "sequence ") {
                    return TableName.candidates(for: name).contains(where: dependencies.defines)
                }
                return ["table", "trigger"].contains(object.kind) && dependencies.needs(object.scope)
            }, keepsRows: keepsRows)
    }

    /// Whether ``filter(_:)`` returns every entry as it is.
    var keepsLog: Bool { subset == nil && scope.skippedTransactions.isEmpty }

    /// What is replayed of an entry after the base backup; nil for nothing.
    func filter(_ entry: RaftLogEntry) -> RaftLogEntry? {
        guard let gtid = entry.gtid else { return entry }
        if scope.skippedTransactions.contains(gtid) || unneeded.contains(gtid) { return nil }
        guard entry.part == nil, isPartial || !scope.skippedTables.isEmpty else { return entry }
        let subset: TransactionSubset = TransactionSubset(keepsRows: keepsRows, keepsStatement: keeps) {
            dependencies?.checksForeignKeys != false && !orphaned.contains($0)
        }
        return subset.filter(entry.body).map { .transaction(gtid, source: entry.source, events: $0) }
    }
}

extension NonTableSchemaObject {
    fileprivate var scope: StatementScope { StatementScope(statement, in: qualifiedName?.schema ?? "") }
}

extension StatementScope {
    fileprivate var tables: Tables? { if case .tables(let tables) = self { tables } else { nil } }
}

extension BackupRestorePlan {
    /// Passes on each batch of the archived log that has entries between the base backup's start and the target.
    func forEachBatch(in catalog: BackupCatalog, _ body: (LogBatch) throws -> Void) throws {
        var last: LSN = copy.position.lsn
        for piece in pieces where piece.last > last && last < end {
            for batch in try catalog.batches(piece) where batch.first > last && last < end {
                try body(batch)
                last = batch.last
            }
        }
        guard last >= end else {
            throw BackupError(
                """
                the log of the backup ends at \(last), before \(end). Restore an earlier moment; \
                `wolfscale backup list` shows which are possible
                """)
        }
    }
}
