import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Platform
import Synchronization

/// Copies tables from a restored server into the cluster, as a client of the leader. Never changes existing tables.
package final class TableRestore: Sendable {
    package struct TableResult: Codable, Equatable, Sendable {
        package var table: String
        package var restoredAs: String
        package var rows: UInt64
        package var engine: String

        enum CodingKeys: String, CodingKey {
            case table, rows, engine
            case restoredAs = "restored_as"
        }
    }

    /// An object that the restore has created in the cluster, and drops again if it does not finish.
    private enum CreatedObject: Equatable, CustomStringConvertible {
        case table(TableName)
        case sequence(TableName)
        case schema(String)

        var description: String {
            switch self {
            case .table(let name): "table \(name)"
            case .sequence(let name): "sequence \(name)"
            case .schema(let name): "schema \(name)"
            }
        }
    }

    package struct Result: Codable, Sendable {
        package var tables: [TableResult] = []
        /// Messages about objects that could not be restored, or only under another name.
        package var notes: [String] = []
    }

    private let request: TableRestoreRequest
    private let account: RestoreAccount
    private let cluster: SQLConfiguration
    /// The objects that an interrupted restore drops, in reverse order.
    private let created = Mutex<[CreatedObject]>([])
    private let writers = Mutex<ParallelRowWriter?>(nil)
    private let undoing = NSLock()

    /// - Parameter cluster: The login of `account`.
    package init(_ request: TableRestoreRequest, as account: RestoreAccount, cluster: SQLConfiguration) {
        self.request = request
        self.account = account
        self.cluster = cluster
    }

    // MARK: Preflight checks

    /// Checks that the target names are free, before hours are spent on restoring the backup.
    package func check() throws {
        let session = try connect()
        defer { session.close() }
        switch request.selection {
        case .tables(let tables): for table in tables { try requireFree(request.newName(of: table), session) }
        case .schema(let schema): try requireEmptySchema(request.newSchema ?? schema, session)
        }
    }

    private func requireFree(_ table: TableName, _ session: SQLSession) throws {
        if try Self.exists(table, session) {
            throw DataTransferError(
                "the table \(table) exists, and nothing is overwritten. Add --as with a new name, as --as \(table)_old")
        }
    }

    /// With `=`, the server looks the name up as it does in statements. With `IN`, it would ignore case and accents.
    private static func exists(_ table: TableName, _ session: SQLSession) throws(SQLError) -> Bool {
        let query: SQL = "SELECT ENGINE FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?"
        return try !session.execute(query, [.string(table.schema), .string(table.name)]).rows.isEmpty
    }

    private func requireEmptySchema(_ schema: String, _ session: SQLSession) throws {
        guard try Self.isEmpty(schema, session) else {
            throw DataTransferError(
                "the schema \(schema) has tables, and nothing is overwritten. Add --as with the name of a new schema, as --as \(schema)_old"
            )
        }
    }

    private static func isEmpty(_ schema: String, _ session: SQLSession) throws(SQLError) -> Bool {
        let query: SQL = "SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA = ?"
        return try session.execute(query, [.string(schema)]).scalar == "0"
    }

    private func connect() throws(SQLError) -> SQLSession {
        var login = cluster
        login.initStatements += [DataCopySessionSettings.definitions]
        return try SQLSession(login)
    }

    // MARK: Restoring

    /// The schemas that the restore writes to: those of the new tables, and those with sequences that the tables use.
    package static func writtenSchemas(of request: TableRestoreRequest, in source: SQLConfiguration) throws -> [String]
    {
        var login: SQLConfiguration = source
        login.initStatements += [DataCopySessionSettings.statement]
        let old: SQLSession = try SQLSession(login)
        defer { old.close() }
        let items: [TableCatalogEntry] = try TableRestoreDDLBuilder(session: old, request: request).find()
        var schemas: Set<ExactText> = Set(items.map { (request.newSchema ?? $0.schema).exact })
        let tables: Set<TableName> = Set(items.map(\.tableName))
        for schema in Set(items.map(\.schema.exact)) {
            let defaults = try old.execute(
                """
                SELECT TABLE_NAME, COLUMN_DEFAULT FROM information_schema.COLUMNS \
                WHERE TABLE_SCHEMA = ? AND COLUMN_DEFAULT LIKE '%val(%'
                """, [.string(schema.description)]
            ).rows
            for row in defaults where tables.contains(TableName(schema: schema.description, name: row[0] ?? "")) {
                for use in (row[1] ?? "").matches(of: /val\(`((?:[^`]|``){1,64})`\./) {
                    schemas.insert(use.1.replacing("``", with: "`").description.exact)
                }
            }
        }
        return schemas.sorted().map(\.description)
    }

    /// - Parameter source: The scratch server with the restored backup. It may be modified.
    /// - Parameter freeBytes: The free space for the new tables on the smallest known disk.
    package func run(from source: SQLConfiguration, freeBytes: UInt64, _ progress: (String) -> Void) throws -> Result {
        var login: SQLConfiguration = source
        login.initStatements += [DataCopySessionSettings.statement, "SET SESSION innodb_strict_mode = 0"]
        let old = try SQLSession(login)
        defer { old.close() }
        let backup = TableRestoreDDLBuilder(session: old, request: request)
        let items = try backup.find()
        let bytes = items.reduce(0) { $0 + $1.bytes }
        // The rows take space twice: in the tables, and in the binlog and the replicated log.
        guard freeBytes > bytes * 2 else {
            throw DataTransferError(
                "the tables need about \(bytes * 2 >> 20) MB on each host, and this one has \(freeBytes >> 20) MB free. Make room, and try again"
            )
        }
        let session = try connect()
        defer { session.close() }
        var result = Result()
        var names: RestoredNames = RestoredNames(in: session)
        do {
            try createSchemas(items, backup, session)
            for item in items where item.isSequence {
                let name = request.newName(of: item.tableName)
                try Self.explainingFailure(of: item) {
                    try create(.sequence(name), by: try backup.definition(of: item, as: name), session)
                    try session.query("DO SETVAL(\(name.quoted), \(try backup.nextValue(of: item)), 0)")
                }
            }
            result.tables = try copyRows(of: items.filter(\.hasRows), backup, &names, session, source, progress)
        } catch {
            undo()
            guard (error as? SQLError)?.isOutcomeUnknown == true else { throw error }
            throw DataTransferError("the connection to the leader was lost during the restore. Run it again (\(error))")
        }
        // The tables are complete, so an interruption no longer drops them.
        created.withLock { $0 = [] }
        for item in items where item.isVersioned {
            guard try TableDefinition.read(item.tableName, old)?.hasHistoryByTransaction == true else { continue }
            result.notes.append("not restored: the history of \(item.tableName), which is dated by transaction ids")
        }
        let skipped = { (name: String, reason: String) in result.notes.append("not restored: \(name): \(reason)") }
        do throws(SQLError) {
            try session.create(names.makeUnique(backup.programs(skipped))) { skipped($0, $1.message) }
        } catch { result.notes.append("triggers and views are not restored: \(error)") }
        result.notes += names.notes
        do throws(SQLError) { result.notes += try missingParents(of: items, session) } catch {
            result.notes.append("cannot check whether the parent tables of the foreign keys exist: \(error)")
        }
        return result
    }

    /// Messages about foreign keys to tables that were dropped or renamed after the restored moment.
    private func missingParents(of items: [TableCatalogEntry], _ session: SQLSession) throws(SQLError) -> [String] {
        var notes: [String] = []
        for table in items.filter(\.hasRows).map({ request.newName(of: $0.tableName) }) {
            for parent in try Self.parents(of: table, session) where try !Self.exists(parent, session) {
                notes.append(
                    "warning: \(table) has a foreign key to \(parent), which does not exist, so it accepts no new rows "
                        + "that refer to it. Restore that table too")
            }
        }
        return notes
    }

    private static func parents(of table: TableName, _ session: SQLSession) throws(SQLError) -> [TableName] {
        try session.execute(
            """
            SELECT DISTINCT UNIQUE_CONSTRAINT_SCHEMA, REFERENCED_TABLE_NAME \
            FROM information_schema.REFERENTIAL_CONSTRAINTS WHERE CONSTRAINT_SCHEMA = ? AND TABLE_NAME = ?
            """, [.string(table.schema), .string(table.name)]
        ).rows.map { TableName(schema: $0[0] ?? "", name: $0[1] ?? "") }
    }

    /// Adds the object's name and a remedy to a server's refusal, which names the unfinished table at best.
    private static func explainingFailure(of item: TableCatalogEntry, _ body: () throws -> Void) throws {
        do { try body() } catch let error as SQLError where error.kind == .server {
            throw DataTransferError("cannot restore \(item.tableName): \(error). \(remedy(for: error))")
        }
    }

    static func remedy(for error: SQLError) -> String {
        let again: String = "and run `wolfscale restore` again"
        switch error.errno {
        case 1021, 1114: return "Free some disk space on the database's hosts, \(again)"
        case 1290 where error.message.contains("NO_ENGINE_SUBSTITUTION"):
            return "enforce_storage_engine forbids the table's engine. Unset it at all sites, \(again)"
        case 1047, 1205, 1213, 1290: return "Wait until `wolfscale status` reports Healthy, \(again)"
        case 1286: return "Install that storage engine on the database's hosts, \(again)"
        case 1932: return "The backup lacks its data, or this host lacks its key; `wolfscale backup check` shows which"
        default:
            return "To copy its rows by hand, start a server on the backup: `wolfscale restore --inspect --data-dir "
                + "DIRECTORY`, with the same --to or --to-gtid"
        }
    }

    private func createSchemas(
        _ items: [TableCatalogEntry], _ backup: TableRestoreDDLBuilder, _ session: SQLSession
    ) throws(SQLError) {
        for schema in Set(items.map(\.schema.exact)).sorted().map(\.description) {
            let new = request.newSchema ?? schema
            let known = try session.execute(
                "SELECT 1 FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = ?", [.string(new)])
            guard known.rows.isEmpty else { continue }
            try create(.schema(new), by: try backup.definition(ofSchema: schema, as: new), session)
        }
    }

    private func create(_ what: CreatedObject, by statement: String, _ session: SQLSession) throws(SQLError) {
        // The object is recorded first, because a signal may arrive before the server's response.
        created.withLock { $0.append(what) }
        do throws(SQLError) { try session.query(SQL(unchecked: statement)) } catch {
            // If the server refused the statement, an object of that name is not ours to drop.
            if error.kind == .server { created.withLock { $0.removeAll { $0 == what } } }
            throw error
        }
    }

    private func copyRows(
        of items: [TableCatalogEntry], _ backup: TableRestoreDDLBuilder, _ free: inout RestoredNames,
        _ session: SQLSession,
        _ source: SQLConfiguration,
        _ progress: (String) -> Void
    ) throws -> [TableResult] {
        guard !items.isEmpty else { return [] }
        var login = source
        login.initStatements += TableRowDumper.settings
        let reader = try SQLSession(login)
        defer { reader.close() }
        let writers = try ParallelRowWriter(cluster)
        self.writers.withLock { $0 = writers }
        defer { writers.close() }
        let total = items.reduce(0) { $0 + $1.bytes }
        var sent: UInt64 = 0
        var reportedAt = ContinuousClock.now
        var tables: [TableResult] = []
        var names: [Renaming] = []
        for item in items {
            let new = request.newName(of: item.tableName)
            let unfinished: TableName = account.unfinishedTable(names.count, in: new.schema)
            names.append((unfinished, new))
            var count: UInt64 = 0
            try Self.explainingFailure(of: item) {
                let shown: String = try backup.definition(of: item, as: unfinished)
                let parsed: CreateTableStatement? = CreateTableStatement(shown, of: unfinished)
                let definition: String = try parsed.map { try free.makeUnique($0, of: new) } ?? shown
                try create(.table(unfinished), by: PortableDDL.make(definition, for: session).text, session)
                let fullText: (drop: String, additions: [String])? = parsed?.fullTextSuspension
                if let fullText { try session.query(PortableDDL.make(fullText.drop, for: session)) }
                let inOrder: Bool = !definition.contains("\n  PRIMARY KEY (") || item.engine != "InnoDB"
                count = try TableRowDumper.read(item, reader, into: unfinished) { statement in
                    try writers.write(statement, to: unfinished, inOrder: inOrder)
                    sent += UInt64(statement.count)
                    guard ContinuousClock.now - reportedAt > .seconds(5) else { return }
                    reportedAt = .now
                    progress(
                        "writing \(item.tableName) into the cluster: \(sent >> 20) MB"
                            + (sent < total ? " of about \(total >> 20)" : ""))
                }
                try writers.finish()
                for addition in fullText?.additions ?? [] {
                    try session.query(PortableDDL.make(addition, for: session))
                }
            }
            tables.append(
                TableResult(table: "\(item.tableName)", restoredAs: "\(new)", rows: count, engine: item.engine))
        }
        try giveFinalNames(names, session)
        return tables
    }

    private typealias Renaming = (unfinished: TableName, final: TableName)

    /// One statement renames the tables atomically. On Galera, a table with a foreign key to a live table gets its own
    /// `ALTER TABLE`, because `RENAME TABLE` can deadlock a node with the writes to that parent. (decision 64)
    private func giveFinalNames(_ names: [Renaming], _ session: SQLSession) throws(SQLError) {
        let isGalera: Bool = try session.query("SHOW VARIABLES LIKE 'wsrep_on'").rows.first?.last == "ON"
        let own: Set<TableName> = Set(names.map(\.final) + names.map(\.unfinished))
        var children: [Renaming] = []
        for name in names where isGalera {
            if !own.isSuperset(of: try Self.parents(of: name.unfinished, session)) { children.append(name) }
        }
        let renames: [SQL] = names.filter { name in !children.contains { $0 == name } }
            .map { "\($0.unfinished.quoted) TO \($0.final.quoted)" }
        if !renames.isEmpty { try session.query("RENAME TABLE \(renames.joined(separator: ", "))") }
        for name in children {
            try session.query("ALTER TABLE \(name.unfinished.quoted) RENAME TO \(name.final.quoted)")
        }
    }

    // MARK: Rolling back

    /// Drops the objects of an unfinished restore. May be called from any thread.
    package func undo() {
        // The lock keeps the command from exiting while the signal handler is still dropping objects.
        undoing.lock()
        defer { undoing.unlock() }
        writers.withLock { $0?.close() }
        let created = created.withLock { exchange(&$0, with: []) }
        guard !created.isEmpty else { return }
        do throws(SQLError) {
            let session = try connect()
            defer { session.close() }
            for what in created.reversed() { try Self.drop(what, session) }
        } catch {
            let names = created.map { "\($0)" }.joined(separator: ", ")
            FileHandle.standardError.writeLine(
                """
                the restore is incomplete, and cannot clean up (\(error)). The leader drops the unfinished tables. \
                Remove whatever is left of these by hand: \(names)
                """)
        }
    }

    private static func drop(_ what: CreatedObject, _ session: SQLSession) throws(SQLError) {
        switch what {
        case .table(let name): try session.query("DROP TABLE IF EXISTS \(name.quoted)")
        case .sequence(let name): try session.query("DROP SEQUENCE IF EXISTS \(name.quoted)")
        case .schema(let name):
            // Somebody else may have created tables in the new schema meanwhile.
            if try isEmpty(name, session) { try session.query("DROP DATABASE IF EXISTS \(identifier: name)") }
        }
    }
}
