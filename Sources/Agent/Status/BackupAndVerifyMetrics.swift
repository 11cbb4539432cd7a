import APIModel
import Backups
import Config
import Foundation
import Platform
import Probes

/// The metrics that show whether the data is backed up and compared.
enum BackupAndVerifyMetrics {
    /// - Parameter status: The status from the member that takes backups; nil while none does.
    /// - Parameter days: The interval of trial restores; 0 if there are none.
    /// - Parameter failures: The number of failed attempts on this member.
    static func backup(
        _ status: BackupStatus?, _ schedule: BackupSchedule, trialDays days: Int, failures: UInt64, now: Date
    ) -> [MetricFamily] {
        let copied = status?.lastCopy.flatMap { BaseBackupMetadata.time(of: $0) }
        let logged = time(status?.loggedAt)
        let until = time(status?.restorableUntil)
        return [
            .gauge(
                "wolfscale_backup_interval_seconds", "How often the data is copied (backup.schedule).",
                schedule.interval / .seconds(1)),
            .gauge(
                "wolfscale_backup_last_copy_seconds", "When the newest copy of the data was begun, since 1970.",
                copied?.timeIntervalSince1970),
            .gauge(
                "wolfscale_backup_last_log_seconds", "When the log was last stored, since 1970.",
                logged?.timeIntervalSince1970),
            // An archived log is restorable only together with a base backup.
            .gauge(
                "wolfscale_backup_age_seconds", "Age of the newest moment that can be restored.",
                copied == nil ? nil : (until ?? logged).map { max(0, now.timeIntervalSince($0)) }),
            .gauge(
                "wolfscale_backup_restorable_since_seconds",
                "The Unix time from which every moment can be restored without a gap.",
                time(status?.restorableSince)?.timeIntervalSince1970),
            .gauge(
                "wolfscale_backup_restorable_until_seconds", "The newest moment that can be restored, since 1970.",
                until?.timeIntervalSince1970),
            .gauge(
                "wolfscale_backup_trial_interval_seconds",
                "How often a backup is restored for a trial (backup.check_days).",
                days == 0 ? nil : Double(days) * 86_400),
            .gauge(
                "wolfscale_backup_last_trial_seconds",
                "When a backup was last restored for a trial and was good, since 1970.",
                time(status?.provenAt)?.timeIntervalSince1970),
            .gauge("wolfscale_backup_copying", "1 while the data is copied.", status?.copyingMB != nil),
            .gauge("wolfscale_backup_failing", "1 while copies, or the log, cannot be stored.", status?.failure != nil),
            .counter(
                "wolfscale_backup_failures_total", "Failed attempts of this member to store a backup or the log.",
                failures),
        ]
    }

    /// - Parameter hours: The interval of scheduled verifications; 0 if there are none.
    static func verification(_ status: DataVerificationStatus, everyHours hours: Int) -> [MetricFamily] {
        [
            .gauge(
                "wolfscale_verification_interval_seconds", "How often all rows are compared (database.verify_hours).",
                hours == 0 ? nil : Double(hours) * 3_600),
            .gauge("wolfscale_verification_running", "1 while rows are compared.", status.table != nil),
            .gauge(
                "wolfscale_verification_last_seconds", "When all tables were last compared, since 1970.",
                time(status.completeAt)?.timeIntervalSince1970),
            .gauge(
                "wolfscale_verification_differences",
                "Tables and definitions in which a member differs, as the present or last comparison found.",
                UInt64(status.differences.count + (status.definitions?.count ?? 0))),
            .gauge(
                "wolfscale_verification_differed_seconds",
                "When differences were last found, since 1970; missing once all tables were compared without any.",
                time(status.differedAt)?.timeIntervalSince1970),
        ]
    }

    private static func time(_ text: String?) -> Date? { text.flatMap { Date(iso8601: $0) } }
}
