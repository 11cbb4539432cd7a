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

/// Parses `proxy.read_weights`: each follower's share of the read sessions, by node ID.
package enum ReadWeights {
    static let weightMax = 1_000

    /// Returns an error message if the list of weights is invalid.
    static func problem(_ list: [String]) -> String? {
        var names: Set<String> = []
        for text in list {
            guard let (name, _) = parse(text) else {
                return
                    "\"\(text)\" in proxy.read_weights is not a weight; wanted: a node's name and a number from 0 to "
                    + "\(weightMax), as \"db2=3\""
            }
            guard names.insert(name).inserted else {
                return "proxy.read_weights names \(name) twice; keep one of the entries"
            }
        }
        return nil
    }

    package static func weights(_ list: [String]) -> [String: Int] {
        Dictionary(list.compactMap(parse), uniquingKeysWith: { first, _ in first })
    }

    private static func parse(_ text: String) -> (String, Int)? {
        let parts = text.split(separator: "=", omittingEmptySubsequences: false)
        guard parts.count == 2, !parts[0].isEmpty, let weight = Int(parts[1]), (0...weightMax).contains(weight) else {
            return nil
        }
        return (String(parts[0]), weight)
    }
}
