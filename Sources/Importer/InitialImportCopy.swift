import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Platform
import Probes

/// Copies the source's data with several parallel `mariadb-dump` processes that all see the same snapshot.
///
/// They start during a brief global read lock on the source. Each reports its binlog position, which reveals one that
/// started too late.
struct InitialImportCopy {
    let settings: ImportWorker.Settings
    let scope: ImportDatabaseFilter
    let programs: ImportSubprocesses
    let progress: ImportProgress

    private static let streams = 4
    /// The limit for acquiring the source's global read lock, and again for holding it. Both block its clients.
    private static let lockSeconds = 2

    /// Copies tables, programs and accounts. Records in `state` the databases, and the position from which to follow
    /// the source.
    func run(_ state: inout ImportStateTable.State, _ leader: SQLSession) throws {
        let session = try SQLSession(settings.source)
        defer { session.close() }
        // Drop the databases of an earlier, interrupted copy.
        for name in state.record.databases { try leader.query("DROP DATABASE IF EXISTS \(identifier: name)") }
        let databases = try session.applicationDatabases().filter(scope.includes)
        state.record.databases = databases
        try ImportStateTable.update(state.record, leader)
        let tables = try self.tables(session)
        progress.update { $0.totalBytes = tables.reduce(0) { $0 + $1.bytes } }
        state.position = try copy(tables, databases, session)
        guard try self.tables(session).map(\.identity) == tables.map(\.identity) else {
            throw DataTransferError(
                """
                tables were created, altered or dropped at the source during the copy; it begins again. Avoid DDL \
                statements there until the copy has finished
                """)
        }
        try correctDefaults(from: session, at: leader)
        progress.update { $0.step = "copying triggers, routines, views and accounts" }
        try SchemaObjectImporter(source: session, settings.administration, scope, progress).copyAll()
        state.copyEnd = try ImportSourceServer.position(session)
    }

    /// `mariadb-dump` writes each four-byte character in a column's default as `?`.
    private func correctDefaults(from source: SQLSession, at leader: SQLSession) throws(SQLError) {
        let copied: Set<TableName> = Set(try tables(source).filter(\.hasRows).map(\.tableName))
        let suspects: SQL = """
            SELECT TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME FROM information_schema.COLUMNS \
            WHERE DATA_TYPE IN ('char', 'varchar') AND COLUMN_DEFAULT LIKE \(value: "'%?%'")
            """
        for row in try source.query(suspects).rows {
            let (table, column) = (TableName(schema: row[0] ?? "", name: row[1] ?? ""), SQL(identifier: row[2] ?? ""))
            guard copied.contains(table),
                let exact = try ShowCreateTableReader.value(
                    of: .defaultValue(column: column), in: table.quoted, source),
                exact.unicodeScalars.contains(where: { $0.value > 0xFFFF })
            else { continue }
            try leader.query("ALTER TABLE \(table.quoted) ALTER \(column) SET DEFAULT \(value: exact)")
        }
    }

    // MARK: Tables

    private func tables(_ session: SQLSession) throws(SQLError) -> [TableCatalogEntry] {
        try TableCatalogEntry.all(session).filter { scope.includes($0.schema) }
    }

    /// Copies the rows of tables with FLOAT columns, which `mariadb-dump` would round to six digits.
    func copyRows(of tables: [TableCatalogEntry], from snapshot: SQLSession) throws {
        var login = settings.cluster
        login.initStatements.append("SET SESSION autocommit = 1")
        // Cancelling an import does not interrupt this session, so retries would delay `import abort`.
        let writer = try BulkInsertSession(login, attemptsMax: 1)
        defer { writer.close() }
        try snapshot.query("SET SESSION character_set_results = binary")
        for table in tables {
            try TableRowDumper.read(table, snapshot, into: table.tableName, withHistory: false) { statement in
                try writer.write(statement)
                progress.update { $0.copiedBytes += UInt64(statement.count) }
            }
            guard table.isVersioned else { continue }
            progress.note("the history of \(table.description) was left out, because it has FLOAT columns")
        }
    }

    /// Balances the tables over `count` streams: largest first, each to the stream with the fewest bytes.
    static func divide(_ tables: [TableCatalogEntry], into count: Int) -> [[TableCatalogEntry]] {
        var parts = [[TableCatalogEntry]](repeating: [], count: count)
        var sums = [UInt64](repeating: 0, count: count)
        for table in tables.sorted(by: { ($1.bytes, $0.schema, $0.name) < ($0.bytes, $1.schema, $1.name) }) {
            let least = sums.indices.min { (sums[$0], $0) < (sums[$1], $1) } ?? 0
            parts[least].append(table)
            sums[least] += table.bytes + 1
        }
        return parts.filter { !$0.isEmpty }
    }

    /// Copies the tables, and returns the source's GTID position at the snapshot.
    private func copy(_ tables: [TableCatalogEntry], _ databases: [String], _ session: SQLSession) throws
        -> GTIDPosition
    {
        // There is always a first stream, because it also creates the databases that have no tables.
        var parts = Self.divide(tables.filter { !$0.isView }, into: Self.streams)
        if parts.isEmpty { parts = [[]] }
        // MariaDB can dump the history of system-versioned tables since 10.11.
        let keepsHistory = (ServerVersion(session.serverVersion)?.series).map { $0 >= .init(10, 11) } ?? false
        let query: SQL = "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.COLUMNS WHERE DATA_TYPE = 'float'"
        let floatTables = Set(try session.query(query).rows.map { TableName(schema: $0[0] ?? "", name: $0[1] ?? "") })
        func hasFloats(_ table: TableCatalogEntry) -> Bool {
            !table.isView && floatTables.contains(table.tableName)
        }
        let commands = try parts.enumerated().map { index, part -> [String] in
            let own = Set(part.map(\.description.exact))
            let options = try programs.dumpOptions(
                "stream-\(index)", leavingOut: tables.map(\.description).filter { !own.contains($0.exact) },
                leavingOutRows: part.filter(hasFloats).map(\.description))
            let names = databases.filter { name in index == 0 || part.contains { $0.schema.exact == name.exact } }
            return [
                "mariadb-dump", options, "--single-transaction", "--master-data=2", "--skip-lock-tables",
                "--skip-add-locks", "--hex-blob", "--skip-disable-keys", "--skip-triggers",
            ] + (keepsHistory ? ["--dump-history", "--databases"] : ["--databases"]) + ["--"] + names
        }
        let (offset, position, snapshot, dumps) = try begin(commands, session)
        defer { snapshot.close() }
        for dump in dumps { try dump.loading.join() }
        guard try dumps.allSatisfy({ try $0.header.join().offset == offset }) else {
            throw DataTransferError(
                """
                the source was too busy to begin all parts of the copy at once; if this repeats, import when fewer \
                clients write
                """)
        }
        try copyRows(of: tables.filter(hasFloats), from: snapshot)
        return position
    }

    /// Starts the dumps under a global read lock. Returns the source's binlog position, and a snapshot at that
    /// position.
    private func begin(
        _ commands: [[String]], _ session: SQLSession
    ) throws -> (offset: String, GTIDPosition, snapshot: SQLSession, [DumpLoadPipeline]) {
        progress.update { $0.step = "waiting for a lock at the source" }
        try session.query("SET SESSION lock_wait_timeout = \(Self.lockSeconds)")
        do throws(SQLError) { try session.query("FLUSH TABLES WITH READ LOCK") } catch {
            throw DataTransferError(
                """
                a long statement at the source keeps the copy from beginning: \(error.redactedMessage). Find it with \
                SHOW PROCESSLIST there, and let it finish
                """)
        }
        defer {
            // If UNLOCK fails, closing the session releases the lock.
            do throws(SQLError) { try session.query("UNLOCK TABLES") } catch { session.close() }
        }
        let position = try ImportSourceServer.position(session)
        let row = try session.query("SHOW MASTER STATUS").rows.first ?? []
        guard row.count > 1, let file = row[0], let offset = row[1] else {
            throw DataTransferError("the source does not report its binlog position; check that log_bin is on there")
        }
        let snapshot = try ImportSourceServer.snapshot(settings.source)
        let dumps = try commands.map { try DumpLoadPipeline($0, programs, progress) }
        let deadline = ContinuousClock.now + .seconds(Self.lockSeconds)
        while !dumps.allSatisfy({ $0.header.isFinished() }), ContinuousClock.now < deadline { usleep(5_000) }
        progress.update { $0.step = "copying" }
        return ("\(file):\(offset)", position, snapshot, dumps)
    }
}

/// Pipes the output of one `mariadb-dump` into a `mariadb` client that is connected to the cluster.
private struct DumpLoadPipeline {
    /// Reads the start of the dump, until that reports the binlog position of its snapshot as `file:offset`.
    let header: OneShotThread<(bytes: [UInt8], offset: String?)>
    /// Writes the whole dump to the cluster, once the header has been read.
    let loading: OneShotThread<Void>

    init(_ command: [String], _ programs: ImportSubprocesses, _ progress: ImportProgress) throws {
        let (dump, output) = try programs.startReading(command)
        header = OneShotThread("import-copy") {
            var bytes: [UInt8] = []
            while bytes.count < 1 << 20, case let chunk = try output.read(upTo: 1 << 16), !chunk.isEmpty {
                bytes += chunk
                let text = String(decoding: bytes, as: UTF8.self)
                if let match = text.firstMatch(of: /MASTER_LOG_FILE='([^']+)', MASTER_LOG_POS=([0-9]+);/) {
                    return (bytes, "\(match.1):\(match.2)")
                }
            }
            return (bytes, nil)
        }
        loading = OneShotThread("import-copy") { [header] in
            defer { output.close() }
            var chunk = try header.join().bytes
            var children = [dump]
            do {
                let (client, input) = try programs.startClient()
                defer { input.close() }
                children.append(client)
                while !chunk.isEmpty {
                    try input.write(chunk)
                    progress.update { $0.copiedBytes += UInt64(chunk.count) }
                    chunk = try output.read(upTo: 1 << 18)
                }
            } catch {
                for child in children { programs.end(child) }
                throw error is BlockingFileDescriptor.Failure
                    ? DataTransferError("the copy failed: \(programs.lastError)") : error
            }
            try programs.finish(children)
        }
    }
}

/// Imports accounts, triggers, routines, views and events. Rejected objects are reported without failing the import.
struct SchemaObjectImporter {
    let source: SQLSession
    /// A session with administrative privileges on the leader.
    let cluster: SQLSession
    let scope: ImportDatabaseFilter
    let progress: ImportProgress

    init(
        source: SQLSession, _ administration: SQLConfiguration, _ scope: ImportDatabaseFilter,
        _ progress: ImportProgress
    )
        throws
    {
        (self.source, self.scope, self.progress) = (source, scope, progress)
        cluster = try SQLSession(administration)
        try ImportStateTable.requireLeader(cluster)
    }

    private var reader: SchemaObjectReader { SchemaObjectReader(source: source, includes: scope.includes, note: note) }

    func copyAll() throws(SQLError) {
        var items: [NonTableSchemaObject] = []
        if scope.databases == nil {
            items = try reader.accounts { statement, name throws(SQLError) in
                if try existsDifferently(statement, name) {
                    progress.note("\(name) exists in the cluster already, and keeps its password there")
                }
            }
        }
        items += try reader.programs()
        try cluster.create(items, note: note)
    }

    /// Creates the source's scheduled events, which then start to run in the cluster.
    func copyEvents() throws(SQLError) {
        try cluster.create(reader.events(), note: note)
    }

    private func note(_ name: String, _ error: SQLError) {
        progress.note("not taken over: \(name): \(error.redactedMessage). Create it in the cluster by hand")
    }

    private func existsDifferently(_ statement: String, _ name: SQL) throws(SQLError) -> Bool {
        do throws(SQLError) {
            return try cluster.query("SHOW CREATE USER \(name)").scalar != statement
        } catch {
            // A server error means that the cluster has no such account.
            guard error.kind == .server else { throw error }
            return false
        }
    }
}
