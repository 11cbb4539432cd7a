import APIModel
import ClusterCore
import Config
import Cryptography
import Foundation
import Jobs
import Logging
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Schedules base backups, log archiving and trial restores while the leader assigns the backups to this member.
@NodeLoop
package final class BackupService: NodeComponent {
    package let environment: NodeEnvironment
    package let schedule: BackupSchedule
    package let keys: BackupKeyTracker
    /// The number of failures since the agent started.
    package private(set) var failures: UInt64 = 0
    let database: any BackupCapableDatabase
    /// Opens the destination, and starts the other jobs when they are due.
    let scheduler: Job
    let archiver: RaftLogArchiver
    let baseBackup: BaseBackupJob
    private let trial: TrialRestore
    private let coordinator: BackupCoordinator
    private var status = BackupStatus()
    /// The open destination. Setting it to nil makes the scheduler read the destination again.
    private var catalog: BackupCatalog?
    private var catalogExpiry = ClusterCore.Instant.zero
    /// The id of the newest base backup that the archived log continues; nil if a new one is needed.
    private var newest: String?
    /// The `backup now` requests that the last base backup has served.
    private var servedRequests: Set<Int64> = []

    /// The state store key of the folder in which this member has seen the cluster's backups.
    private nonisolated static let folderKey = "backup_folder"
    /// How often the destination is read again. If somebody has deleted a backup, a new one may be due.
    private static let catalogLifetime = Duration.seconds(3_600)
    private static let recheckDelay = Duration.seconds(5)

    /// Returns nil if no backup destination is configured.
    package init?(
        _ environment: NodeEnvironment, _ database: any BackupCapableDatabase, _ coordinator: BackupCoordinator
    ) {
        let settings = environment.configuration.backup
        guard settings.destination != nil, let schedule = BackupSchedule(settings.schedule) else { return nil }
        self.environment = environment
        self.database = database
        self.schedule = schedule
        self.coordinator = coordinator
        keys = BackupKeyTracker(environment)
        scheduler = environment.jobs.makeJob("backup scheduling", backoff: .fixed(.seconds(1)))
        archiver = RaftLogArchiver(environment)
        baseBackup = BaseBackupJob(archiver)
        trial = TrialRestore(environment)
    }

    /// The backup status for `/status` and the other members; nil unless this member takes the backups.
    var report: BackupStatus? {
        // The backups of the previously assigned member are unknown until the destination has been read.
        guard coordinator.isAssignedHere, catalog != nil || newest != nil || status.failure != nil else { return nil }
        var report = status
        report.member = identity.nodeID
        report.proofFailure = trial.job.failure
        report.warnings = (status.warnings ?? []) + keys.warnings(current: status.key)
        baseBackup.fill(&report)
        return report
    }

    func reconcile() {
        keys.update()
        scheduler.startIfDue(startDueJobs, onFailure: failed)
    }

    private func startDueJobs() async throws {
        guard coordinator.isAssignedHere else {
            baseBackup.abandon()
            trial.job.abandon()
            (archiver.archivedThrough, archiver.archivedEvents) = (nil, nil)
            (catalog, newest, status) = (nil, nil, BackupStatus())
            return
        }
        let catalog = try await openCatalog()
        if archiver.job.isDue {
            archiver.job.postpone(by: .seconds(configuration.backup.logIntervalSeconds))
            archiver.job.start({ try await self.archiveLog(to: catalog) }, onFailure: failed)
            // Opening the catalog resets the archive position, so the two must not overlap.
            await archiver.job.waitUntilFinished()
            guard archiver.job.state == .finished else { return }
        }
        guard !baseBackup.job.isRunning else { return }
        let isRequested = !coordinator.requests.isSubset(of: servedRequests)
        if isRequested {
            // `backup now` skips the backoff. It polls the status, where it must not find an old failure.
            (servedRequests, status.failure) = (coordinator.requests, nil)
            baseBackup.job.skipBackoff()
        }
        if isRequested || schedule.isDue(last: newest.flatMap(BaseBackupMetadata.time), now: clock.date) {
            baseBackup.job.startIfDue({ try await self.takeBaseBackup(into: catalog) }, onFailure: failed)
        }
        // A trial restore would slow down the primary, so it runs there only if there is no other database.
        if !baseBackup.job.isRunning, !database.isPrimary || cluster.isOnlyDatabase {
            trial.startIfDue { self.catalog = nil }
        }
    }

    private func openCatalog() async throws -> BackupCatalog {
        if let catalog, baseBackup.job.isRunning || (clock.now < catalogExpiry && keys.isCurrent(catalog)) {
            return catalog
        }
        await cluster.awaitFirstReports()
        try await keys.reloadIfUnreadable()
        keys.update()
        let (ring, policy, configuration) = (keys.ring, keys.policy, configuration)
        let owner = BackupCatalog.OwningCluster(id: identity.clusterID, name: identity.clusterName)
        let (era, state, isRequested) = (cluster.term.era, history.store, !coordinator.requests.isEmpty)
        let (opened, inventory, intervals, lastTrial) = try await BlockingThread.run("backup") {
            let destination = configuration.backup.destination.flatMap { $0.hasPrefix("s3://") ? nil : $0 }
            let folder = destination.map { [UInt8]($0.utf8) }
            let isKnown = try folder != nil && state.value(Self.folderKey) == folder
            // A missing folder may be on an unmounted disk, so only an administrator's request creates it.
            if let destination, isRequested, !isKnown { try DurableFile.makeDirectory(destination, mode: 0o755) }
            var catalog = try configuration.openBackups(keys: ring)
            try catalog.claim(for: owner, policy: policy, mayBeEmpty: !isKnown)
            if !isKnown { try state.set(Self.folderKey, to: folder) }
            let inventory = try catalog.inventory()
            let intervals = try RestorableInterval.all(inventory, in: catalog)
            return (catalog, inventory, intervals, try ifReadable(catalog.lastTrial))
        }
        let present = inventory.copies.filter { $0.era == era && !inventory.incomplete.contains($0.id) }
        let pieces = inventory.log.filter { $0.era == era }
        status.key = opened.currentKey?.description
        status.warnings = inventory.unreadable.max { $0.key < $1.key }.map { ["a backup cannot be read: \($0.value)"] }
        newest = present.last?.id
        status.lastCopy = newest
        let interval = intervals.last { $0.chain.copies[0].era == era }
        (status.restorableSince, status.restorableUntil) = (interval?.sinceText, interval?.untilText)
        trial.candidate = interval.flatMap { $0.chain.copies.last }.map { ($0, lastTrial?.at) }
        status.provenAt = lastTrial?.at.formatted(.iso8601)
        let end = ArchivedLogRange.continuation(of: pieces, from: present.map(\.position.lsn), log: cluster.log.first)
        archiver.archivedThrough = end ?? baseBackup.start
        catalog = opened
        catalogExpiry = clock.now + Self.catalogLifetime
        return opened
    }

    private func archiveLog(to catalog: BackupCatalog) async throws {
        let now = clock.date
        do {
            guard let end = try await archiver.run(catalog, disabledEvents: database.disabledEvents) else { return }
            if let time = end.time, status.restorableSince != nil {
                status.restorableUntil = max(status.restorableUntil ?? "", time.formatted(.iso8601))
            }
            (status.loggedThrough, status.loggedAt) = (end.lsn, now.formatted(.iso8601))
            // The failure of a base backup stays in the status although the log is being archived.
            if !baseBackup.job.isRunning { status.failure = baseBackup.job.failure }
        } catch WALError.purged {
            logger.warning(
                "the backups lack a part of the log that was purged, so the whole database is copied now. Raise wal.max_size_mb if this happens again"
            )
            (archiver.archivedThrough, newest) = (baseBackup.start, nil)
        }
    }

    private func takeBaseBackup(into catalog: BackupCatalog) async throws {
        let record = try await baseBackup.run(catalog, of: database, retryingFor: schedule.interval)
        servedRequests = coordinator.requests
        (newest, status.lastCopy, status.failure) = (record.id, record.id, nil)
        // Reading the destination again finds the restorable interval of the new backup.
        self.catalog = nil
        archiver.archivedEvents = nil
        archiver.job.postpone(by: .zero)
        let storedMB = record.storedBytes >> 20
        logger.notice("the backup is complete", metadata: ["id": "\(record.id)", "stored_mb": "\(storedMB)"])
        history.record("backup", "copy \(record.id), \(storedMB) MB")
    }

    private func failed(_ error: any Error) {
        failures += 1
        // A successful run of the archiver clears a transient failure from the status, so it comes soon.
        if !archiver.job.isRunning, archiver.job.failure == nil { archiver.job.postpone(by: Self.recheckDelay) }
        // Reporting the missing key lets the leader assign the backups to a member that has it.
        if let key = (error as? BackupError)?.missingKey { status.key = "\(key)" }
        // Somebody may have changed the destination, so it is read again.
        catalog = nil
        let reason = "\(error)"
        if status.failure != reason {
            logger.error("cannot make a backup: \(reason). The agent tries again")
            history.record("backup", "cannot make a backup: \(reason)")
        }
        status.failure = reason
    }
}
