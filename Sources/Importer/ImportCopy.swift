import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Probes
import Synchronization

/// Copies the source's data with several parallel `mariadb-dump` processes that all see the same snapshot.
///
/// They start during a brief global read lock on the source. Each reports its binlog position, which reveals one that
/// started too late.
struct ImportCopy {
    let source: SQLConfiguration
    let cluster: SQLConfiguration
    let administration: SQLConfiguration
    let scope: ImportScope
    let programs: ImportPrograms
    let progress: ImportProgress

    private static let streams = 4
    /// The limit for acquiring the source's global read lock, and again for holding it. Its clients are blocked
    /// meanwhile.
    private static let lockSeconds = 2

    /// Copies tables, programs and accounts. Records in `state` the databases, and the position from which to follow
    /// the source.
    func run(_ state: inout ImportTable.State, _ leader: SQLSession) throws {
        let session = try SQLSession(source)
        defer { session.close() }
        // Drop the databases of an earlier, interrupted copy.
        for name in state.databases { try leader.query("DROP DATABASE IF EXISTS \(SQLSession.quoted(name))") }
        let databases = try session.applicationDatabases().filter(scope.includes)
        state.record.databases = databases
        try ImportTable.note(state.record, leader)
        let tables = try self.tables(session)
        progress.update { $0.totalBytes = tables.reduce(0) { $0 + $1.bytes } }
        state.position = try copy(tables, databases, session)
        guard try self.tables(session).map(\.identity) == tables.map(\.identity) else {
            throw ImportError("tables were created, altered or dropped at the source during the copy; it begins again")
        }
        progress.update { $0.step = "copying triggers, routines, views and accounts" }
        let administrator = try SQLSession(administration)
        defer { administrator.close() }
        try ImportTable.requireLeader(administrator)
        try ImportObjects(source: session, cluster: administrator, scope: scope, progress: progress).copyAll()
        state.copyEnd = try ImportSource.position(session)
    }

    // MARK: Tables

    struct Table: Equatable {
        var schema: String
        var name: String
        var bytes: UInt64
        var isView = false
        var isVersioned = false
        var hasFloats = false
        /// When it got its present form.
        var changed = ""

        var description: String { "\(schema).\(name)" }
        /// Differs once the table is another one.
        var identity: String { "\(description) \(changed)" }
    }

    private func tables(_ session: SQLSession) throws(SQLError) -> [Table] {
        try session.query(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME, COALESCE(DATA_LENGTH, 0), TABLE_TYPE, COALESCE(CREATE_TIME, ''), \
            (TABLE_SCHEMA, TABLE_NAME) IN \
            (SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.COLUMNS WHERE DATA_TYPE = 'float') \
            FROM information_schema.TABLES ORDER BY 1, 2
            """
        ).rows.compactMap { row in
            guard let schema = row[0], let name = row[1], scope.includes(schema) else { return nil }
            return Table(
                schema: schema, name: name, bytes: row[2].flatMap { UInt64($0) } ?? 0, isView: row[3] == "VIEW",
                isVersioned: row[3] == "SYSTEM VERSIONED", hasFloats: row[3] != "VIEW" && row[5] == "1",
                changed: row[4] ?? "")
        }
    }

    /// Balances the tables over `count` streams: largest first, each to the stream with the fewest bytes.
    static func divide(_ tables: [Table], into count: Int) -> [[Table]] {
        var parts = [[Table]](repeating: [], count: count)
        var sums = [UInt64](repeating: 0, count: count)
        for table in tables.sorted(by: { ($1.bytes, $0.schema, $0.name) < ($0.bytes, $1.schema, $1.name) }) {
            let least = sums.indices.min { (sums[$0], $0) < (sums[$1], $1) } ?? 0
            parts[least].append(table)
            sums[least] += table.bytes + 1
        }
        return parts.filter { !$0.isEmpty }
    }

    /// Copies the tables, and returns the source's GTID position at the snapshot.
    private func copy(_ tables: [Table], _ databases: [String], _ session: SQLSession) throws -> GTIDPosition {
        // There is always a first stream, because it also creates the databases that have no tables.
        var parts = Self.divide(tables.filter { !$0.isView }, into: Self.streams)
        if parts.isEmpty { parts = [[]] }
        // MariaDB can dump the history of system-versioned tables since 10.11.
        let keepsHistory = (ServerVersion(session.serverVersion)?.series).map { $0 >= .init(10, 11) } ?? false
        let streams = try parts.enumerated().map { index, part in
            let own = Set(part.map(\.description))
            return try DumpStream(
                programs, progress,
                databases: index == 0 ? databases : databases.filter { name in part.contains { $0.schema == name } },
                leavingOut: tables.map(\.description).filter { !own.contains($0) },
                leavingOutRows: part.filter(\.hasFloats).map(\.description), number: index, keepsHistory: keepsHistory)
        }
        let (place, snapshot) = try begin(streams, session)
        defer { snapshot.close() }
        for stream in streams { try stream.finish() }
        guard streams.allSatisfy({ $0.place == place.file }) else {
            throw ImportError("the source was too busy to begin all parts of the copy at once")
        }
        try ImportFloats(snapshot: snapshot, progress: progress).copy(tables.filter(\.hasFloats), to: cluster)
        return place.position
    }

    /// Starts the dumps under a global read lock. Returns the source's binlog position, and a snapshot at that
    /// position.
    private func begin(
        _ streams: [DumpStream], _ session: SQLSession
    ) throws -> ((file: String, position: GTIDPosition), SQLSession) {
        progress.update { $0.step = "waiting for a lock at the source" }
        try session.query("SET SESSION lock_wait_timeout = \(Self.lockSeconds)")
        do throws(SQLError) { try session.query("FLUSH TABLES WITH READ LOCK") } catch {
            throw ImportError("a long statement at the source keeps the copy from beginning: \(error.message)")
        }
        defer {
            // If UNLOCK fails, closing the session releases the lock.
            do throws(SQLError) { try session.query("UNLOCK TABLES") } catch { session.close() }
        }
        let position = try ImportSource.position(session)
        let row = try session.query("SHOW MASTER STATUS").rows.first ?? []
        guard row.count > 1, let file = row[0], let offset = row[1] else {
            throw ImportError("the source does not say where its binary log ends")
        }
        let snapshot = try ImportSource.snapshot(source)
        for stream in streams { try stream.start() }
        let deadline = ContinuousClock.now + .seconds(Self.lockSeconds)
        while !streams.allSatisfy(\.hasBegun), ContinuousClock.now < deadline { usleep(5_000) }
        progress.update { $0.step = "copying" }
        return (("\(file):\(offset)", position), snapshot)
    }
}
