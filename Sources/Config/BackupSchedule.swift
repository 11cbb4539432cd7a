import Foundation

/// When a full backup is due: at an interval (`12h`, `7d`), or daily at a local time (`02:30`).
package enum BackupSchedule: Sendable, Equatable {
    case every(hours: Int)
    case daily(hour: Int, minute: Int)

    package init?(_ text: String) {
        let times = text.split(separator: ":", omittingEmptySubsequences: false)
        if times.count == 2, let hour = Int(times[0]), let minute = Int(times[1]), (0..<24).contains(hour),
            (0..<60).contains(minute), times[1].count == 2
        {
            self = .daily(hour: hour, minute: minute)
            return
        }
        guard let unit = text.last, let count = Int(text.dropLast()), count > 0, count < 10_000 else { return nil }
        switch unit {
        case "h": self = .every(hours: count)
        case "d": self = .every(hours: count * 24)
        default: return nil
        }
    }

    package var interval: Duration {
        switch self {
        case .every(let hours): .seconds(hours * 3_600)
        case .daily: .seconds(24 * 3_600)
        }
    }

    /// - Parameter last: When the newest backup started. If there is none, a backup is due.
    package func isDue(last: Date?, now: Date, calendar: Calendar = .current) -> Bool {
        guard let last else { return true }
        switch self {
        case .every(let hours): return now.timeIntervalSince(last) >= Double(hours) * 3_600
        case .daily(let hour, let minute):
            let time = DateComponents(hour: hour, minute: minute)
            return calendar.nextDate(after: last, matching: time, matchingPolicy: .nextTime).map { $0 <= now } ?? false
        }
    }
}
