import ClusterCore
import Foundation
import MariaDBClient
import Platform
import Synchronization

/// Creates the tables of a copy, and writes their rows in several sessions.
///
/// Inserting into an index that exceeds the buffer pool costs a read for each row. So a large table gets its secondary
/// indexes after its rows. On a single server, the next tables are loaded meanwhile.
///
/// It has one user at a time. Only ``close()`` may be called from any thread.
package final class TableLoader: @unchecked Sendable {
    /// Called when a large table has all its rows and indexes.
    package typealias CompletionHandler = @Sendable (TableName, SQLSession) throws -> Void

    private let login: SQLConfiguration
    private let rows: ParallelRowWriter
    private let waitForNodes: (@Sendable () throws -> Void)?
    private let didLoad: CompletionHandler?
    /// The tables that were created, and have no rows yet.
    private var emptyTables: [TableName: CreateTableStatement] = [:]
    /// The column lists to which the foreign keys of the created tables refer.
    private var referenced: [TableName: [[String]]] = [:]
    /// The table whose rows are arriving. `deferred` is nil unless it is large.
    private var current: (definition: CreateTableStatement, deferred: [Int]?)?
    private let messages: Mutex<[String]> = Mutex([])
    /// The sessions that run DDL in the background.
    private let sessions: Mutex<[SQLSession]> = Mutex([])
    /// Stand-in foreign keys of two tables may have the same name, so they must not exist at the same time.
    private let standInLock: NSLock = NSLock()

    private static let attemptsMax: Int = 20

    /// - Parameter waitForNodes: Returns when the other nodes of a Galera cluster have caught up. With it, no rows are
    ///   written until all nodes have finished the DDL for a large table. (decision 64)
    package init(
        _ server: SQLConfiguration, writeOversizedRow: BulkInsertSession.OversizedRowWriter? = nil,
        waitForNodes: (@Sendable () throws -> Void)? = nil, didLoad: CompletionHandler? = nil
    ) throws(SQLError) {
        var login: SQLConfiguration = server
        login.initStatements += [DataCopySessionSettings.statement, DataCopySessionSettings.definitions]
        (self.login, self.waitForNodes, self.didLoad) = (login, waitForNodes, didLoad)
        rows = try ParallelRowWriter(server, writeOversizedRow: writeOversizedRow)
    }

    /// Messages about definitions that could not be reproduced exactly.
    package var notes: [String] { messages.withLock { $0 } }

    /// Creates tables and sequences. Throws at the first that the server rejects, because its rows would be lost.
    package func create(_ creations: [NonTableSchemaObject]) throws {
        if creations.isEmpty { return }
        let session: SQLSession = try SQLSession(login)
        defer { session.close() }
        let parsed: [(creation: NonTableSchemaObject, table: CreateTableStatement?)] = creations.map {
            ($0, CreateTableStatement($0))
        }
        // Sequences come first, because a column's default may name one.
        for (creation, table) in parsed.filter({ $0.table == nil }) + parsed.filter({ $0.table != nil }) {
            do throws(SQLError) {
                for setting in creation.settings { try session.query(setting) }
                try execute(table?.creations ?? [[creation.statement]], for: table, session)
            } catch {
                guard error.kind == .server else { throw error }
                throw DataTransferError("this cluster does not accept \(creation.name): \(error.redactedMessage)")
            }
            guard let table else { continue }
            emptyTables[table.table] = table
            for case (let parent, let columns)? in table.foreignKeys.map(\.parent) {
                referenced[parent, default: []].append(columns)
            }
        }
    }

    /// Queues a statement of ``TableRowDumper``. Those for one table must follow each other.
    package func write(_ statement: [UInt8]) throws {
        do { try queue(statement) } catch { throw namingTable(in: error) }
    }

    private func queue(_ statement: [UInt8]) throws {
        let table: TableName? = RowStatement.table(of: statement)
        if table != current?.definition.table {
            try endTable()
            if let definition = table.flatMap({ emptyTables.removeValue(forKey: $0) }) {
                try beginTable(definition, isLarge: RowStatement.isFull(statement))
            }
        }
        try rows.write(statement, to: table, inOrder: current?.definition.storesRowsAsWritten ?? false)
    }

    /// Waits until all rows so far are committed, and their indexes are built.
    package func finish() throws {
        do {
            try endTable()
            try rows.finish()
        } catch { throw namingTable(in: error) }
    }

    /// Most errors of an INSERT do not name its table. Callers still decide by the error's number.
    private func namingTable(in error: any Error) -> any Error {
        guard var refusal = error as? SQLError, refusal.kind == .server, let table = rows.failedTable else {
            return error
        }
        refusal.message = "in the table \(table): \(refusal.redactedMessage)"
        return refusal
    }

    /// Aborts all writes.
    package func close() {
        rows.close()
        sessions.withLock { for session in $0 { session.interrupt() } }
    }

    private func beginTable(_ definition: CreateTableStatement, isLarge: Bool) throws {
        let deferred: [Int]? =
            isLarge ? definition.deferrableIndexes(referenced: referenced[definition.table] ?? []) : nil
        current = (definition, deferred)
        let replacement: String? = deferred.flatMap { $0.isEmpty ? nil : definition.replacement(without: $0) }
        let statements: [String] = [replacement, definition.fullTextSuspension?.drop].compactMap(\.self)
        if statements.isEmpty { return }
        try queueDDL(on: definition) { session in
            for statement in statements { try Self.execute(statement, session) }
        }
    }

    private func endTable() throws {
        guard let (definition, deferred) = current.take() else { return }
        let fullText: [String] = definition.fullTextSuspension?.additions ?? []
        if deferred == nil, fullText.isEmpty { return }
        try queueDDL(on: definition) { [self] session in
            if let deferred, !deferred.isEmpty {
                try execute(definition.completions(adding: deferred), for: definition, session)
            }
            for statement in fullText { try Self.execute(statement, session) }
            if deferred != nil { try didLoad?(definition.table, session) }
        }
    }

    private func queueDDL(on definition: CreateTableStatement, _ body: @escaping @Sendable (SQLSession) throws -> Void)
        throws
    {
        let table: TableName = definition.table
        let parents: Set<TableName> = Set(definition.foreignKeys.compactMap { $0.parent?.table })
        try rows.runDDL(on: table, parents: parents, excluding: waitForNodes == nil ? .sameTable : .allTables) {
            [self] in
            let session: SQLSession = try SQLSession(login)
            sessions.withLock { $0.append(session) }
            defer {
                sessions.withLock { $0.removeAll { $0 === session } }
                session.close()
            }
            try session.query("USE \(identifier: table.schema)")
            do { try body(session) } catch { throw DataTransferError("cannot load the table \(table): \(error)") }
            try waitForNodes?()
        }
    }

    /// Runs the first of the alternatives whose first statement the server accepts.
    private func execute(_ alternatives: [[String]], for table: CreateTableStatement?, _ session: SQLSession)
        throws(SQLError)
    {
        let hasStandIns: Bool = alternatives[0].count > 1
        if hasStandIns { standInLock.lock() }
        defer { if hasStandIns { standInLock.unlock() } }
        for (number, statements) in alternatives.enumerated() {
            do throws(SQLError) { try Self.execute(statements[0], session) } catch {
                guard error.kind == .server, number < alternatives.count - 1 else { throw error }
                guard let table, !table.implicitIndexes.isEmpty else { continue }
                let note: String = "which indexes of \(table.table) belong to foreign keys: \(error.redactedMessage)"
                messages.withLock { $0.append(note) }
                continue
            }
            for statement in statements.dropFirst() { try Self.execute(statement, session) }
            return
        }
    }

    /// DDL on two tables that a foreign key connects can deadlock.
    private static func execute(_ statement: String, _ session: SQLSession) throws(SQLError) {
        for attempt in 1...attemptsMax {
            do throws(SQLError) {
                try session.query(PortableDDL.make(statement, for: session))
                return
            } catch {
                guard error.isTransactionConflict, attempt < attemptsMax else { throw error }
            }
        }
    }
}
