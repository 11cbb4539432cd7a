import Config
import Foundation
import Jobs
import Logging
import Platform
import Probes
import Replication

/// Periodically runs `wolfscale backup check` at the lowest CPU priority, to prove that the newest backup is restorable.
@NodeLoop
final class TrialRestore: NodeComponent {
    let environment: NodeEnvironment
    let job: Job
    /// The newest restorable backup, and the time of the last successful trial restore.
    var candidate: (newest: BaseBackupMetadata, lastSuccess: Date?)?
    /// The time of the first backup seen here. With hourly backups, the newest is never old enough for a first trial.
    private var firstBackup: Date?

    private static let niceness: CInt = 19
    /// The first trial restore comes soon after the first backup, but not while the cluster is still being set up.
    private nonisolated static let firstDelaySeconds: TimeInterval = 3_600

    init(_ environment: NodeEnvironment) {
        self.environment = environment
        job = environment.jobs.makeJob("trial restore", backoff: .fixed(.seconds(86_400)))
    }

    /// - Parameter days: The interval between trial restores; 0 disables them.
    nonisolated static func isDue(everyDays days: Int, lastSuccess: Date?, firstBackup: Date, now: Date) -> Bool {
        guard days > 0 else { return false }
        guard let lastSuccess else { return now.timeIntervalSince(firstBackup) > firstDelaySeconds }
        return now.timeIntervalSince(lastSuccess) > Double(days) * 86_400
    }

    /// - Parameter ended: Called after a trial restore, whatever its result.
    func startIfDue(ended: @escaping @NodeLoop () -> Void) {
        guard let (newest, lastSuccess) = candidate else { return }
        firstBackup = firstBackup ?? BaseBackupMetadata.time(of: newest.id)
        let days = configuration.backup.checkDays
        guard let file = configuration.file, let firstBackup,
            Self.isDue(everyDays: days, lastSuccess: lastSuccess, firstBackup: firstBackup, now: clock.date)
        else { return }
        job.startIfDue { [self] in
            defer { ended() }
            try await run(newest, configurationFile: file)
        } onFailure: { [self] error in
            let text = "the trial of the backup \(newest.id) failed: \(error)"
            logger.error("\(text). The agent tries again tomorrow; to try it now, run: wolfscale backup check")
            history.record("backup", text)
        }
    }

    private func run(_ backup: BaseBackupMetadata, configurationFile: String) async throws {
        let directory = configuration.backupCheckDirectory
        try DurableFile.makeDirectory(directory)
        guard try DiskSpace(of: directory).fitsSecondDatabase(ofBytes: backup.dataBytes) else {
            throw BackupError(
                "\(directory) has no room for a second database. Set backup.check_dir to a folder on another disk")
        }
        let log = MariaDBPaths(dataDirectory: configuration.node.dataDirectory).run + "/backup-check.log"
        unlink(log)
        let child = try ChildProcess.spawn(
            [AgentVersion.executable, "backup", "check", "--config", configurationFile], log: log, isOwn: true)
        // The command's threads and its server inherit the priority.
        setpriority(__priority_which_t(PRIO_PROCESS.rawValue), id_t(child), Self.niceness)
        logger.notice("restoring the newest backup for a trial", metadata: ["id": "\(backup.id)", "log": "\(log)"])
        let status = try await withTaskCancellationHandler {
            try await BlockingThread.run("backup-trial") { ChildProcess.wait(for: child) }
        } onCancel: {
            // The command removes its scratch server on SIGTERM.
            kill(child, SIGTERM)
        }
        guard status == 0 else { throw BackupError(ChildProcess.lastError(in: log)) }
        history.record("backup", "the backup \(backup.id) was restored for a trial, and is good")
    }
}

extension DiskSpace {
    /// Whether a second database and its log fit, and leave a tenth of the disk free for the live database.
    func fitsSecondDatabase(ofBytes bytes: UInt64) -> Bool {
        // The size comes from a backup's record, so it may be large enough to overflow.
        bytes < availableBytes && availableBytes - bytes > bytes / 2 + totalBytes / 10
    }
}

extension Configuration {
    /// The directory in which trial restores run.
    package var backupCheckDirectory: String { backup.checkDirectory ?? node.dataDirectory + "/check" }
}
