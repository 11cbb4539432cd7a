import APIModel
import ClusterCore
import Config
import Cryptography
import DataTransfer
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
    /// The newest base backup that the archived log continues; nil if a new one is needed.
    private var newest: BaseBackupMetadata?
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
        report.notes = newest?.site?.notes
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
        if archiver.era != archiver.currentEra {
            baseBackup.abandon()
            archiver.job.postpone(by: .zero)
            (self.catalog, archiver.archivedEvents) = (nil, nil)
        }
        let catalog = try await openCatalog()
        if archiver.job.isDue {
            archiver.job.postpone(by: .seconds(configuration.backup.logIntervalSeconds))
            archiver.job.start({ try await self.archiveLog(to: catalog) }, onFailure: failed)
            // Opening the catalog resets the archive position, so the two must not overlap.
            await archiver.job.waitUntilFinished()
            guard archiver.job.state == .finished else { return }
        }
        guard !baseBackup.job.isRunning, database.isFitForBackup else { return }
        let isRequested = !coordinator.requests.isSubset(of: servedRequests)
        if isRequested {
            // `backup now` skips the backoff. It polls the status, where it must not find an old failure.
            (servedRequests, status.failure) = (coordinator.requests, nil)
            baseBackup.job.skipBackoff()
        }
        if isRequested || isBaseBackupDue {
            baseBackup.job.startIfDue({ try await self.takeBaseBackup(into: catalog) }, onFailure: baseBackupFailed)
        }
        // A trial restore would slow down the primary, so it runs there only if there is no other database. A
        // bridge's agent usually has a host of its own, and may be the only one with a destination.
        if !baseBackup.job.isRunning,
            !database.isPrimary || cluster.isOnlyDatabase || cluster.capabilities.discoversServers
        {
            trial.startIfDue { self.catalog = nil }
        }
    }

    /// Nothing after a gap in the log can be restored until there is a new base backup.
    private var hasGapAfterNewest: Bool { archiver.timeline?.gaps.last ?? .zero > newest?.position.lsn ?? .limit }

    /// A base backup is due on schedule, and when the last one and the log no longer add up to the database.
    private var isBaseBackupDue: Bool {
        guard let newest, !hasGapAfterNewest else { return true }
        if case .streamed(let source) = database.backupMethod, newest.node == identity.nodeID,
            newest.site?.unloggedWrites != source.unloggedWrites
        {
            return true
        }
        return schedule.isDue(last: BaseBackupMetadata.time(of: newest.id), now: clock.date)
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
        let (state, isRequested) = (history.store, !coordinator.requests.isEmpty)
        let (opened, inventory, intervals, lastTrial, unproven) = try await BlockingThread.run("backup") {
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
            // An unreadable record only makes the next trial restore due, and must not stop the backups.
            return (catalog, inventory, intervals, try? catalog.lastTrial(), try catalog.unprovenCopies(in: inventory))
        }
        if case .streamed(let source) = database.backupMethod, let copy = inventory.usable.last, let site = copy.site {
            try await baseBackup.assessRestore(of: source, settings: site.settings, isPhysical: !copy.isLogical)
        }
        archiver.resume(inventory, orAfter: baseBackup.start)
        let era = archiver.era
        status.key = opened.currentKey?.description
        status.warnings = inventory.unreadable.max { $0.key < $1.key }.map {
            [
                "a backup cannot be read: \($0.value)".addingRemedy(
                    "Check the destination, and see `wolfscale backup list` for the backups that can be restored")
            ]
        }
        if let warning = BaseBackupMetadata.warning(forUnproven: unproven) {
            status.warnings = (status.warnings ?? []) + [warning]
        }
        newest = inventory.copies.last { $0.era == era && !inventory.incomplete.contains($0.id) }
        status.lastCopy = newest?.id
        let usable = inventory.usable.last { $0.era == era }
        let window = usable.flatMap { copy in RecoveryWindow.all(intervals).last { $0.copies.contains(copy.id) } }
        status.restorableSince = window?.since.formatted(.iso8601)
        status.restorableUntil = window?.until.formatted(.iso8601)
        trial.candidate = usable.map { ($0, lastTrial?.at) }
        status.provenAt = lastTrial?.at.formatted(.iso8601)
        catalog = opened
        catalogExpiry = clock.now + Self.catalogLifetime
        return opened
    }

    private func archiveLog(to catalog: BackupCatalog) async throws {
        let now = clock.date
        do {
            guard let end = try await archiver.run(catalog, disabledEvents: database.disabledEvents) else { return }
            if let time = end.time, status.restorableSince != nil, !hasGapAfterNewest {
                status.restorableUntil = max(status.restorableUntil ?? "", time.formatted(.iso8601))
            }
            // On a bridge, the first restorable moment comes a little after the first base backup.
            if newest?.site != nil, status.restorableSince == nil { catalogExpiry = .zero }
            let loggedAt = cluster.capabilities.holdsCommits ? now : end.time
            (status.loggedThrough, status.loggedAt) = (end.lsn, loggedAt?.formatted(.iso8601))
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
        (newest, status.lastCopy, status.failure) = (record, record.id, nil)
        // Reading the destination again finds the restorable interval of the new backup.
        self.catalog = nil
        archiver.archivedEvents = nil
        archiver.job.postpone(by: .zero)
        let storedMB = record.storedBytes >> 20
        logger.notice("the backup is complete", metadata: ["id": "\(record.id)", "stored_mb": "\(storedMB)"])
        for note in record.site?.notes ?? [] { logger.warning("the backup \(record.id): \(note)") }
        history.record("backup", "copy \(record.id), \(storedMB) MB")
    }

    /// A backup that has given way to an operation at its site has not failed. It is made later, or at another site.
    private func baseBackupFailed(_ error: any Error) {
        guard error is TransientCopyError, !database.isFitForBackup else { return failed(error) }
        logger.notice("the backup is postponed: \(error)")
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
            logger.error(
                """
                cannot make a backup: \(reason). The agent tries again later; `wolfscale backup now` does so at once
                """)
            history.record("backup", "cannot make a backup: \(reason)")
        }
        status.failure = reason
    }
}
