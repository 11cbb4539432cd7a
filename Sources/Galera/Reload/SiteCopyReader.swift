import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Synchronization

/// Reads all that a Galera node holds, as of one transaction, without locks.
///
/// It has one user at a time. Only ``interrupt()`` may be called from any thread.
final class SiteCopyReader: @unchecked Sendable {
    let position: GTIDPosition
    private let session: SQLSession
    private let snapshot: SQLSession
    private let definitions: Definitions
    private let volatile: VolatileTables

    /// Opens the snapshot.
    init(_ login: SQLConfiguration, volatile: VolatileTables = VolatileTables()) throws {
        var login = login
        login.connectTimeout = .seconds(5)
        login.initStatements.append(DataCopySessionSettings.statement)
        self.volatile = volatile
        session = try SQLSession(login)
        // With fewer privileges, the server silently hides triggers and events.
        try AccountPrivileges.require(.send, session)
        (snapshot, position, definitions) = try Self.begin(session)
    }

    func interrupt() { for session in [session, snapshot] { session.interrupt() } }

    private static let attemptsMax = 10
    /// The rows of these engines belong to other tables or servers. Inserting them would duplicate them there.
    private static let enginesWithoutRows: Set = ["MRG_MyISAM", "FEDERATED", "SPIDER"]

    private struct Definitions: Equatable {
        var databases: [NonTableSchemaObject]
        var tables: [TableCatalogEntry]
        var creations: [NonTableSchemaObject]
        var programs: [NonTableSchemaObject]
        var events: [NonTableSchemaObject]
        var accounts: [NonTableSchemaObject]
        var grantTables: GrantTables
        /// The objects that could not be read, each with the error.
        var notes: [String]

        static func == (a: Self, b: Self) -> Bool {
            a.databases == b.databases && a.tables.map(\.identity) == b.tables.map(\.identity)
                && a.creations.elementsEqual(b.creations, by: isSameTable)
                && a.programs == b.programs && a.events == b.events && a.accounts == b.accounts
                && a.grantTables == b.grantTables
        }
    }

    /// Reads the whole site, and passes each frame to `send`, which may block.
    func run(_ send: (SiteCopyFrame) throws -> Void) throws {
        defer { for session in [session, snapshot] { session.close() } }
        let bytes = definitions.tables.reduce(0) { $0 + $1.bytes }
        let beginning = SiteCopyHeader(
            position: GTIDState(position.gtids), bytes: bytes, grantTables: definitions.grantTables)
        try send(.beginning(beginning))
        // Accounts come first, because later objects name them as definers.
        try send(.objects(definitions.accounts.filter { $0.statement.hasPrefix("CREATE") }))
        try send(.objects(definitions.databases))
        try send(.objects(definitions.creations))
        let sequences = try definitions.tables.filter(\.isSequence).map { table throws(SQLError) in
            let next = try session.query("SELECT next_not_cached_value FROM \(table.quoted)").scalar ?? "1"
            return NonTableSchemaObject(
                name: "sequence \(table.schema).\(table.name)", statement: "DO SETVAL(\(table.quoted), \(next), 0)")
        }
        try readRows(send)
        try send(.objects(sequences + definitions.programs + definitions.events))
        try send(.objects(definitions.accounts.filter { !$0.statement.hasPrefix("CREATE") }))
        try send(.end(notes: definitions.notes))
    }

    /// DDL on a table that is yet to be read fails the copy, so the tables that are quick to read or likely to change
    /// come first. So do those outside InnoDB, which the snapshot does not cover.
    private func readRows(_ send: (SiteCopyFrame) throws -> Void) throws {
        func rank(_ table: TableCatalogEntry) -> (Int, UInt64) {
            (volatile.contains(table) || table.engine != "InnoDB" ? 0 : 1, table.bytes)
        }
        let tables = zip(definitions.tables.filter { !$0.isView }, definitions.creations)
            .filter { table, _ in table.hasRows && !Self.enginesWithoutRows.contains(table.engine) }
        let watchdog = AbortedReadWatchdog(snapshot, login: session.configuration)
        defer {
            snapshot.close()
            watchdog.stop()
        }
        try snapshot.query("SAVEPOINT unlocked")
        for (table, creation) in tables.sorted(by: { rank($0.0) < rank($1.0) }) {
            do {
                try TableRowDumper.read(table, snapshot, into: table.quoted) {
                    try send(table.engine == "InnoDB" ? .rows($0) : .localRows($0))
                }
                // The server does not report every change, such as an instant ALTER or two tables that swap names.
                guard try table.isCurrent(session), Self.isSameTable(creation, try Self.creation(of: table, session))
                else { throw SQLError(kind: .client, message: "it was altered or replaced during the copy") }
                // This releases the table's metadata lock, over which later DDL would abort the snapshot.
                try snapshot.query("ROLLBACK TO SAVEPOINT unlocked")
            } catch let error as SQLError {
                volatile.insert(table)
                throw DataTransferError("cannot copy the table \(table.description): \(error)")
            }
        }
    }

    /// Compares two CREATE TABLE statements without their AUTO_INCREMENT counters, which change constantly.
    private static func isSameTable(_ a: NonTableSchemaObject, _ b: NonTableSchemaObject) -> Bool {
        if a.statement == b.statement { return true }
        let counter = /\ AUTO_INCREMENT=[0-9]+/
        return a.statement.replacing(counter, with: "") == b.statement.replacing(counter, with: "")
    }

    // MARK: Definitions

    /// Opens the snapshot. It does not cover definitions, so they are read before and after, until both reads agree.
    private static func begin(_ session: SQLSession) throws -> (SQLSession, GTIDPosition, Definitions) {
        let login = session.configuration
        var before = try definitions(session)
        for _ in 0..<Self.attemptsMax {
            // With binary logging, a Galera node keeps metadata locks after ROLLBACK TO SAVEPOINT.
            let settings = TableRowDumper.settings + ["SET SESSION sql_log_bin = 0"]
            let snapshot = try SQLSession.snapshot(login, settings: settings)
            guard let position = try ConsistentReadSession.position(of: snapshot, mayRaisePacketLimit: true) else {
                throw DataTransferError(
                    "\(login.address) does not report its binlog position; set log_bin and log_slave_updates there"
                )
            }
            let after = try definitions(session)
            if after == before { return (snapshot, position, after) }
            snapshot.close()
            before = after
        }
        throw DataTransferError(
            "tables are created or altered at \(login.address) all the time; try again when that has ended")
    }

    private static func definitions(_ session: SQLSession) throws(SQLError) -> Definitions {
        var found: [String] = []
        var reader = SchemaObjectReader(source: session, includes: { !SystemSchemasAndAccounts.isDatabase($0) }) {
            name, error in
            found.append("\(name): \(error.message)")
        }
        reader.replacesAccounts = true
        reader.keepsDatabaseCollations = true
        let tables = try TableCatalogEntry.all(session)
        return Definitions(
            databases: try databases(session), tables: tables,
            creations: try tables.filter { !$0.isView }.map { table throws(SQLError) in
                try creation(of: table, session)
            },
            programs: try reader.programs(), events: try reader.events().map(Self.disabled),
            accounts: try reader.accounts().filter { $0.user != session.configuration.user },
            grantTables: try GrantTables(readFrom: session, except: session.configuration.user), notes: found)
    }

    /// Marks an event DISABLE ON SLAVE, as MariaDB's replication does, so that it runs only at the primary site.
    static func disabled(_ event: NonTableSchemaObject) -> NonTableSchemaObject {
        var event = event
        // Only the text outside of backticks can hold the status.
        var parts: [String] = event.statement.fields(separatedBy: "`")
        for index in stride(from: 0, to: parts.count, by: 2) {
            guard let status = parts[index].firstMatch(of: /PRESERVE (ENABLE|DISABLE)\b/) else { continue }
            if status.1 == "ENABLE" { parts[index].replaceSubrange(status.range, with: "PRESERVE DISABLE ON SLAVE") }
            break
        }
        event.statement = parts.joined(separator: "`")
        return event
    }

    private static func databases(_ session: SQLSession) throws(SQLError) -> [NonTableSchemaObject] {
        try session.applicationDatabases().map { name throws(SQLError) in
            let shown = try session.query("SHOW CREATE DATABASE \(identifier: name)").rows.first ?? []
            return NonTableSchemaObject(name: "database \(name)", statement: (shown.count > 1 ? shown[1] : nil) ?? "")
        }
    }

    private static func creation(of table: TableCatalogEntry, _ session: SQLSession) throws(SQLError)
        -> NonTableSchemaObject
    {
        NonTableSchemaObject(
            name: "table \(table.schema).\(table.name)",
            statement: try ShowCreateTableReader.read(table.quoted, isSequence: table.isSequence, session),
            // The defaults of TIMESTAMP columns were read in UTC.
            settings: ["USE \(identifier: table.schema)", "SET SESSION time_zone = '+00:00'"])
    }
}

/// The tables on which earlier copies have failed, usually because of DDL.
final class VolatileTables: Sendable {
    private let names: Mutex<Set<TableName>> = Mutex([])

    func contains(_ table: TableCatalogEntry) -> Bool { names.withLock { $0.contains(table.tableName) } }
    func insert(_ table: TableCatalogEntry) { names.withLock { _ = $0.insert(table.tableName) } }
}
