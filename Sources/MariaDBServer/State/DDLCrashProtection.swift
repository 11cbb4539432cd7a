import ClusterCore
import Foundation
import Jobs
import MariaDBClient
import NIOPosix
import Platform
import Replication

/// Protects DDL statements against crashes: syncs the schema files that MariaDB does not, and keeps a
/// ``DDLIdleCheckpoint`` on the primary. Does nothing for an attached server.
@NodeLoop
final class DDLCrashProtection: UsesLocalDatabase {
    let database: LocalDatabase
    private lazy var syncJob = jobs.makeJob("schema sync")
    private var fileWatch: SchemaFileSyncWatcher?
    /// The files of all DDL statements through this position are on disk.
    private var synced = GTIDPosition()
    /// Whether a DDL statement may have run since the last ``DDLIdleCheckpoint``, or before the agent started.
    private var hasNewDDL = true

    private static let syncPauseMax = Duration.seconds(2)

    init(_ database: LocalDatabase) {
        self.database = database
        guard server.schemaFiles != nil else { return }
        capture.beforeDDL = { [weak self] in
            self?.hasNewDDL = true
            try await self?.syncSchemaFiles()
        }
    }

    func serverStarted() { (fileWatch, synced) = (server.schemaFiles.map(SchemaFileSyncWatcher.init), GTIDPosition()) }

    func serverStopping() {
        syncJob.cancel()
        fileWatch?.stop()
    }

    /// Syncs in the background, because health polls must continue while a disk hangs. The pause after a sync grows
    /// with its duration, which depends on the number of schemas.
    func sync(through position: GTIDPosition) {
        guard position != synced else { return }
        syncJob.startIfDue { [self] in
            let start = clock.now
            do {
                try await syncSchemaFiles()
                if !Task.isCancelled { synced = position }
            } catch  where !Task.isCancelled {
                database.warnOnce(
                    """
                    cannot sync the files of the database's schemas: \(error). A power cut could lose recent DDL \
                    statements here; check the database's disk
                    """)
            }
            try await clock.sleep(for: min((clock.now - start) * 100, Self.syncPauseMax))
        }
    }

    /// Syncs the schema files on a dedicated thread, because a hung disk would block a pool thread forever.
    private func syncSchemaFiles() async throws {
        guard let files = server.schemaFiles else { return }
        try await BlockingThread.run("schema-sync") { try files.sync() }
    }

    /// Takes a checkpoint after each DDL statement, and every 10 s to cover statements that failed but changed files.
    func updateDDLCheckpoint(_ runner: SQLRunner) async throws {
        let isRecent =
            records.ddlCheckpoint.map { (0..<10_000_000_000).contains(UnsyncedSchemaFiles.now - $0.time) } ?? false
        guard server.schemaFiles != nil, hasNewDDL || !isRecent else { return }
        hasNewDDL = false
        var checkpoint: DDLIdleCheckpoint?
        defer { if checkpoint == nil { hasNewDDL = true } }
        do throws(SQLError) {
            checkpoint = try await runner.run(DDLIdleCheckpoint.take)
        } catch {
            // Server errors are tolerated, because a client may have locked `mysql.event`.
            guard error.kind == .server else { throw error }
        }
        if let checkpoint, role.state != .replica, role.state != .recovering { records.ddlCheckpoint = checkpoint }
    }

    /// Describes DDL that a killed primary ran after its last checkpoint and may not have logged; nil if none.
    func traceOfUnloggedDDL() async throws -> String? {
        guard let checkpoint = records.ddlCheckpoint, let files = server.schemaFiles, !cluster.isOnlyDatabase
        else { return nil }
        if let file = try await threads.runIfActive({ try files.traceOfUnsafeDDL(after: checkpoint.time) }) {
            return file
        }
        let catalog = try await requireControl().runner.run(DDLIdleCheckpoint.readCatalog)
        return catalog == checkpoint.catalog ? nil : "of a database or an event"
    }
}

/// A moment at which a primary ran no DDL statement, so that its binlog contained every one that it had executed.
///
/// MariaDB executes some statements before it logs them, and does not undo them after a crash: TRUNCATE TABLE, and
/// changes of partitions, databases and events. A killed primary that shows traces of one after its last checkpoint may
/// differ from the log. (I13)
struct DDLIdleCheckpoint: Codable, Sendable {
    /// The time of the checkpoint, in nanoseconds since 1970.
    var time: Int64
    /// A checksum of the databases and events. Dropping them leaves no file that could show it.
    var catalog: String

    /// Takes a checkpoint; returns nil while a DDL statement may be running. Blocks.
    static func take(_ session: SQLSession) throws(SQLError) -> DDLIdleCheckpoint? {
        let time = UnsyncedSchemaFiles.now
        let running: SQL = """
            SELECT 1 FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID() \
            AND LEFT(INFO, 300) REGEXP '(?i)(CREATE|ALTER|DROP|TRUNCATE)[[:space:]]' LIMIT 1
            """
        guard try session.query(running).scalar == nil else { return nil }
        let catalog = try readCatalog(session)
        return try session.query(running).scalar == nil ? DDLIdleCheckpoint(time: time, catalog: catalog) : nil
    }

    /// Computes the checksum of schemas and events, without the columns that the server updates when it runs an event
    /// or changes its role.
    static func readCatalog(_ session: SQLSession) throws(SQLError) -> String {
        try session.query(
            """
            SELECT CONCAT_WS(',', (SELECT BIT_XOR(CRC32(SCHEMA_NAME)) FROM information_schema.SCHEMATA), \
            BIT_XOR(CRC32(CONCAT_WS(',', HEX(db), HEX(name), HEX(body), interval_value, interval_field, starts, ends, execute_at)))) \
            FROM mysql.event
            """
        ).scalar ?? ""
    }
}
