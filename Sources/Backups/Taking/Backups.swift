import APIModel
import ClusterCore
import Config
import Cryptography
import DataTransfer
import Foundation
import Logging
import MariaDBServer
import NIOCore
import NIOPosix
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import Synchronization
import WANLink

/// Makes backups while it is this member's turn: a copy of the data now and then, and the log all the time.
@NodeLoop
package final class Backups: NodeComponent {
    package let environment: NodeEnvironment
    private let database: any JobDatabase
    private let rota: BackupRota
    package let schedule: BackupSchedule
    package let keys: MemberKeys
    private(set) var status = BackupStatus()
    /// Since the agent's start.
    package private(set) var failures: UInt64 = 0
    /// Nil while it is another member's turn, or the store could not be opened.
    private var catalog: BackupCatalog?
    private var newest: String?
    /// The log is stored through here; nil until there is a copy that it could follow.
    private var logged: LSN?
    /// The events that the store knows as switched off; nil when it must be told again.
    private var notedEvents: [String]?
    /// Where the copy begins that is being made.
    private var copyingFrom: LSN?
    /// The requests of administrators that the last copy has answered.
    private var answered: Set<Int64> = []
    private let trial: BackupTrial
    private var trying: Task<Void, Never>?
    /// What could be tried, and when one was last good.
    private var candidate: (newest: BackupRecord, proven: Date?)?
    private var loop: Task<Void, Never>?
    private var copying: Task<Void, Never>?
    private var notBefore = ContinuousClock.now
    private var copyProgress = CopyProgress()
    /// Of the copy that is being made.
    private var retry: StoreRetry?
    /// In a row.
    private var (failedCopies, failedLogs) = (0, 0)
    /// Of the last copy. It stays in the status although the log can be stored.
    private var copyFailure: String?
    private var pruneFailure: String?

    private nonisolated static let pieceBytesMax = 16 << 20
    /// The folder in which this member has seen the cluster's backups.
    private nonisolated static let folderKey = "backup_folder"
    /// The next attempt waits for longer and longer, up to an hour for a copy, and a minute for the log.
    private static func pauseBeforeCopy(_ failures: Int) -> Duration { .seconds(min(3_600, 60 << min(failures, 6))) }
    private static func pauseBeforeLog(_ failures: Int) -> Duration { .seconds(min(60, 5 << min(failures, 4))) }
    /// Somebody may delete a copy, and then another one is due.
    private static let lookInterval = Duration.seconds(3_600)
    private var nextLookAt = ContinuousClock.now

    /// Nil when no destination is configured.
    package init?(_ environment: NodeEnvironment, _ database: any JobDatabase, _ rota: BackupRota) {
        guard environment.configuration.backup.destination != nil,
            let schedule = BackupSchedule(environment.configuration.backup.schedule)
        else { return nil }
        self.environment = environment
        self.database = database
        self.schedule = schedule
        self.rota = rota
        keys = MemberKeys(environment)
        trial = BackupTrial(environment.configuration, logger: environment.logger)
    }

    /// Whether this member's database is fit for a copy.
    var isAble: Bool { database.isFitForBackup }

    package func start() {
        let interval = Duration.seconds(environment.configuration.backup.logIntervalSeconds)
        loop = Task {
            while !Task.isCancelled {
                // Often enough to notice an administrator's request; the log is stored at its own pace.
                await self.turn(interval)
                do { try await Task.sleep(for: min(interval, .seconds(1))) } catch { return }
            }
        }
    }

    package func stop() {
        loop?.cancel()
        copying?.cancel()
        trial.stop()
    }

    private var nextLogAt = ContinuousClock.now

    private func turn(_ interval: Duration) async {
        guard rota.isOwnTurn else {
            copying?.cancel()
            trial.stop()
            (candidate, copyFailure, pruneFailure, notedEvents) = (nil, nil, nil, nil)
            (catalog, newest, logged, status) = (nil, nil, nil, BackupStatus())
            return
        }
        do {
            let catalog = try await openCatalog()
            if ContinuousClock.now >= nextLogAt {
                nextLogAt = .now + interval
                try await storeLog(in: catalog)
            }
            if isCopyDue { beginCopy(in: catalog) }
            tryIfDue()
        } catch { failed(error) }
    }

    /// The leader has better things to do, unless it is alone.
    private func tryIfDue() {
        guard trying == nil, copying == nil, let candidate, !database.isPrimary || cluster.isOnlyDatabase else {
            return
        }
        trying = Task {
            let hasTried = await trial.runIfDue(candidate.newest, proven: candidate.proven) { [history] in
                history.record("backup", $0)
            }
            if hasTried { catalog = nil }
            trying = nil
        }
    }

    private func openCatalog() async throws -> BackupCatalog {
        if let catalog, copying != nil || (ContinuousClock.now < nextLookAt && keys.isCurrent(catalog)) {
            return catalog
        }
        await cluster.awaitFirstReports()
        try await keys.retry()
        keys.update()
        let (ring, policy) = (keys.ring, keys.policy)
        let (configuration, identity) = (environment.configuration, environment.identity)
        let (era, state, isAsked) = (cluster.term.era, history.store, !rota.requests.isEmpty)
        let (opened, inventory, intervals, proof) = try await BlockingThread.run("backup") {
            let destination = configuration.backup.destination.flatMap { $0.hasPrefix("s3://") ? nil : $0 }
            let folder = destination.map { [UInt8]($0.utf8) }
            let isKnown = try folder != nil && state.value(Self.folderKey) == folder
            // Only a person knows that a folder is new, and not on a disk that is not mounted.
            if let destination, isAsked, !isKnown {
                try DurableFile.makeDirectory(destination, mode: 0o755)
            }
            var catalog = try configuration.openBackups(keys: ring)
            try catalog.claim(
                for: BackupCatalog.Owner(id: identity.clusterID, name: identity.clusterName), policy: policy,
                mayBeEmpty: !isKnown)
            if !isKnown { try state.set(Self.folderKey, to: folder) }
            let inventory = try catalog.inventory()
            return (
                catalog, inventory, try RestorableInterval.all(inventory, in: catalog), try ifReadable(catalog.proof)
            )
        }
        let present = inventory.copies.filter { $0.era == era && !inventory.incomplete.contains($0.id) }
        let pieces = inventory.log.filter { $0.era == era }
        status.key = opened.currentKey?.description
        status.warnings = inventory.unreadable.max { $0.key < $1.key }.map { ["a backup cannot be read: \($0.value)"] }
        newest = present.last?.id
        status.lastCopy = newest
        let interval = intervals.last { $0.chain.copies[0].era == era }
        (status.restorableSince, status.restorableUntil) = (interval?.sinceText, interval?.untilText)
        candidate = interval.flatMap { $0.chain.copies.last }.map { ($0, proof?.at) }
        status.provenAt = proof?.at.formatted(.iso8601)
        logged =
            LogPiece.continuation(of: pieces, from: present.map(\.position.lsn), log: cluster.log.first)
            ?? copyingFrom
        catalog = opened
        nextLookAt = .now + Self.lookInterval
        return opened
    }

    private func failed(_ error: any Error) {
        guard !Task.isCancelled else { return }
        failures += 1
        // Lets the leader choose a member that has the key.
        if let key = (error as? BackupError)?.missingKey { status.key = "\(key)" }
        // Read anew, in case somebody has changed something there.
        catalog = nil
        nextLogAt = .now + Self.pauseBeforeLog(failedLogs)
        failedLogs += 1
        let reason = "\(error)"
        if status.failure != reason {
            logger.error("cannot make a backup: \(reason). The agent tries again")
            history.record("backup", "cannot make a backup: \(reason)")
        }
        status.failure = reason
    }

    // MARK: The log

    private func storeLog(in catalog: BackupCatalog) async throws {
        guard var end = logged else { return }
        let now = Date()
        let log = cluster.log
        let committed = cluster.committed
        // With nothing under way, nothing older can still come from a leader that is heard of.
        let isQuiet = log.last <= committed && cluster.leader != nil
        try await noteEvents(after: end, in: catalog)
        var lastWrite: Date?
        while end < committed {
            let (from, threads) = (end.next, threads)
            let batches: [Batch]
            do {
                batches = try await threads.runIfActive { try log.read(from: from, bytesMax: Self.pieceBytesMax) }
                    .filter { $0.last <= committed }
            } catch let error as WALError {
                guard case .purged = error else { throw error }
                logger.warning(
                    "the backups lack a part of the log that was purged, so the whole database is copied now. Raise wal.max_size_mb if this happens again"
                )
                (logged, newest) = (copyingFrom, nil)
                return
            }
            guard let last = batches.last?.last else { break }
            let piece = LogPiece(era: cluster.term.era, first: from, last: last)
            try await BlockingThread.run("backup") {
                try catalog.put(piece, batches.flatMap { Array($0.bytes.readableBytesView) })
            }
            end = last
            lastWrite = batches.last?.time
            // A copy that was begun meanwhile may have moved it.
            logged = max(logged ?? end, end)
        }
        if isQuiet, end == committed {
            let time = now.addingTimeInterval(-(silenceMax / .seconds(1)))
            lastWrite = max(lastWrite ?? time, time)
        }
        if let lastWrite {
            let stored = StoredLogEnd(era: cluster.term.era, lsn: end, time: lastWrite)
            try await BlockingThread.run("backup") { try catalog.put(stored) }
        }
        if let lastWrite, status.restorableSince != nil {
            status.restorableUntil = max(status.restorableUntil ?? "", lastWrite.formatted(.iso8601))
        }
        failedLogs = 0
        status.loggedThrough = end
        status.loggedAt = now.formatted(.iso8601)
        if copying == nil { status.failure = copyFailure }
    }

    private func noteEvents(after lsn: LSN, in catalog: BackupCatalog) async throws {
        let known = database.disabledEvents
        guard let known, known != notedEvents else { return }
        let change = DisabledEvents.Change(era: cluster.term.era, after: lsn, names: known)
        try await BlockingThread.run("backup") { try catalog.note(change) }
        notedEvents = known
    }

    /// For so long a member may follow a leader that is silent, and their clocks may differ by a second.
    private var silenceMax: Duration {
        .milliseconds(environment.configuration.cluster.electionTimeoutMaxMs) + .seconds(1)
    }

    /// Without the log that was written meanwhile, a copy is no backup. The loop stores it.
    private func storeLog(through end: LSN) async throws {
        nextLogAt = .now
        while logged ?? .zero < end { try await Task.sleep(for: .milliseconds(100)) }
    }

    // MARK: Copies

    private var isCopyDue: Bool {
        guard copying == nil else { return false }
        let last = newest.flatMap { BackupRecord.time(of: $0) }
        // A person does not wait for the end of the pause.
        if !rota.requests.isSubset(of: answered) { return true }
        guard ContinuousClock.now >= notBefore else { return false }
        return schedule.isDue(last: last, now: Date())
    }

    private func beginCopy(in catalog: BackupCatalog) {
        copyProgress = CopyProgress()
        // Whoever asked looks at the status now, and must not find an old failure.
        if !rota.requests.isSubset(of: answered) { (answered, status.failure, copyFailure) = (rota.requests, nil, nil) }
        copying = Task {
            do {
                let record = try await copy(into: catalog)
                (failedCopies, answered) = (0, rota.requests)
                (newest, notedEvents) = (record.id, nil)
                (status.lastCopy, status.failure, copyFailure) = (record.id, nil, nil)
                // How far the log reaches from this copy on is looked up.
                self.catalog = nil
                nextLogAt = .now
                logger.notice(
                    "the backup is complete",
                    metadata: ["id": "\(record.id)", "stored_mb": "\(record.storedBytes >> 20)"])
                history.record("backup", "copy \(record.id), \(record.storedBytes >> 20) MB")
            } catch {
                notBefore = .now + Self.pauseBeforeCopy(failedCopies)
                failedCopies += 1
                failed(error)
                copyFailure = status.failure
            }
            retry = nil
            (status.copyingMB, copyingFrom, copying) = (nil, nil, nil)
        }
    }

    private func copy(into catalog: BackupCatalog) async throws -> BackupRecord {
        let (log, threads) = (cluster.log, threads)
        let id = try await BlockingThread.run("backup") { try catalog.unusedID(at: Date()) }
        let committed = cluster.committed
        let (start, term, state) = try await threads.runIfActive {
            let start = try log.start(ofCopyAt: committed)
            return (start, log.term(at: start), try log.state(through: start))
        }
        guard let term else { throw BackupError("the log was purged at that moment") }
        // What an interrupted copy has left may take the room that this one needs.
        await prune(catalog, current: id)
        copyingFrom = start
        if logged == nil { logged = start }
        logger.notice("copying the database to the backup destination", metadata: ["id": "\(id)"])
        let line: Descriptor
        let isSpooled = await hasRoomForSpool()
        switch database.openBackupCopy(isSpooled: isSpooled) {
        case .socket(let number): line = Descriptor(number)
        case .refused(let reason): throw BackupError(reason)
        }
        let progress = copyProgress
        let retry = StoreRetry(until: .now + (isSpooled ? schedule.interval : Self.patienceWithoutSpool))
        self.retry = retry
        status.copyingMB = 0
        let content = try await withTaskCancellationHandler {
            try await BlockingThread.run("backup") {
                defer { line.close() }
                try line.write(try CopyRequest(through: committed).message())
                return try catalog.copy(id).receive(from: line, retry: retry) { progress.set($0.storedBytes) }
            }
        } onCancel: {
            retry.cancel()
            line.shutDown()
        }
        let end = cluster.committed
        try await storeLog(through: end)
        let (endState, endTime) = try await threads.runIfActive {
            (try log.state(through: end), end < log.first ? nil : try log.read(from: end, bytesMax: 1).first?.time)
        }
        let record = BackupRecord(
            id: id, position: LogPosition(lsn: start, term: term), state: state, end: end, endState: endState,
            finishedAt: Date(), endTime: endTime, content: content,
            version: database.versionText ?? "",
            node: environment.identity.nodeID)
        try await withTaskCancellationHandler {
            try await BlockingThread.run("backup") { try catalog.finish(record, retry: retry) }
        } onCancel: {
            retry.cancel()
        }
        await prune(catalog, current: id)
        return record
    }

    /// A failure is reported, and never stops new backups.
    private func prune(_ catalog: BackupCatalog, current: String) async {
        let keep = environment.configuration.backup.keep
        do {
            try await BlockingThread.run("backup") { try catalog.prune(keep: keep, current: current) }
            pruneFailure = nil
        } catch {
            let text = "old backups cannot be deleted, so backup.destination keeps growing: \(error)"
            if pruneFailure != text { logger.warning("\(text)") }
            pruneFailure = text
        }
    }

    /// With room for a second copy on this host, a copy waits for a destination that does not answer. Without, the program that makes it
    /// would wait, and it may hold a lock.
    private static let patienceWithoutSpool = Duration.seconds(300)

    private func hasRoomForSpool() async -> Bool {
        let paths = ServerPaths(dataDirectory: environment.configuration.node.dataDirectory)
        do {
            return try await BlockingThread.run("backup") {
                let disk = try DiskSpace(of: paths.run)
                return BackupTrialPlan.hasRoom(
                    dataBytes: DirectorySize.bytes(of: paths.data), freeBytes: disk.availableBytes,
                    totalBytes: disk.totalBytes)
            }
        } catch { return false }
    }

    /// For `/status` and the other members.
    var report: BackupStatus? {
        // Before it has looked at the store it does not know the copies of the member before it.
        guard rota.isOwnTurn, catalog != nil || newest != nil || status.failure != nil else { return nil }
        var report = status
        report.member = environment.identity.nodeID
        report.proofFailure = trial.failure
        report.warnings =
            (status.warnings ?? []) + keys.warnings(current: status.key) + [pruneFailure].compactMap(\.self)
        if copying != nil {
            report.copyingMB = copyProgress.bytes >> 20
            report.waiting = retry?.problem
        }
        return report
    }
}

/// Written by the thread that copies.
private final class CopyProgress: Sendable {
    private let stored = Mutex<UInt64>(0)
    var bytes: UInt64 { stored.withLock { $0 } }
    func set(_ bytes: UInt64) { stored.withLock { $0 = bytes } }
}
