import ClusterCore
import Foundation
import Logging
import MariaDBClient
import MariaDBWire
import NIOPosix
import Orphans
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Saves the transactions that a diverged database has and the log lacks, before a copy replaces the database. (I6)
@NodeLoop
final class OrphanExporter: UsesLocalDatabase {
    private let inspector: GTIDHistoryInspector
    var database: LocalDatabase { inspector.database }
    var latest: OrphanExport?
    /// The orphans that the last inspection found; empty if the server refused to start as a replica.
    var found: [GTID] = [] { didSet { hasExported = false } }
    private(set) var hasExported = false
    /// The number of consecutive failed exports, and the last error.
    var failures: (count: Int, reason: String)?

    private static let pollInterval = Duration.milliseconds(50)

    init(_ inspector: GTIDHistoryInspector) { self.inspector = inspector }

    /// Exports the orphans, with exponential backoff after failures, since an immediate retry rarely succeeds.
    /// Meanwhile the status shows the error and a remedy.
    func exportAfterBackoff() async throws {
        let count = failures?.count ?? 0
        try await clock.sleep(for: .seconds((1 << min(count, 8)) - 1))
        do {
            try await export()
            failures = nil
        } catch {
            if !Task.isCancelled { failures = (count + 1, error.readableDescription) }
            throw error
        }
    }

    func export() async throws {
        let directory = OrphanExportFolder.newDirectory(in: orphanDirectory, at: clock.date)
        do { latest = try await write(to: directory) } catch {
            // Clean up after the failed export. `rmdir` removes the directory only if it is empty.
            rmdir(directory)
            throw error
        }
        hasExported = true
        logger.critical(
            """
            this node holds transactions that the cluster lacks; they are exported, and the node needs a fresh copy. \
            Review them with `wolfscale orphans show`, then apply or discard them
            """,
            metadata: ["path": "\(directory)"])
    }

    private func write(to directory: String) async throws -> OrphanExport {
        if let conflict = cluster.divergedAt {
            // After a forced recovery without this node, the rest of its log consists of orphans.
            let diverged: LSN = cluster.firstAbandoned(by: cluster.leader.flatMap(cluster.report(of:))) ?? conflict

            return try await readLog { [clock] in
                try OrphanExport.write($0, from: diverged, to: directory, at: clock.date)
            }
        }
        var known = found
        let common =
            known.isEmpty
            ? try await lastKnownCommon()
            : try await readLog { [known, held = inspector.comparedState] log in
                try Self.lastCommon(before: known, held: held) { try log.locate($0) != nil }
            }
        if control != nil {
            try await readOrphans(after: common, to: directory)
        } else if let binlog = server.binlog {
            try await binlog.exportOrphans(after: common.description, to: directory)
        } else {
            throw ServerControlError.wrongState(
                "the binlog of an attached server is not read by the agent; look at it with: mariadb-binlog "
                    + "--start-position='\(common)' BINLOG…")
        }
        try await readLog { [clock, found, committed = cluster.committed] log in
            // If an orphan has reused a GTID of the log, the shared history ends before it.
            let end = try found.compactMap(log.locate).min()?.previous ?? committed
            _ = try OrphanExportFolder(directory: directory).seal(shared: try log.state(through: end), at: clock.date)
        }
        if known.isEmpty { known = try await threads.runIfActive { OrphanExport.lastGTIDs(in: directory) } }
        let count = Self.count(known, after: common)
        return OrphanExport(
            directory: directory, gtids: known.map(\.description).joined(separator: ","), count: count,
            exportedAt: clock.date.formatted(.iso8601))
    }

    /// A position that the log shares with a server that does not start, and so cannot be queried: the server's own
    /// committed writes, and those that it was seen to apply.
    private func lastKnownCommon() async throws -> GTIDPosition {
        // The next leader may still commit some of this server's last transactions.
        try await clock.wait(upTo: timeouts.logSettled, pollingEvery: Self.pollInterval) { cluster.isSettled }
        let committed = cluster.committed
        let logged = try await readLog { log in try log.state(through: committed) }
        return GTIDPosition(records.crashSafePosition.gtids + logged.gtids.filter { $0.server == serverID })
    }

    private func readOrphans(after common: GTIDPosition, to directory: String) async throws {
        try await threads.runIfActive {
            try DurableFile.makeDirectory(directory)
        }
        // A server does not stream its binlog from a GTID while this table is missing.
        _ = try await requireControl().runner.run(MariaDBAdminSession.makePositionTable)
        var configuration = database.dumpConfiguration(from: common, semiSync: false)
        configuration.gtidStrictMode = false
        let folder: OrphanExportFolder = OrphanExportFolder(directory: directory)
        do { try await OrphanBinlogDumper.read(configuration, to: folder) } catch let error
            as BinlogClientError
        {
            // Read the whole binlog if an orphan took the start GTID's sequence number.
            guard [.positionPurged, .positionUnknown, .positionDiverged].contains(error.code) else { throw error }
            configuration.start = GTIDPosition()
            try await OrphanBinlogDumper.read(configuration, to: folder)
            logger.error(
                "the export of unconfirmed writes in \(directory) may be incomplete if older binary logs were deleted. It may also hold writes that the cluster has: compare before you replay any",
                metadata: ["error": "\(error)"])
        }
        try await threads.runIfActive { if try !folder.binlogs().isEmpty { try OrphanExport.describe(folder) } }
    }

    /// Estimates the number of exported transactions from the sequence numbers after `common` in each GTID domain.
    nonisolated static func count(_ orphans: [GTID], after common: GTIDPosition) -> Int {
        var count = 0
        for last in GTIDPosition(orphans).gtids {
            let start = common[last.domain]?.sequence ?? 0
            count += last.sequence > start ? Int(clamping: last.sequence - start) : 1
        }
        return count
    }

    /// The position at which the database's history diverges from the log. In a domain with orphans, that is the last
    /// earlier transaction that both have, if one is found nearby. Other domains count as shared to their end, because
    /// the binlog of a copy lacks their beginning.
    nonisolated static func lastCommon(before orphans: [GTID], held: GTIDState, isLogged: (GTID) throws -> Bool)
        rethrows -> GTIDPosition
    {
        var common = GTIDPosition(held.position.gtids.filter { last in !orphans.contains { $0.domain == last.domain } })
        let writers = held.gtids
        for orphan in orphans
        where !orphans.contains(where: { $0.domain == orphan.domain && $0.sequence < orphan.sequence }) {
            let lowest = orphan.sequence > 10_000 ? orphan.sequence - 10_000 : 1
            search: for sequence in stride(from: orphan.sequence - 1, through: lowest, by: -1) {
                // The next leader has reused the orphans' sequence numbers, so try only GTIDs that this database can
                // have.
                for last in writers where last.domain == orphan.domain && last.sequence >= sequence {
                    let candidate = GTID(domain: orphan.domain, server: last.server, sequence: sequence)
                    if try isLogged(candidate) {
                        common.advance(to: candidate)
                        break search
                    }
                }
            }
        }
        return common
    }
}
