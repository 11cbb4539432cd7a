import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Orphans
import Platform
import Synchronization

/// Reads all that a Galera node holds, as of one transaction, without locks.
///
/// It has one user at a time. Only ``interrupt()`` and ``read(_:in:isLastRead:_:)`` may be called from any thread.
final class SiteCopyReader: @unchecked Sendable {
    let position: GTIDPosition
    private let session: SQLSession
    /// Guards ``session`` while several snapshots are read.
    private let sessionLock: NSLock = NSLock()
    /// One or more sessions that see the same rows.
    let snapshots: [SQLSession]
    private let snapshotGuard: SnapshotGuard
    let definitions: SiteDefinitions
    /// Messages about what cannot be read or reproduced.
    let notes: [String]
    private let timeZones: TimeZoneTables?
    private let volatile: VolatileTables
    private let isInterrupted: Atomic<Bool> = Atomic(false)

    /// Opens the snapshot.
    ///
    /// - Parameter sessions: How many ``snapshots`` are wanted. A node that is busy, or short of connections, gets fewer.
    init(_ login: SQLConfiguration, volatile: VolatileTables = VolatileTables(), sessions: Int = 1) throws {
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
        (snapshots, snapshotGuard, position, definitions) = try Self.begin(session, sessions: sessions)
        notes = definitions.notes + limits
    }

    func interrupt() {
        isInterrupted.store(true, ordering: .relaxed)
        for session in [session] + snapshots { session.interrupt() }
    }

    private static let attemptsMax = 10

    func close() {
        for session in [session] + snapshots { session.close() }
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

    func cascadingKeys() throws(SQLError) -> [CascadingForeignKey] {
        try TableDefinitionCache.readCascadingKeys(session)
    }

    /// DDL on a table that is yet to be read fails the copy, so the tables that are quick to read or likely to change
    /// come first. So do those outside InnoDB, which the snapshot does not cover.
    var tablesInReadingOrder: [SiteDefinitions.CreatedTable] {
        let ranked: [(rank: (Int, UInt64), table: SiteDefinitions.CreatedTable)] = definitions.tablesWithRows.map {
            ((volatile.contains($0.entry.tableName) || $0.entry.engine != "InnoDB" ? 0 : 1, $0.entry.bytes), $0)
        }
        return ranked.sorted { $0.rank < $1.rank }.map(\.table)
    }

    /// Lets `read` query each table in the snapshot, and then closes the snapshot.
    func forEachTable(_ read: (TableCatalogEntry, _ creation: NonTableSchemaObject, SQLSession) throws -> Void) throws {
        defer {
            for snapshot in snapshots { snapshot.close() }
            snapshotGuard.end()
        }
        for table in tablesInReadingOrder {
            try self.read(table, in: snapshots[0]) { try read(table.entry, table.creation, snapshots[0]) }
        }
    }

    /// Lets `body` query one table in one of the ``snapshots``. What it has read counts only if this returns, and if the
    /// table's last read has too.
    func read(
        _ created: SiteDefinitions.CreatedTable, in snapshot: SQLSession, isLastRead: Bool = true,
        _ body: () throws -> Void
    ) throws {
        let table: TableCatalogEntry = created.entry
        do {
            try body()
            // The server does not report every change, such as an instant ALTER or two tables that swap names.
            guard try !isLastRead || isCurrent(created) else {
                throw SQLError(kind: .client, message: "the table was altered or replaced during the copy")
            }
            // This releases the table's metadata lock, over which later DDL would abort the snapshot.
            try snapshot.query("ROLLBACK TO SAVEPOINT unlocked")
        } catch let error as SQLError {
            if !isInterrupted.load(ordering: .relaxed) { volatile.insert(table.tableName) }
            let prefix: String = "cannot copy the table \(table.description): "
            if error.isDamage { throw DataTransferError(prefix + "\(error.advisingRepair(of: table, session))") }
            throw TransientCopyError(prefix + "\(snapshotGuard.explaining(error))")
        }
    }

    private func isCurrent(_ table: SiteDefinitions.CreatedTable) throws -> Bool {
        try sessionLock.withLock {
            try table.entry.isCurrent(session)
                && SiteDefinitions.isSameTable(table.creation, try SiteDefinitions.creation(of: table.entry, session))
        }
    }

    private static func openSnapshots(_ count: Int, _ server: SQLConfiguration) throws(SQLError) -> [SQLSession] {
        var login: SQLConfiguration = server
        // With binary logging, a Galera node keeps metadata locks after ROLLBACK TO SAVEPOINT.
        login.initStatements +=
            TableRowDumper.settings + [
                "SET SESSION sql_log_bin = 0, idle_transaction_timeout = 86400",
                "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
            ]
        let opened: [SQLSession] = [try SQLSession(login)] + (1..<count).compactMap { _ in try? SQLSession(login) }
        let used: [Int] = try SharedSnapshot.begin(in: opened)
        for index in opened.indices {
            if used.contains(index) { try opened[index].query("SAVEPOINT unlocked") } else { opened[index].close() }
        }
        return used.map { opened[$0] }
    }

    /// Opens the snapshot. It does not cover definitions, so they are read before and after, until both reads agree.
    private static func begin(_ session: SQLSession, sessions: Int) throws -> (
        [SQLSession], SnapshotGuard, GTIDPosition, SiteDefinitions
    ) {
        let login = session.configuration
        var before = try SiteDefinitions(session)
        var implicit: ImplicitIndexCache = try ImplicitIndexCache(login)
        defer { implicit.close() }
        for _ in 0..<Self.attemptsMax {
            try implicit.annotate(&before)
            let snapshots: [SQLSession] = try openSnapshots(sessions, login)
            let snapshotGuard: SnapshotGuard = try SnapshotGuard(snapshots)
            guard let position = try ConsistentReadSession.position(of: snapshots[0], mayRaisePacketLimit: true) else {
                throw DataTransferError(
                    "\(login.address) does not report its binlog position; set log_bin and log_slave_updates there"
                )
            }
            var after = try SiteDefinitions(session)
            if after == before {
                try implicit.annotate(&after)
                return (snapshots, snapshotGuard, position, after)
            }
            for snapshot in snapshots { snapshot.close() }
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
