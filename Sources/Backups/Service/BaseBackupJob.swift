import APIModel
import ClusterCore
import Config
import DataTransfer
import Foundation
import Jobs
import Logging
import MariaDBServer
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

    private static let backoff = Backoff(from: .seconds(60), upTo: .seconds(3_600))
    /// How long an unspooled backup waits for an unreachable destination. `mariadb-backup` waits too, and may hold a lock.
    private static let unspooledRetryLimit = Duration.seconds(300)

    init(_ archiver: RaftLogArchiver) {
        self.archiver = archiver
        job = archiver.jobs.makeJob("base backup", backoff: Self.backoff)
    }

    var environment: NodeEnvironment { archiver.environment }

    func fill(_ status: inout BackupStatus) {
        if let pruneFailure { status.warnings?.append(pruneFailure) }
        if job.isRunning { status.copyingMB = storedBytes.load(ordering: .relaxed) >> 20 }
        status.waiting = retry?.problem
    }

    /// Cancels the backup in progress and clears the failures, when this member no longer takes the backups.
    func abandon() {
        pruneFailure = nil
        job.abandon()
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
        guard let term else { throw BackupError("the log was purged at that moment") }
        // The parts of an interrupted backup may take the space that this one needs.
        await prune(catalog, current: id)
        self.start = start
        if archiver.archivedThrough == nil { archiver.archivedThrough = start }
        logger.notice("copying the database to the backup destination", metadata: ["id": "\(id)"])
        let isSpooled = (try? await hasSpaceForSpool()) ?? false
        let donor: BlockingFileDescriptor
        switch database.openBackupCopy(isSpooled: isSpooled) {
        case .socket(let number): donor = BlockingFileDescriptor(number)
        case .refused(let reason): throw BackupError(reason)
        }
        let retry = BackupStoreRetry(for: isSpooled ? limit : Self.unspooledRetryLimit)
        self.retry = retry
        let size = try await withTaskCancellationHandler {
            try await BlockingThread.run("backup") {
                defer { donor.close() }
                try donor.write(try PhysicalCopyRequest(through: committed).message())
                return try catalog.copy(id).receive(from: donor, retry: retry) {
                    self.storedBytes.store($0.storedBytes, ordering: .relaxed)
                }
            }
        } onCancel: {
            retry.cancel()
            donor.shutDown()
        }
        // A base backup is restorable only with the log that was written while it was taken.
        let end = cluster.committed
        try await archiver.flush(through: end)
        let (endState, endTime) = try await threads.runIfActive {
            (try log.state(through: end), end < log.first ? nil : try log.read(from: end, bytesMax: 1).first?.time)
        }
        let record = BaseBackupMetadata(
            id: id, position: RaftLogPosition(lsn: start, term: term), state: state, end: end, endState: endState,
            finishedAt: clock.date, endTime: endTime, dataBytes: size.dataBytes, storedBytes: size.storedBytes,
            parts: size.parts, version: database.versionText ?? "", node: identity.nodeID)
        try await withTaskCancellationHandler {
            try await BlockingThread.run("backup") { try catalog.finish(record, retry: retry) }
        } onCancel: {
            retry.cancel()
        }
        await prune(catalog, current: id)
        return record
    }

    /// Deletes old backups. A failure to do so is reported, but never stops new backups.
    private func prune(_ catalog: BackupCatalog, current: String) async {
        let keep = configuration.backup.keep
        do {
            try await BlockingThread.run("backup") { try catalog.prune(keep: keep, current: current) }
            pruneFailure = nil
        } catch {
            let text = "old backups cannot be deleted, so backup.destination keeps growing: \(error)"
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
