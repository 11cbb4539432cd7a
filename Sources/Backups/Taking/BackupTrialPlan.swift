import Foundation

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
