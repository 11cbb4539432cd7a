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
    private let snapshotGuard: SnapshotGuard
    let definitions: SiteDefinitions
    /// Messages about what cannot be read or reproduced.
    let notes: [String]
    private let timeZones: TimeZoneTables?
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
        let limits: [String] = try SiteCopyLimits.ofTables(session)
        // The snapshot does not cover these tables. Rows that were read after it could come again from the log.
        timeZones = try TimeZoneTables(readFrom: session)
        (snapshot, snapshotGuard, position, definitions) = try Self.begin(session)
        notes = definitions.notes + limits
    }

    func interrupt() { for session in [session, snapshot] { session.interrupt() } }

    private static let attemptsMax = 10

    func close() {
        for session in [session, snapshot] { session.close() }
        snapshotGuard.end()
    }

    var header: SiteCopyHeader {
        SiteCopyHeader(
            position: GTIDState(position.gtids), bytes: definitions.bytes, grantTables: definitions.grantTables,
            timeZones: timeZones)
    }

    /// Reads the whole site, and passes each frame to `send`, which may block.
    func run(_ send: (SiteCopyFrame) throws -> Void) throws {
        defer { close() }
        try send(.beginning(header))
        // Accounts come first, because later objects name them as definers.
        try send(.objects(definitions.accounts.filter(\.createsAccount)))
        try send(.objects(definitions.databases))
        try send(.objects(definitions.creations))
        let sequences: [NonTableSchemaObject] = try sequenceValues()
        try forEachTable { table, _, snapshot in
            try TableRowDumper.read(table, snapshot, into: table.tableName) {
                try send(table.engine == "InnoDB" ? .rows($0) : .localRows($0))
            }
        }
        try send(.objects(sequences + definitions.programs + definitions.events))
        try send(.objects(definitions.accounts.filter { !$0.createsAccount }))
        try send(.end(notes: notes))
    }

    func sequenceValues() throws(SQLError) -> [NonTableSchemaObject] { try definitions.sequenceValues(session) }

    /// Lets `read` query each table in the snapshot, and then closes the snapshot.
    ///
    /// DDL on a table that is yet to be read fails the copy, so the tables that are quick to read or likely to change
    /// come first. So do those outside InnoDB, which the snapshot does not cover.
    func forEachTable(_ read: (TableCatalogEntry, _ creation: NonTableSchemaObject, SQLSession) throws -> Void) throws {
        func rank(_ table: TableCatalogEntry) -> (Int, UInt64) {
            (volatile.contains(table.tableName) || table.engine != "InnoDB" ? 0 : 1, table.bytes)
        }
        defer {
            snapshot.close()
            snapshotGuard.end()
        }
        try snapshot.query("SAVEPOINT unlocked")
        for (table, creation) in definitions.tablesWithRows.sorted(by: { rank($0.0) < rank($1.0) }) {
            do {
                try read(table, creation, snapshot)
                // The server does not report every change, such as an instant ALTER or two tables that swap names.
                guard try table.isCurrent(session),
                    SiteDefinitions.isSameTable(creation, try SiteDefinitions.creation(of: table, session))
                else { throw SQLError(kind: .client, message: "the table was altered or replaced during the copy") }
                // This releases the table's metadata lock, over which later DDL would abort the snapshot.
                try snapshot.query("ROLLBACK TO SAVEPOINT unlocked")
            } catch let error as SQLError {
                volatile.insert(table.tableName)
                let prefix: String = "cannot copy the table \(table.description): "
                if error.isDamage { throw DataTransferError(prefix + "\(error.advisingRepair(of: table, session))") }
                throw TransientCopyError(prefix + "\(snapshotGuard.explaining(error))")
            }
        }
    }

    /// Opens the snapshot. It does not cover definitions, so they are read before and after, until both reads agree.
    private static func begin(_ session: SQLSession) throws -> (
        SQLSession, SnapshotGuard, GTIDPosition, SiteDefinitions
    ) {
        let login = session.configuration
        var before = try SiteDefinitions(session)
        var implicit: ImplicitIndexCache = try ImplicitIndexCache(login)
        defer { implicit.close() }
        for _ in 0..<Self.attemptsMax {
            try implicit.annotate(&before)
            // With binary logging, a Galera node keeps metadata locks after ROLLBACK TO SAVEPOINT.
            let settings = TableRowDumper.settings + ["SET SESSION sql_log_bin = 0, idle_transaction_timeout = 86400"]
            let snapshot = try SQLSession.snapshot(login, settings: settings)
            let snapshotGuard: SnapshotGuard = try SnapshotGuard(snapshot)
            guard let position = try ConsistentReadSession.position(of: snapshot, mayRaisePacketLimit: true) else {
                throw DataTransferError(
                    "\(login.address) does not report its binlog position; set log_bin and log_slave_updates there"
                )
            }
            var after = try SiteDefinitions(session)
            if after == before {
                try implicit.annotate(&after)
                return (snapshot, snapshotGuard, position, after)
            }
            snapshot.close()
            snapshotGuard.end()
            before = after
        }
        throw TransientCopyError(
            "tables are created or altered at \(login.address) all the time; try again when that has ended")
    }
}

/// Probes each version of a table for implicit indexes only once.
private struct ImplicitIndexCache {
    private let probe: ImplicitIndexProbe
    private var results: [ExactText: Result<[String], SQLError>] = [:]

    init(_ login: SQLConfiguration) throws(SQLError) { probe = try ImplicitIndexProbe(login) }

    func close() { probe.close() }

    mutating func annotate(_ definitions: inout SiteDefinitions) throws {
        var unknown: [(table: String, reason: String)] = []
        for (index, (entry, creation)) in definitions.createdTables.enumerated() {
            guard let table = CreateTableStatement(creation) else { continue }
            let key: ExactText = "\(entry.identity) \(SiteDefinitions.comparable(creation))"
            let result: Result<[String], SQLError> =
                results[key] ?? Result { () throws(SQLError) in try probe.indexes(of: table) }
            results[key] = result
            switch result {
            case .success(let names): definitions.creations[index].implicitIndexes = names.isEmpty ? nil : names
            case .failure(let error) where error.kind == .server: unknown.append((entry.description, error.message))
            // Galera disconnects a session that is in the way of DDL.
            case .failure(let error):
                throw TransientCopyError("cannot inspect the table \(entry.description): \(error)")
            }
        }
        guard let first = unknown.first else { return }
        let tables: String = first.table + (unknown.count > 1 ? " and \(unknown.count - 1) more tables" : "")
        definitions.notes.append("which indexes of \(tables) belong to foreign keys: \(first.reason)")
    }
}

/// The tables on which earlier copies have failed, usually because of DDL.
final class VolatileTables: Sendable {
    private let names: Mutex<Set<TableName>> = Mutex([])

    func contains(_ table: TableName) -> Bool { names.withLock { $0.contains(table) } }
    func insert(_ table: TableName) { names.withLock { _ = $0.insert(table) } }
}
