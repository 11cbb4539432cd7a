import Backups
import ClusterCore
import Config
import DataTransfer
import Foundation
import Galera
import MariaDBClient
import MariaDBServer
import Platform

extension ScratchRestoreServer {
    /// The outcome of a successful `wolfscale backup check`.
    package struct BackupCheckResult: Encodable {
        package var tables: Int
        package var position: String
        /// The number of tables that were compared with the live database.
        package var compared: Int
    }

    /// Proves that the newest backup is restorable: restores it on this server and checks every table. A sample of
    /// tables is compared with the live database at the same transaction. Physical backups of a Galera node that have not
    /// proved their position do so first.
    package func checkNewestBackup(
        in catalog: BackupCatalog, of configuration: Configuration, _ progress: @escaping (String) -> Void
    ) async throws -> BackupCheckResult {
        let begun = Date()
        try proveStoredBackups(in: catalog, on: RestoreHost(options: configuration.database.serverOptions), progress)
        var (point, sample) = (try BackupRestorePlan.find(.latest, in: catalog), LiveTableChecksums?.none)
        do {
            if let taken = try await LiveTableChecksums.take(configuration) {
                point = try await RestoreSourceAndTarget(catalog: catalog, target: taken.target).point(
                    configuration, progress)
                sample = taken
            }
        } catch { progress("the rows are not compared with this host's: \(error)") }
        let inventory = try catalog.inventory()
        if let (id, reason) = inventory.unusable.first(where: { $0.key > point.copy.id }) {
            throw CLIError("the backup \(id) cannot be restored: \(reason). Make a new one: wolfscale backup now")
        }
        if let obstacle = point.copy.restoreObstacles(given: configuration).first {
            throw CLIError("this host cannot restore the backup \(point.copy.id): \(obstacle)")
        }
        let session = try await restore(point, from: catalog, of: configuration, progress)
        defer { session.close() }
        progress("checking the tables")
        let tables = try session.query(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES \
            WHERE TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED') \
            AND TABLE_SCHEMA NOT IN ('information_schema', 'performance_schema', 'sys')
            """
        ).rows
        for table in tables {
            let name = TableName(schema: table[0] ?? "", name: table[1] ?? "").quoted
            let answer = try session.query("CHECK TABLE \(name)").rows.last ?? []
            guard answer.count > 3, answer[2] != "error", answer[3] == "OK" || answer[2] == "note" else {
                throw CLIError(
                    "the table \(name) is damaged in the backup (\(answer.compactMap { $0 }.joined(separator: " "))). Run CHECK TABLE \(name) on "
                        + "the cluster's hosts, then make a new backup")
            }
        }
        if let table = try sample?.difference(session) {
            throw CLIError(
                "the table \(table) has other rows in the backup than at this host, as of \(point.gtid.map { "\($0)" } ?? "then"). Run "
                    + "`wolfscale verify`, which finds the member that is wrong")
        }
        if point.copy.site != nil {
            progress("reading the data as a restore into Galera would")
            for note in try GaleraRestoreTarget.rehearse(from: session.configuration) {
                progress("not restorable: \(note)")
            }
        }
        do { try catalog.recordTrial(of: point.copy, at: begun, on: configuration.node.id) } catch {
            progress("the date of this check could not be stored: \(error)")
        }
        return BackupCheckResult(
            tables: tables.count, position: try session.query("SELECT @@gtid_binlog_pos").scalar ?? "",
            compared: sample?.tables.count ?? 0)
    }
}

/// The checksums of a random sample of live tables at one transaction, for comparison with a restored backup.
struct LiveTableChecksums {
    let target: RestoreTargetPoint
    let tables: [TableChecksumQueries]
    /// The row count and checksum of each table.
    private let sums: [[String?]]

    private static let count = 5

    /// Returns nil if the agent has no access to the database, or that has no transactions yet.
    static func take(_ configuration: Configuration) async throws -> LiveTableChecksums? {
        guard let login = try login(configuration) else { return nil }
        // What a Galera site got by a reload is in its `gtid_slave_pos`, but not in its binlog.
        let applied = try SQLSession(login).query("SELECT @@gtid_slave_pos").scalar.flatMap { GTIDPosition($0) }
        let snapshot = try await ConsistentReadSession(login)
        defer { snapshot.close() }
        var target = snapshot.position[0].map(RestoreTargetPoint.gtid)
        // A Galera site has a GTID domain for each site, and GTIDs that are not in the log.
        if !configuration.capabilities.holdsCommits {
            target = .snapshot(GTIDPosition(snapshot.position.gtids + (applied?.gtids ?? [])), at: Date())
        }
        guard let target else { return nil }
        return try await snapshot.read { session throws(SQLError) in
            let tables = Array(try TableChecksumQueries.find(session).tables.shuffled().prefix(count))
            return LiveTableChecksums(target: target, tables: tables, sums: try Self.sums(of: tables, session))
        }
    }

    private static func login(_ configuration: Configuration) throws -> SQLConfiguration? {
        if configuration.capabilities.discoversServers { return try configuration.syncedGaleraNode() }
        let paths = MariaDBPaths(dataDirectory: configuration.node.dataDirectory)
        guard configuration.database.managed, FileManager.default.fileExists(atPath: paths.socket) else { return nil }
        return try AgentAccount.load(paths).login(paths)
    }

    private static func sums(of tables: [TableChecksumQueries], _ session: SQLSession) throws(SQLError) -> [[String?]] {
        try tables.map { table throws(SQLError) in try session.query(table.wholeChecksum).rows.first ?? [] }
    }

    /// The first table whose rows differ on the restored server.
    func difference(_ restored: SQLSession) throws(SQLError) -> String? {
        // The checksums need the same session settings as the live snapshot had.
        try restored.query("SET SESSION time_zone = '+00:00', sql_mode = 0")
        let found = try Self.sums(of: tables, restored)
        return zip(tables, zip(sums, found)).first { $0.1.0 != $0.1.1 }?.0.description
    }
}
