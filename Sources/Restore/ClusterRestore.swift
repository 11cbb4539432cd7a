import Backups
import ClusterCore
import Config
import Foundation
import Logging
import MariaDBServer
import NIOCore
import Platform
import Probes
import ReplicatedLog
import Replication
import WANLink

/// Creates the data directory of a new cluster's first node from a base backup and the archived log up to the target.
/// The database applies that log when the agent starts.
package struct ClusterRestore {
    let catalog: BackupCatalog
    let configuration: Configuration
    let logger: Logger
    let progress: (String) -> Void

    package init(
        catalog: BackupCatalog, configuration: Configuration, logger: Logger,
        progress: @escaping (String) -> Void = { _ in }
    ) {
        self.catalog = catalog
        self.configuration = configuration
        self.logger = logger
        self.progress = progress
    }

    /// - Parameter runsEvents: Whether scheduled events are enabled again; false for a server that is only inspected.
    package func run(to point: BackupRestorePlan, runsEvents: Bool = false) throws {
        guard configuration.node.role == .voter else {
            throw CLIError(
                "a restore makes the first node of a new cluster, which must vote. Set node.role = \"voter\"")
        }
        let paths = MariaDBPaths(dataDirectory: configuration.node.dataDirectory)
        // The log directory is renamed into place last, so that no agent can start on an incomplete restore.
        let log = paths.dataDirectory + "/wal.restoring"
        let wasInterrupted = FileManager.default.fileExists(atPath: log) && PhysicalCopyReceiver.isUnused(paths.data)
        for path in (wasInterrupted ? [] : [paths.data]) + [paths.dataDirectory + "/wal/metadata"]
        where FileManager.default.fileExists(atPath: path) {
            throw CLIError(
                "\(paths.dataDirectory) already has a database, and restore never overwrites one. Add --data-dir with an empty directory"
            )
        }
        let directory: AgentDataDirectory
        do { directory = try AgentDataDirectory.open(paths.dataDirectory) } catch { throw CLIError("\(error)") }
        do {
            if wasInterrupted { try DurableFile.remove(paths.data) }
            try DurableFile.remove(log)
            try DurableFile.makeDirectory(log)
            try unpack(point.copy, paths)
            try makeLog(point, in: log)
            if runsEvents, let disabled = catalog.disabledEvents(at: point, logger) {
                try PersistedDatabaseState.begin(in: NodeStateStore.open(in: directory), disabledEvents: disabled)
            }
            try DurableFile.move(paths.copy, to: paths.data)
            try DurableFile.publish(log, as: directory.wal)
        } catch {
            for path in [paths.data, paths.copy, log] where FileManager.default.fileExists(atPath: path) {
                do { try FileManager.default.removeItem(atPath: path) } catch let second {
                    throw BackupError(
                        "\(error). Remove \(path) by hand before you try again (\(second.localizedDescription))")
                }
            }
            throw error
        }
        withExtendedLifetime(directory) {}
    }

    private func unpack(_ copy: BaseBackupMetadata, _ paths: MariaDBPaths) throws {
        let space = try DiskSpace(of: paths.dataDirectory).availableBytes
        guard copy.dataBytes < space - space / 9 else {
            throw CLIError(
                "\(paths.dataDirectory) has \(space >> 20) MB free, and the database needs \(copy.dataBytes >> 20) MB and an eighth more"
            )
        }
        try DurableFile.makeDirectory(paths.run)
        let source = catalog.data(of: copy)
        var meter = RestoreProgressMeter(totalBytes: copy.dataBytes, report: progress)
        if copy.isLogical {
            let loader = LogicalBackupLoader(copy: copy, configuration: configuration)
            for note in try loader.run(from: source, progress: { meter.update($0) }) {
                logger.error("not restored: \(note)")
            }
            return
        }
        var receiver = PhysicalCopyReceiver(
            directory: paths.copy, backupProgram: try MariaDBExecutable.require("mariadb-backup"),
            unpackProgram: try MariaDBExecutable.require("mbstream"), log: paths.run + "/restore.log")
        receiver.needsAllData = false
        _ = try receiver.begin(from: source)
        try receiver.receive(from: source) { meter.update($0) }
    }

    private func makeLog(_ point: BackupRestorePlan, in directory: String) throws {
        _ = try RaftClusterBootstrap(configuration: configuration, port: configuration.peerBinding.port, logger: logger)
            .make(
                in: directory, log: LogIncarnationID(UInt64.random(in: 0 ... .max)),
                holding: RaftClusterBootstrap.InitialData(position: point.copy.position, state: point.copy.state))
        let stored = try OpenedRaftLog.open(directory, options: try configuration.logOptions(), logger: logger)
        let log = stored.entries
        defer { log.close() }
        guard let membership = stored.metadata.membership?.membership else {
            throw BackupError("the new log has no members")
        }
        var last = point.copy.position.lsn
        for piece in point.pieces where piece.last > last && last < point.end {
            for batch in try catalog.batches(piece) where batch.first > last && last < point.end {
                let kept = try batch.restored(through: point.end, membership)
                while log.failure == nil, log.queuedBytes > 0, log.queuedBytes + kept.bytes.readableBytes > 32 << 20 {
                    usleep(1_000)
                }
                try log.append(kept)
                last = kept.last
            }
        }
        // Closing the log flushes the queued batches.
        log.close()
        if let failure = log.failure { throw failure }
        guard log.durable == point.end else {
            throw BackupError("the log of the backup ends at \(log.durable), before \(point.end)")
        }
    }
}

/// Reports every few seconds how much data is restored.
struct RestoreProgressMeter {
    let totalBytes: UInt64
    let report: (String) -> Void
    var reportedAt: ContinuousClock.Instant = .now

    mutating func update(_ bytes: UInt64) {
        guard ContinuousClock.now - reportedAt > .seconds(2) else { return }
        reportedAt = .now
        report("\(bytes >> 20) of \(max(bytes, totalBytes) >> 20) MB")
    }
}

extension LogBatch {
    /// This batch for the new cluster's log: truncated after `end`, and with the new membership in place of the old.
    fileprivate func restored(through end: LSN, _ membership: Membership) throws -> LogBatch {
        // A membership entry is not replaced with a no-op, which would abort a fragmented transaction around it.
        if kind == .membership {
            return try LogBatch.encode(
                [RaftLogEntry(membership: membership)], first: first, term: term, codec: .none,
                appendedMs: header.appendedMs)
        }
        if last <= end { return self }
        let entries = try entries().prefix(Int(end.rawValue - first.rawValue) + 1)
        return try LogBatch.encode(
            Array(entries), first: first, term: term, codec: header.codec, appendedMs: header.appendedMs)
    }
}
