import ClusterCore
import Foundation
import Logging
import MariaDBWire
import NIOPosix
import Orphans
import Platform
import Probes
import ReplicatedLog
import Replication

/// Compares what the database holds with the log, before it may follow.
extension DatabaseDriver {
    func inspect() async throws -> HistoryComparison {
        if isTrusted { try await acceptAsComplete() }
        // Asked before: what comes behind it may be missing in the comparison.
        let end = await server.binlogEnd()
        let found = try await compareWithLog()
        if case .orphans(let gtids) = found {
            inspectedDoubt = try await holdsWholeLog() ? .unconfirmedWrites : .unusable
            return try await inspectOwnTransactions(gtids) ?? found
        }
        guard case .contained = found else { return found }
        if records.flags.contains(.predatesTrust) { return needsCopy(.missingWrites, Self.outdated) }
        if let binlogFailure { return needsCopy(.unconfirmedWrites, binlogFailure.reason) }
        if let skipped = try await skippedTransaction() {
            return needsCopy(.missingWrites, "somebody made its replica channel skip transactions, \(skipped) first")
        }
        if let trace = try await traceOfUnloggedDDL() {
            return needsCopy(
                .unconfirmedWrites,
                "it was killed as the leader right after a DDL statement that MariaDB may not have logged (\(trace))")
        }
        if let doubt = try await recoverLostChanges() { return doubt }
        records.flags.formIntersection([.predatesTrust])
        records.ddlCheckpoint = nil
        comparedThrough = end.map { ($0, comparedState.position) }
        return found
    }

    /// The server may have logged ANALYZE TABLE or the like, which changes no rows. Without it, its history is that of the log again.
    /// - Returns: nil if one of `orphans` may have changed a row.
    private func inspectOwnTransactions(_ orphans: [GTID]) async throws -> HistoryComparison? {
        let id = UInt32(settings.number.rawValue)
        guard let (place, compared) = comparedThrough, orphans.allSatisfy({ $0.server == id }) else { return nil }
        // First, because any statement that is logged between `held` and the reset makes the inspection start again.
        let skipped = try await transactionDisplacedByLocalWrite()
        let control = try requireControl()
        let held = try await control.stopApplying()
        guard let found = await server.ownTransactions(of: id, since: place), found.maintenance.isSuperset(of: orphans)
        else { return nil }
        let log = cluster.log
        guard try await threads.runIfActive({ try found.others.allSatisfy { try log.contains($0) } }) else {
            return nil
        }
        if let skipped {
            return needsCopy(
                .missingWrites,
                "its applier skipped \(skipped), because a statement such as ANALYZE TABLE took that GTID")
        }
        if let position = try await control.forgetOwnTransactions(holding: compared, ifStill: held) {
            // The binary log was reset, so positions in the old one mean nothing.
            channelMark = nil
            comparedThrough = await server.binlogEnd().map { ($0.startOfFile, position) }
            logger.notice(
                "this follower has logged maintenance such as ANALYZE TABLE or FLUSH; no row has changed, and replication continues",
                metadata: ["transactions": "\(found.maintenance.count)"])
        }
        return try await inspect()
    }

    func compareWithLog() async throws -> HistoryComparison {
        let seen = try await requireControl().observe()
        comparedState = GTIDState(seen.binlogState.gtids + seen.slavePosition.gtids)
        let log = cluster.log
        let committed = cluster.committed
        let proven = records.proven
        if !seen.position.covers(proven) {
            return needsCopy(
                .missingWrites,
                "its binary log was reset or replaced: it held \(proven) and now ends at '\(seen.position)'. The agent cannot know which "
                    + "transactions the database has")
        }
        let found: HistoryComparison = try await threads.runIfActive {
            var orphans: [GTID] = []
            for gtid in seen.binlogState.gtids + seen.slavePosition.gtids where try !log.contains(gtid) {
                orphans.append(gtid)
            }
            for gtid in seen.binlogState.gtids {
                // In the log, and not known here to be committed: that will be decided in a moment.
                if let lsn = try log.locate(gtid), lsn > committed {
                    throw ControlError.wrongState("\(gtid) is in the log, and not known to be committed yet")
                }
            }
            if !orphans.isEmpty { return .orphans(Array(Set(orphans)).sorted { $0.sequence < $1.sequence }) }
            do {
                _ = try log.start(for: seen.position)
            } catch let error as WALError {
                guard case .positionPurged = error else { throw error }
                return .purged(reason: "\(error)")
            }
            return .contained
        }
        if case .purged(let reason) = found { return needsCopy(.unusable, reason) }
        return found
    }

    /// An export that has failed rarely works a second later. The status says why, and what a person can do meanwhile.
    func exportOrphansPatiently() async throws {
        let failures = exportFailures?.count ?? 0
        try await Task.sleep(for: .seconds((1 << min(failures, 8)) - 1))
        do {
            try await exportOrphans()
            exportFailures = nil
        } catch {
            if !Task.isCancelled { exportFailures = (failures + 1, Self.text(of: error)) }
            throw error
        }
    }

    func exportOrphans() async throws {
        let directory = OrphanFolder.newDirectory(in: settings.orphanDirectory)
        do { try await exportOrphans(to: directory) } catch {
            // Only if it is empty.
            rmdir(directory)
            throw error
        }
    }

    private func exportOrphans(to directory: String) async throws {
        let log = cluster.log
        var known = foundOrphans
        if let found = cluster.divergedAt {
            // The cluster went on without this node: everything in its log from there on is its own. The leader says where that was; the
            // contradiction may have been found later in the log.
            let diverged = min(found, delegate?.clusterEraStart ?? found)
            orphans = try await threads.runIfActive { try OrphanExport.write(log, from: diverged, to: directory) }
            return exported(to: directory)
        }
        let common =
            known.isEmpty
            ? try await lastSurelyCommon()
            : try await threads.runIfActive { [known, held = comparedState] in
                try Self.lastCommon(before: known, held: held) { try log.locate($0) != nil }
            }
        if control == nil {
            try await server.exportOrphans(after: common.description, to: directory)
        } else {
            try await readOrphans(after: common, to: directory)
        }
        try await threads.runIfActive { [committed = cluster.committed] in
            _ = try OrphanFolder(directory: directory).seal(shared: try log.state(through: committed))
        }
        if known.isEmpty { known = try await threads.runIfActive { OrphanExport.lastGTIDs(in: directory) } }
        let count = Self.count(known, after: common)
        orphans = OrphanExport(
            directory: directory, gtids: known.map(\.description).joined(separator: ","), count: count,
            exportedAt: Date().formatted(.iso8601))
        exported(to: directory)
    }

    /// A server that refuses to start cannot say what it holds. But it has what it wrote itself, and what it was seen to have.
    private func lastSurelyCommon() async throws -> GTIDPosition {
        // The next leader may still commit some of it.
        let deadline = ContinuousClock.now + .seconds(10)
        while !cluster.isSettled, .now < deadline { try await Task.sleep(for: .milliseconds(50)) }
        let (log, committed) = (cluster.log, cluster.committed)
        let logged = try await threads.runIfActive { try log.state(through: committed) }
        return GTIDPosition(records.proven.gtids + logged.gtids.filter { $0.server == settings.number.rawValue })
    }

    private func readOrphans(after common: GTIDPosition, to directory: String) async throws {
        try await threads.runIfActive {
            try DurableFile.makeDirectory(directory)
        }
        var configuration = BinlogSource.Configuration(
            address: settings.captureAddress, credentials: settings.captureCredentials,
            serverID: settings.replicaServerID, start: common, semiSync: false, gtidStrictMode: false,
            connectTimeout: Self.searchMax, logger: logger)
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

    private func exported(to directory: String) {
        hasExported = true
        logger.critical(
            "this node holds transactions that the cluster has not; they are exported, and the node needs a fresh copy",
            metadata: ["path": "\(directory)"])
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

    func position(through lsn: LSN) async throws -> GTIDPosition {
        let log = cluster.log
        return try await threads.runIfActive { try log.state(through: lsn).position }
    }
}
