import Config
import DataTransfer
import Foundation
import Glibc
import Logging
import MariaDBServer
import Platform
import Probes

/// Restores the newest backup now and then without being asked, with what the processor has left.
@NodeLoop
final class BackupTrial {
    private let configuration: Configuration
    private let logger: Logger
    private var child: pid_t?
    private var notBefore = ContinuousClock.now
    /// With copies every hour, the newest one is never old enough for a first trial.
    private var firstCopied: Date?
    private(set) var failure: String?

    private static let niceness: CInt = 19
    private static let pauseAfterFailure = Duration.seconds(24 * 3_600)

    init(_ configuration: Configuration, logger: Logger) {
        self.configuration = configuration
        self.logger = logger
    }

    /// - Returns: whether a trial was made, whatever came of it.
    func runIfDue(_ newest: BackupRecord, proven: Date?, note: @escaping @NodeLoop (String) -> Void) async -> Bool {
        firstCopied = firstCopied ?? BackupRecord.time(of: newest.id)
        guard child == nil, ContinuousClock.now >= notBefore, let file = configuration.file, let copied = firstCopied,
            BackupTrialPlan.isDue(
                everyDays: configuration.backup.checkDays, proven: proven, copied: copied, now: Date())
        else { return false }
        notBefore = .now + Self.pauseAfterFailure
        let paths = ServerPaths(dataDirectory: configuration.node.dataDirectory)
        let log = paths.run + "/backup-check.log"
        do {
            let directory = configuration.backupCheckDirectory
            try DurableFile.makeDirectory(directory)
            let disk = try DiskSpace(of: directory)
            guard
                BackupTrialPlan.hasRoom(
                    dataBytes: newest.dataBytes, freeBytes: disk.availableBytes, totalBytes: disk.totalBytes)
            else {
                throw BackupError(
                    "\(directory) has no room for a second database. Set backup.check_dir to a folder on another disk")
            }
            unlink(log)
            let started = try ChildProcess.spawn(
                [AgentVersion.executable, "backup", "check", "--config", file], log: log, isOwn: true)
            // Its server and its threads will have the same.
            setpriority(__priority_which_t(PRIO_PROCESS.rawValue), id_t(started), Self.niceness)
            child = started
            logger.notice("restoring the newest backup for a trial", metadata: ["id": "\(newest.id)", "log": "\(log)"])
            let status = try await BlockingThread.run("backup-trial") { ChildProcess.wait(for: started) }
            child = nil
            guard status == 0 else { throw BackupError(CopyDonor.lastError(log)) }
            (failure, notBefore) = (nil, .now)
            note("the backup \(newest.id) was restored for a trial, and is good")
        } catch {
            child = nil
            failure = "\(error)"
            logger.error(
                "the trial of the backup \(newest.id) failed: \(error). The agent tries again tomorrow; to try it now, run: wolfscale backup check"
            )
            note("the trial of the backup \(newest.id) failed: \(error)")
        }
        return true
    }

    /// The command removes what it has made.
    func stop() { if let child { kill(child, SIGTERM) } }
}

/// When the newest backup is restored for a trial, and whether there is room for it.
enum BackupTrialPlan {
    /// A first backup is tried soon, but not while people are still setting up the cluster.
    private static let firstWait: TimeInterval = 3_600

    /// - Parameters:
    ///   - days: How often; 0: never.
    ///   - proven: When a backup was last good.
    ///   - copied: Since when there is one.
    static func isDue(everyDays days: Int, proven: Date?, copied: Date, now: Date) -> Bool {
        guard days > 0 else { return false }
        guard let proven else { return now.timeIntervalSince(copied) > firstWait }
        return now.timeIntervalSince(proven) > Double(days) * 86_400
    }

    /// The database, its log, and a tenth of the disk that stays free for the live one.
    static func hasRoom(dataBytes: UInt64, freeBytes: UInt64, totalBytes: UInt64) -> Bool {
        freeBytes > dataBytes + dataBytes / 2 + totalBytes / 10
    }
}

extension Configuration {
    /// Where backups are restored for a trial.
    package var backupCheckDirectory: String { backup.checkDirectory ?? node.dataDirectory + "/check" }
}
