import ClusterCore
import Config
import Foundation
import Platform

package enum RestoreTargetPoint: Sendable, Equatable {
    /// The end of the stored log. It is an error if a part of the log is missing.
    case latest
    /// The last entry that can be restored, even if later ones were stored once.
    case latestAvailable
    /// Restores everything that was written by this time, by the leader's clock.
    case time(Date)
    /// Restores through this transaction.
    case gtid(GTID)
    /// Restores what a snapshot of a live database holds, which was taken at that time.
    case snapshot(GTIDPosition, at: Date)

    package init(to: String?, gtid: String?) throws(CLIError) {
        switch (to, gtid) {
        case (nil, nil): self = .latest
        case (let text?, nil): self = .time(try RestoreTimeFormat.read(text))
        case (nil, let text?):
            guard let gtid = GTID(text) else { throw CLIError("--to-gtid takes a GTID like 0-1-42, not \(text)") }
            self = .gtid(gtid)
        case (_?, _?): throw CLIError("give --to or --to-gtid, not both")
        }
    }
}

/// Parses and formats the times that administrators give to the restore commands.
package enum RestoreTimeFormat {
    /// - Parameter text: `14:05` today, `2026-12-17 14:05` by this host's clock, or `2026-12-17T14:05:00Z`. Seconds may be left out.
    package static func read(_ text: String, option: String = "--to", now: Date = Date(), zone: TimeZone = .current)
        throws(CLIError) -> Date
    {
        if let time = Date(iso8601: text) { return time }
        guard let match = text.wholeMatch(of: /(?:(\d{4})-(\d\d)-(\d\d)[ T])?(\d\d?):(\d\d)(?::(\d\d))?/) else {
            throw CLIError(
                "\(option) takes a time like 14:05, \"2026-12-17 14:05\" or 2026-12-17T14:05:00Z, not \(text)")
        }
        var calendar = Calendar(identifier: .gregorian)
        calendar.timeZone = zone
        var parts = calendar.dateComponents([.year, .month, .day], from: now)
        if let year = match.1.flatMap({ Int($0) }), let month = match.2.flatMap({ Int($0) }),
            let day = match.3.flatMap({ Int($0) })
        {
            (parts.year, parts.month, parts.day) = (year, month, day)
        }
        (parts.hour, parts.minute, parts.second) = (Int(match.4), Int(match.5), match.6.flatMap { Int($0) } ?? 0)
        guard let time = calendar.date(from: parts),
            calendar.dateComponents([.year, .month, .day, .hour, .minute, .second], from: time) == parts
        else {
            throw CLIError(
                """
                there is no \(text) in the time zone \(zone.identifier), as when clocks skip an hour; give the time \
                in UTC, as 2026-12-17T14:05:00Z
                """)
        }
        guard time <= now else {
            throw CLIError(
                "\(show(time, zone: zone)) is in the future; for another day, write \"2026-12-17 14:05\"")
        }
        return time
    }

    /// Formats a time in the local zone and in UTC: `2026-12-17 14:05:00 CET (2026-12-17T13:05:00Z)`.
    package static func show(_ time: Date, zone: TimeZone = .current) -> String {
        let utc = time.formatted(.iso8601)
        if zone.secondsFromGMT(for: time) == 0 { return utc }
        let format = DateFormatter()
        format.locale = Locale(identifier: "en_US_POSIX")
        format.timeZone = zone
        format.dateFormat = "yyyy-MM-dd HH:mm:ss zzz"
        return "\(format.string(from: time)) (\(utc))"
    }
}

package struct RestoreSourceAndTarget {
    package let catalog: BackupCatalog
    package let target: RestoreTargetPoint
    private let skipped: Set<GTID>

    package init(catalog: BackupCatalog, target: RestoreTargetPoint, without skipped: Set<GTID> = []) {
        self.skipped = skipped
        self.catalog = catalog
        self.target = target
    }

    private static let archivingTimeout = Duration.seconds(30)

    /// Finds the restore point. Waits for log archiving if the target is too recent to be archived yet.
    package func point(_ configuration: Configuration, _ progress: (String) -> Void) async throws -> BackupRestorePlan {
        let interval = Duration.seconds(configuration.backup.logIntervalSeconds)
        let deadline = ContinuousClock.now + interval + Self.archivingTimeout
        var hasReported = false
        while true {
            do { return try BackupRestorePlan.find(target, without: skipped, in: catalog) } catch let error
                as BackupRestorePlan.NotRestorable
            {
                guard error.isNewer, isRecent, ContinuousClock.now < deadline else { throw error }
                if !hasReported { progress("waiting until the log is stored through that moment") }
                hasReported = true
                try await Task.sleep(for: .seconds(1))
            }
        }
    }

    private var isRecent: Bool {
        if case .time(let time) = target { return Date().timeIntervalSince(time) < 600 }
        return true
    }
}
