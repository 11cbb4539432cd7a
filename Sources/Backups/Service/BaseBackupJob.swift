import APIModel
import ClusterCore
import Config
import DataTransfer
import Foundation
import Jobs
import Logging
import NIOPosix
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import Synchronization
import WANLink

/// Stores a full copy of the local database at the backup destination, and prunes old backups.
@NodeLoop
final class BaseBackupJob: NodeComponent {
    let job: Job
    /// The log entry at which the backup in progress starts.
    private(set) var start: LSN?
    private let archiver: RaftLogArchiver
    private nonisolated let storedBytes = Atomic<UInt64>(0)
    private var retry: BackupStoreRetry?
    private var pruneFailure: String?
    private var restoreObstacle: String?

    private nonisolated static let spoolChunkBytes: Int = 1 << 20
    private static let backoff = Backoff(from: .seconds(60), upTo: .seconds(3_600))
    private static let siteAttemptsMax: Int = 10
    /// How long a backup that cannot be spooled waits for its destination. `mariadb-backup` waits too, and may hold a lock.
    private nonisolated static let unspooledRetryLimit = Duration.seconds(300)

    init(_ archiver: RaftLogArchiver) {
        self.archiver = archiver
        job = archiver.jobs.makeJob("base backup", backoff: Self.backoff)
    }

    var environment: NodeEnvironment { archiver.environment }

    func fill(_ status: inout BackupStatus) {
        if let pruneFailure { status.warnings?.append(pruneFailure) }
        status.restoreObstacle = restoreObstacle
        if let restoreObstacle { status.warnings?.append(warning(about: restoreObstacle)) }
        if job.isRunning { status.copyingMB = storedBytes.load(ordering: .relaxed) >> 20 }
        status.waiting = retry?.problem
    }

    /// Cancels the backup in progress and clears the failures, when this member no longer takes the backups.
    func abandon() {
        pruneFailure = nil
        restoreObstacle = nil
        job.abandon()
    }

    /// Finds out whether this host could restore a site's backup. One that it cannot restore is still better than none.
    func assessRestore(of source: any StreamedBackupSource, settings: [String: String], isPhysical: Bool) async throws {
        let obstacle: String? = try await source.restoreObstacle(settings: settings, isPhysical: isPhysical)
        if let obstacle, obstacle != restoreObstacle { logger.warning("\(warning(about: obstacle))") }
        restoreObstacle = obstacle
    }

    private func warning(about obstacle: String) -> String {
        "\(identity.nodeID) cannot restore its backups: \(obstacle). Then run `wolfscale backup now`"
    }

    /// - Parameter limit: How long a backup that is spooled to the local disk waits for an unreachable destination.
    func run(_ catalog: BackupCatalog, of database: any BackupCapableDatabase, retryingFor limit: Duration) async throws
        -> BaseBackupMetadata
    {
        defer {
            (self.start, self.retry) = (nil, nil)
            storedBytes.store(0, ordering: .relaxed)
        }
        let id = try await BlockingThread.run("backup") { [clock] in try catalog.unusedID(at: clock.date) }
        let (log, committed) = (cluster.log, cluster.committed)
        let (start, term, state) = try await threads.runIfActive {
            let start = try log.start(ofCopyAt: committed)
            return (start, log.term(at: start), try log.state(through: start))
        }
        guard let term else { throw BackupError("the log was purged at that moment, just as the backup began") }
        // The parts of an interrupted backup may take the space that this one needs.
        await prune(catalog, current: id)
        self.start = start
        if archiver.archivedThrough == nil { archiver.archivedThrough = start }
        logger.notice("copying the database to the backup destination", metadata: ["id": "\(id)"])
        let copy: StoredCopy =
            switch database.backupMethod {
            case .physical(let source):
                try await copyFiles(of: source, containing: committed, to: catalog.copy(id), retryingFor: limit)
            case .streamed(let source):
                try await copySite(of: source, containing: start, to: catalog.copy(id), retryingFor: limit)
            }
        // A base backup is restorable only with the log that was written while it was taken.
        try await archiver.flush(through: copy.end.lsn)
        let record = BaseBackupMetadata(
            id: id, position: RaftLogPosition(lsn: start, term: term), state: state, end: copy.end.lsn,
            endState: copy.end.state, finishedAt: clock.date, endTime: copy.end.time, dataBytes: copy.size.dataBytes,
            storedBytes: copy.size.storedBytes, parts: copy.size.parts, version: copy.version, node: identity.nodeID,
            site: copy.site)
        let retry = beginRetrying(for: limit)
        try await withTaskCancellationHandler {
            try await BlockingThread.run("backup") { try catalog.finish(record, retry: retry) }
        } onCancel: {
            retry.cancel()
        }
        await prune(catalog, current: id)
        return record
    }

    private func copyFiles(
        of source: any PhysicalBackupSource, containing lsn: LSN, to stored: StoredBaseBackup,
        retryingFor limit: Duration
    ) async throws -> StoredCopy {
        let isSpooled = (try? await hasSpaceForSpool()) ?? false
        let donor: BlockingFileDescriptor
        switch source.openBackupCopy(isSpooled: isSpooled) {
        case .socket(let number): donor = BlockingFileDescriptor(number)
        case .refused(let reason): throw BackupError(reason)
        }
        let retry = beginRetrying(for: isSpooled ? limit : Self.unspooledRetryLimit)
        let size = try await withTaskCancellationHandler {
            try await BlockingThread.run("backup") {
                defer { donor.close() }
                try donor.write(try PhysicalCopyRequest(through: lsn).message())
                return try stored.receive(from: donor, retry: retry, progress: self.report)
            }
        } onCancel: {
            retry.cancel()
            donor.shutDown()
        }
        let end = try await readLog { [committed = cluster.committed] in try LogPoint(committed, in: $0) }
        return StoredCopy(size: size, end: end, version: source.versionText ?? "")
    }

    private func copySite(
        of source: any StreamedBackupSource, containing lsn: LSN, to stored: StoredBaseBackup,
        retryingFor limit: Duration
    ) async throws -> StoredCopy {
        for _ in 1..<Self.siteAttemptsMax {
            do { return try await copyOnce(source, containing: lsn, to: stored, retryingFor: limit) } catch let error
                as TransientCopyError
            {
                try Task.checkCancellation()
                logger.notice("the backup begins again: \(error)")
                // If this fails, the parts are counted before the record is written.
                try? await BlockingThread.run("backup") { try stored.discardParts() }
            }
        }
        return try await copyOnce(source, containing: lsn, to: stored, retryingFor: limit)
    }

    /// Stores one copy. A physical one is unpacked meanwhile, and must agree with the log.
    ///
    /// DDL on an unread table fails a logical copy, so nothing slow may run between opening and reading the stream.
    private func copyOnce(
        _ source: any StreamedBackupSource, containing lsn: LSN, to stored: StoredBaseBackup,
        retryingFor limit: Duration
    ) async throws -> StoredCopy {
        let (unloggedWrites, directory) = (source.unloggedWrites, configuration.node.dataDirectory)
        let stream: BackupStream = try await source.openStream(containing: lsn)
        defer { stream.close() }
        var verdict: PositionProofProcess.Verdict?
        var process: PositionProofProcess?
        do {
            process = try await BlockingThread.run("backup") { [configuration] in
                stream.proof == nil ? nil : try PositionProofProcess(dataBytes: stream.dataBytes, configuration)
            }
        } catch { verdict = .unproven(reason: "\(error)") }
        defer { if let process { OneShotThread("backup-proof") { process.end() } } }
        let (size, last): (StoredBaseBackup.Size, LogPoint) = try await store(
            stream, to: stored, alsoTo: process, spoolingIn: directory, retryingFor: limit)
        if let process, let proof = stream.proof {
            let claim: [UInt8] = try await proof.claim(last.lsn)
            verdict = try await withTaskCancellationHandler {
                try await BlockingThread.run("backup-proof") { process.verdict(on: claim) }
            } onCancel: {
                process.interrupt()
            }
            try Task.checkCancellation()
            if case .contradicted(let reason)? = verdict { throw proof.rejection(reason) }
        }
        try await assessRestore(of: source, settings: stream.settings, isPhysical: stream.isPhysical)
        var notes: [String] = stream.notes
        // A backup that this host cannot unpack is better than none.
        if case .unproven(let reason)? = verdict { notes.append("it was not compared with the log: \(reason)") }
        return StoredCopy(
            size: size, end: last, version: stream.settings["version"] ?? "",
            site: .init(
                settings: stream.settings, unloggedWrites: unloggedWrites,
                lastTransaction: last.lastTransaction?.description, isPhysical: stream.isPhysical,
                notes: notes.isEmpty ? nil : notes, hasProvenPosition: verdict == .proven ? true : nil))
    }

    /// Reads the stream into a spool file at the server's pace, so that a slow destination does not hold the server up.
    private func store(
        _ stream: BackupStream, to stored: StoredBaseBackup, alsoTo process: PositionProofProcess?,
        spoolingIn directory: String, retryingFor limit: Duration
    ) async throws -> (size: StoredBaseBackup.Size, last: LogPoint) {
        let spool = try await BlockingThread.run("backup") {
            try TransferSpoolFile(in: directory, unsentBytesMax: DiskSpace(of: directory).availableBytes / 2)
        }
        let retry = beginRetrying(for: limit)
        @Sendable func abort() {
            retry.cancel()
            spool.close()
            stream.close()
        }
        @Sendable func dump() async throws -> LogPoint {
            async let read: Void = BlockingThread.run("backup-dump") { [stallLimit = Self.unspooledRetryLimit] in
                defer { spool.complete() }
                try stream.dump { try spool.append($0, stallLimit: stream.isPhysical ? stallLimit : nil) }
            }
            if stream.isPhysical {
                try await read
                return try await end(of: stream)
            }
            do {
                let last: LogPoint = try await end(of: stream)
                try await read
                return last
            } catch {
                stream.close()
                throw error
            }
        }
        var (size, last): (StoredBaseBackup.Size, LogPoint) = try await withTaskCancellationHandler {
            async let dumped: LogPoint = dump()
            let size = try await BlockingThread.run("backup") {
                defer { abort() }
                return try stored.write(retry: retry, progress: self.report) { append in
                    _ = try spool.stream(from: 0, chunkBytes: Self.spoolChunkBytes) { chunk in
                        try append(chunk)
                        process?.write(chunk)
                    }
                }
            }
            return (size, try await dumped)
        } onCancel: {
            abort()
            process?.interrupt()
        }
        size.dataBytes = stream.dataBytes
        return (size, last)
    }

    private func end(of stream: BackupStream) async throws -> LogPoint {
        let lsn: LSN = try await stream.end()
        var end: LogPoint = try await readLog { try LogPoint(lsn, in: $0) }
        end.time = end.time ?? clock.date
        return end
    }

    private func beginRetrying(for limit: Duration) -> BackupStoreRetry {
        let retry = BackupStoreRetry(for: limit)
        self.retry = retry
        return retry
    }

    private nonisolated func report(_ size: StoredBaseBackup.Size) {
        storedBytes.store(size.storedBytes, ordering: .relaxed)
    }

    /// Deletes old backups. A failure to do so is reported, but never stops new backups.
    private func prune(_ catalog: BackupCatalog, current: String) async {
        let keep = configuration.backup.keep
        do {
            try await BlockingThread.run("backup") { try catalog.prune(keep: keep, current: current) }
            pruneFailure = nil
        } catch {
            let text = "old backups cannot be deleted, so backup.destination keeps growing: \(error)".addingRemedy(
                "Check that the agent may list and delete there")
            if pruneFailure != text { logger.warning("\(text)") }
            pruneFailure = text
        }
    }

    private func hasSpaceForSpool() async throws -> Bool {
        let paths = MariaDBPaths(dataDirectory: configuration.node.dataDirectory)
        return try await BlockingThread.run("backup") {
            try DiskSpace(of: paths.run).fitsSecondDatabase(ofBytes: DirectorySize.bytes(of: paths.data))
        }
    }
}

/// A base backup whose data is stored, and whose record is not.
private struct StoredCopy {
    var size: StoredBaseBackup.Size
    /// The last entry that the copy may hold.
    var end: LogPoint
    var version: String
    var site: BaseBackupMetadata.GaleraSiteDetails?
}

/// What a backup's record says about one entry of the log.
private struct LogPoint: Sendable {
    let lsn: LSN
    let state: GTIDState
    var time: Date?
    let lastTransaction: GTID?

    init(_ lsn: LSN, in log: Log) throws {
        self.lsn = lsn
        state = try log.state(through: lsn)
        time = lsn < log.first ? nil : try log.headers(from: lsn, limit: 1).first?.time
        let located = try state.position.gtids.compactMap { gtid in try log.locate(gtid).map { (lsn: $0, gtid: gtid) } }
        lastTransaction = located.max { $0.lsn < $1.lsn }?.gtid
    }
}
