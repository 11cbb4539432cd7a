import ClusterCore
import Foundation
import Logging
import MariaDBWire
import NIOPosix
import Orphans
import Platform
import ReplicatedLog
import Replication

/// Saves the transactions that a diverged database has and the log lacks, before a copy replaces the database. (I6)
@NodeLoop
final class OrphanExporter: DatabaseComponent {
    private let inspector: HistoryInspector
    var database: LocalDatabase { inspector.database }
    var latest: OrphanExport?
    /// The orphans that the last inspection found; empty if the server refused to start as a replica.
    var found: [GTID] = [] { didSet { hasExported = false } }
    private(set) var hasExported = false
    /// The number of consecutive failed exports, and the last error.
    var failures: (count: Int, reason: String)?

    private static let pollInterval = Duration.milliseconds(50)

    init(_ inspector: HistoryInspector) { self.inspector = inspector }

    /// An export that has failed rarely works a second later. The status says why, and what a person can do meanwhile.
    func exportAfterBackoff() async throws {
        let count = failures?.count ?? 0
        try await clock.sleep(for: .seconds((1 << min(count, 8)) - 1))
        do {
            try await export()
            failures = nil
        } catch {
            if !Task.isCancelled { failures = (count + 1, error.conciseDescription) }
            throw error
        }
    }

    func export() async throws {
        let directory = OrphanFolder.newDirectory(in: database.orphanDirectory)
        do { latest = try await write(to: directory) } catch {
            // Only if it is empty.
            rmdir(directory)
            throw error
        }
        hasExported = true
        logger.critical(
            "this node holds transactions that the cluster has not; they are exported, and the node needs a fresh copy",
            metadata: ["path": "\(directory)"])
    }

    private func write(to directory: String) async throws -> OrphanExport {
        if let conflict = cluster.divergedAt {
            // The cluster went on without this node: everything in its log from there on is its own. The leader says where that was; the
            // contradiction may have been found later in the log.
            let eraStart = cluster.leader.flatMap { cluster.reports[$0]?.content.eraStart }
            let diverged = min(conflict, eraStart ?? conflict)
            return try await readLog { log in try OrphanExport.write(log, from: diverged, to: directory) }
        }
        var known = found
        let common =
            known.isEmpty
            ? try await lastSurelyCommon()
            : try await readLog { [known, held = inspector.comparedState] log in
                try Self.lastCommon(before: known, held: held) { try log.locate($0) != nil }
            }
        if control != nil {
            try await readOrphans(after: common, to: directory)
        } else if let binlog = server.binlog {
            try await binlog.exportOrphans(after: common.description, to: directory)
        } else {
            throw ControlError.wrongState(
                "the binlog of an attached server is not read by the agent; look at it with: mariadb-binlog "
                    + "--start-position='\(common)' BINLOG…")
        }
        try await readLog { [committed = cluster.committed] log in
            _ = try OrphanFolder(directory: directory).seal(shared: try log.state(through: committed))
        }
        if known.isEmpty { known = try await threads.runIfActive { OrphanExport.lastGTIDs(in: directory) } }
        let count = Self.count(known, after: common)
        return OrphanExport(
            directory: directory, gtids: known.map(\.description).joined(separator: ","), count: count,
            exportedAt: clock.date.formatted(.iso8601))
    }

    /// A server that refuses to start cannot say what it holds. But it has what it wrote itself, and what it was seen to have.
    private func lastSurelyCommon() async throws -> GTIDPosition {
        // The next leader may still commit some of it.
        try await clock.wait(upTo: timeouts.logSettled, pollingEvery: Self.pollInterval) { cluster.isSettled }
        let committed = cluster.committed
        let logged = try await readLog { log in try log.state(through: committed) }
        return GTIDPosition(records.proven.gtids + logged.gtids.filter { $0.server == serverID })
    }

    private func readOrphans(after common: GTIDPosition, to directory: String) async throws {
        try await threads.runIfActive {
            try DurableFile.makeDirectory(directory)
        }
        var configuration = database.dumpConfiguration(from: common, semiSync: false)
        configuration.gtidStrictMode = false
        var files: [String]
        do { files = try await OrphanReader.read(configuration, to: directory) } catch let error as BinlogSourceError {
            // It may never have had that transaction: its own came in the place of it.
            guard [.positionPurged, .positionUnknown, .positionDiverged].contains(error.code) else { throw error }
            configuration.start = GTIDPosition()
            files = try await OrphanReader.read(configuration, to: directory)
            logger.error(
                "the export of unconfirmed writes in \(directory) may be incomplete if older binary logs were deleted. It may also hold writes that the cluster has: compare before you replay any",
                metadata: ["error": "\(error)"])
        }
        let written = files
        try await threads.runIfActive { if !written.isEmpty { try OrphanExport.describe(written, in: directory) } }
    }

    /// About how many transactions are exported: of each domain those behind the common one.
    nonisolated static func count(_ orphans: [GTID], after common: GTIDPosition) -> Int {
        var count = 0
        for last in GTIDPosition(orphans).gtids {
            let start = common[last.domain]?.sequence ?? 0
            count += last.sequence > start ? Int(clamping: last.sequence - start) : 1
        }
        return count
    }

    /// Where the database's history and the log part. In a domain with orphans, that is the last transaction before them that both
    /// have, if one is found near them. Other domains count to their end, because the binary log of a copy lacks their beginning.
    nonisolated static func lastCommon(before orphans: [GTID], held: GTIDState, isLogged: (GTID) throws -> Bool)
        rethrows -> GTIDPosition
    {
        var common = GTIDPosition(held.position.gtids.filter { last in !orphans.contains { $0.domain == last.domain } })
        let writers = held.gtids
        for orphan in orphans
        where !orphans.contains(where: { $0.domain == orphan.domain && $0.sequence < orphan.sequence }) {
            let lowest = orphan.sequence > 10_000 ? orphan.sequence - 10_000 : 1
            search: for sequence in stride(from: orphan.sequence - 1, through: lowest, by: -1) {
                // The next leader has given the numbers of the orphans to transactions of its own.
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
