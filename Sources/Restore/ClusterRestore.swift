import APIModel
import Backups
import ClusterCore
import Config
import Foundation
import Galera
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
    package func run(to point: BackupRestorePlan, scope: RestoreScope = RestoreScope(), runsEvents: Bool = false) throws
    {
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
        let host: RestoreHost? =
            point.copy.site == nil ? nil : RestoreHost(options: configuration.database.serverOptions)
        for warning in try host?.require(point.copy.siteSettings, isPhysical: !point.copy.isLogical) ?? [] {
            FileHandle.standardError.writeLine("warning: \(warning)")
        }
        let directory: AgentDataDirectory
        do { directory = try AgentDataDirectory.open(paths.dataDirectory) } catch { throw CLIError("\(error)") }
        do {
            if wasInterrupted { try DurableFile.remove(paths.data) }
            try DurableFile.remove(log)
            try DurableFile.makeDirectory(log)
            let filter: RestoreFilter = try RestoreFilter(scope, point, catalog)
            for warning in filter.warnings { FileHandle.standardError.writeLine("warning: \(warning)") }
            try unpack(point.copy, filter, paths, host)
            try makeLog(point, filter, in: log)
            if runsEvents, let disabled = catalog.disabledEvents(at: point, logger) {
                try PersistedDatabaseState.begin(in: NodeStateStore.open(in: directory), disabledEvents: disabled)
            }
            try DurableFile.move(paths.copy, to: paths.data)
            try DurableFile.publish(log, as: directory.wal)
        } catch {
            for path in [paths.data, paths.copy, log] where FileManager.default.fileExists(atPath: path) {
                do { try FileManager.default.removeItem(atPath: path) } catch let second {
                    throw BackupError(
                        "\(error). Remove \(path) by hand before you try again (\(second.readableReason))")
                }
            }
            throw error
        }
        withExtendedLifetime(directory) {}
    }

    private func unpack(
        _ copy: BaseBackupMetadata, _ filter: RestoreFilter, _ paths: MariaDBPaths, _ host: RestoreHost?
    ) throws {
        let space = try DiskSpace(of: paths.dataDirectory).availableBytes
        guard filter.isPartial || copy.dataBytes < space - space / 9 else {
            throw CLIError(
                """
                \(paths.dataDirectory) has \(space >> 20) MB free, and the database needs \(copy.dataBytes >> 20) MB \
                and an eighth more. Free some space, or name a larger disk with --data-dir
                """
            )
        }
        try DurableFile.makeDirectory(paths.run)
        let source = catalog.data(of: copy)
        var meter = RestoreProgressMeter(totalBytes: copy.dataBytes, report: progress)
        if let zone = copy.siteSettings.systemTimeZone { try DurableFile.write(zone.zoneFile, to: paths.timeZone) }
        if copy.isLogical {
            let loader = LogicalBackupLoader(copy: copy, configuration: configuration)
            let notes: [String] = try loader.run(filter.subset, from: source) { meter.update($0) }
            for note in notes where !filter.isPartial {
                logger.error("not restored: \(note). If you need it, create it by hand after the restore")
            }
        } else {
            let receiver: PhysicalCopyReceiver = try .forRestore(
                into: paths.copy, log: paths.run + "/restore.log", on: host)
            _ = try receiver.begin(from: source)
            try receiver.receive(from: source) { meter.update($0) }
        }
        if copy.site != nil { try PhysicalCopyReceiver.mark(paths.copy, as: .position(copy.endState.position)) }
    }

    private func makeLog(_ point: BackupRestorePlan, _ filter: RestoreFilter, in directory: String) throws {
        _ = try RaftClusterBootstrap(configuration: configuration, port: configuration.peerBinding.port, logger: logger)
            .make(
                in: directory, log: LogIncarnationID(UInt64.random(in: 0 ... .max)),
                holding: RaftClusterBootstrap.InitialData(position: point.copy.position, state: point.copy.state))
        let stored = try OpenedRaftLog.open(directory, options: try configuration.logOptions(), logger: logger)
        let log = stored.entries
        defer { log.close() }
        guard let membership = stored.metadata.membership?.membership else {
            throw BackupError("the new log has no members. This is a bug in wolfscale; please report it")
        }
        var last: LSN = point.copy.position.lsn
        try point.forEachBatch(in: catalog) { batch in
            guard let kept = try batch.restored(as: last.next, for: point, filter, membership) else { return }
            while log.failure == nil, log.queuedBytes > 0, log.queuedBytes + kept.bytes.readableBytes > 32 << 20 {
                usleep(1_000)
            }
            try log.append(kept)
            last = kept.last
        }
        // Closing the log flushes the queued batches.
        log.close()
        if let failure = log.failure { throw failure }
        guard log.durable == last else {
            throw BackupError(
                """
                the new log ends at \(log.durable), before \(last). Check the disk of node.data_dir, and run the \
                restore again
                """)
        }
    }
}

extension PhysicalCopyReceiver {
    /// A receiver for a command. It accepts a copy that lacks a table's data, as better than nothing.
    static func forRestore(into directory: String, log: String, on host: RestoreHost?) throws -> PhysicalCopyReceiver {
        var receiver: PhysicalCopyReceiver = PhysicalCopyReceiver(
            directory: directory, backupProgram: try MariaDBExecutable.require("mariadb-backup"),
            unpackProgram: try MariaDBExecutable.require("mbstream"), log: log)
        receiver.needsAllData = false
        receiver.localOptions = { host?.copyOptions(overriding: $0) ?? [] }
        return receiver
    }
}

/// Reports from time to time how much data has arrived, and how long the rest will take.
struct RestoreProgressMeter {
    let totalBytes: UInt64
    let report: (String) -> Void
    /// When the first data arrived.
    var start: ContinuousClock.Instant?
    var reportedAfter: Duration = .zero

    mutating func update(_ bytes: UInt64) {
        let start: ContinuousClock.Instant = start ?? .now
        self.start = start
        let elapsed: Duration = .now - start
        guard elapsed - reportedAfter > max(.seconds(2), min(elapsed / 20, .seconds(60))) else { return }
        reportedAfter = elapsed
        let left: Int? = TransferEstimate.secondsLeft(doneBytes: bytes, totalBytes: totalBytes, elapsed: elapsed)
        report("\(bytes >> 20) of \(max(bytes, totalBytes) >> 20) MB" + TransferEstimate.suffix(left))
    }
}

extension LogBatch {
    /// This batch for the new cluster's log: filtered, truncated after the target, and with the new membership in place of
    /// the old. Nil if nothing remains.
    fileprivate func restored(
        as number: LSN, for point: BackupRestorePlan, _ filter: RestoreFilter, _ membership: Membership
    )
        throws -> LogBatch?
    {
        // A membership entry is not replaced with a no-op, which would abort a fragmented transaction around it.
        if kind == .membership {
            return try LogBatch.encode(
                [RaftLogEntry(membership: membership)], first: number, term: term, codec: .none,
                appendedMs: header.appendedMs)
        }
        if last <= point.end, number == first, filter.keepsLog { return self }
        let kept: [RaftLogEntry] = try entries().enumerated().compactMap { offset, entry in
            first + offset > point.end ? nil : first + offset > point.copy.end ? filter.filter(entry) : entry
        }
        if kept.isEmpty { return nil }
        return try LogBatch.encode(kept, first: number, term: term, codec: header.codec, appendedMs: header.appendedMs)
    }
}
