import API
import APIModel
import Foundation
import Probes
import Testing

@testable import Agent
@testable import Config

@Suite struct DataProtectionMetricsTests {
    private func values(_ families: [MetricFamily]) -> [String: Double] {
        Dictionary(uniqueKeysWithValues: families.compactMap { one in one.samples.first.map { (one.name, $0.value) } })
    }

    @Test func backups() throws {
        let schedule = try #require(BackupSchedule("12h"))
        let now = try Date("2026-12-17T15:00:00Z", strategy: .iso8601)
        var status = backupStatus(lastCopy: "20261217-140500", loggedAt: "2026-12-17T14:59:30Z")
        var found = values(BackupAndVerifyMetrics.backup(status, schedule, trialDays: 7, failures: 3, now: now))
        #expect(found["wolfscale_backup_interval_seconds"] == 43_200)
        #expect(found["wolfscale_backup_last_copy_seconds"] == now.timeIntervalSince1970 - 55 * 60)
        #expect(found["wolfscale_backup_last_log_seconds"] == now.timeIntervalSince1970 - 30)
        #expect(found["wolfscale_backup_age_seconds"] == 30)
        #expect(found["wolfscale_backup_failures_total"] == 3)
        #expect(found["wolfscale_backup_trial_interval_seconds"] == 604_800)
        #expect(found["wolfscale_backup_last_trial_seconds"] == nil)
        status.restorableSince = "2026-12-10T15:00:00Z"
        status.restorableUntil = "2026-12-17T14:59:00Z"
        status.provenAt = "2026-12-16T15:00:00Z"
        found = values(BackupAndVerifyMetrics.backup(status, schedule, trialDays: 0, failures: 3, now: now))
        #expect(found["wolfscale_backup_age_seconds"] == 60)
        #expect(found["wolfscale_backup_restorable_since_seconds"] == now.timeIntervalSince1970 - 604_800)
        #expect(found["wolfscale_backup_restorable_until_seconds"] == now.timeIntervalSince1970 - 60)
        #expect(found["wolfscale_backup_last_trial_seconds"] == now.timeIntervalSince1970 - 86_400)
        #expect(found["wolfscale_backup_trial_interval_seconds"] == nil)
    }

    /// The log is stored already while the first copy is made.
    @Test func nothingCanBeRestoredWithoutACopy() throws {
        let status = backupStatus(loggedAt: "2026-12-17T14:59:30Z", copyingMB: 5)
        let found = values(
            BackupAndVerifyMetrics.backup(status, .daily(hour: 2, minute: 30), trialDays: 7, failures: 0, now: Date()))
        #expect(found["wolfscale_backup_age_seconds"] == nil && found["wolfscale_backup_last_copy_seconds"] == nil)
        #expect(found["wolfscale_backup_copying"] == 1 && found["wolfscale_backup_interval_seconds"] == 86_400)
    }

    @Test func differencesStayUntilAllTablesAreFoundEqual() {
        func differed(_ status: DataVerificationStatus) -> Double? {
            values(BackupAndVerifyMetrics.verification(status, everyHours: 24))[
                "wolfscale_verification_differed_seconds"]
        }
        let noon = Date(timeIntervalSince1970: 1_797_508_800)
        var status = DataVerificationStatus(table: nil, tables: 5)
        status.differences = [.init(node: "db3", table: "shop.orders", keys: ["4711"])]
        status.finish(at: noon, isComplete: true)
        let first = differed(status)
        #expect(first != nil)
        status.differences = []
        status.finish(at: noon + 0.25, isComplete: false)
        #expect(differed(status) == first)
        #expect(status.completeAt == "2026-12-17T12:00:00Z" && status.finishedAt == "2026-12-17T12:00:00.250Z")
        status.finish(at: noon + 1, isComplete: true)
        #expect(differed(status) == nil)
    }
}

private func backupStatus(lastCopy: String? = nil, loggedAt: String, copyingMB: UInt64? = nil) -> BackupStatus {
    var status = BackupStatus()
    (status.lastCopy, status.loggedAt, status.copyingMB) = (lastCopy, loggedAt, copyingMB)
    return status
}
