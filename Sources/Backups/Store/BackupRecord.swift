import ClusterCore
import Foundation

/// What is known of a copy in a store. It is written last, so a copy with a record is whole.
package struct BackupRecord: Codable, Sendable, Equatable {
    /// When it was begun, `20261217-140500` in UTC.
    package var id: String
    /// The log continues after this entry.
    var position: LogPosition
    /// The transactions through that entry.
    var state: GTIDState
    /// The copy may hold entries after ``position``, and none after this one.
    var end: LSN
    var endState: GTIDState
    var finishedAt: Date
    /// When the entry ``end`` was written, by the leader's clock; earlier releases did not note it.
    var endTime: Date?
    /// How large the data directory was.
    package var dataBytes: UInt64
    package var storedBytes: UInt64
    var parts: Int
    /// MariaDB's.
    package var version: String
    /// The member that made it.
    package var node: String

    /// A cluster that was recovered without its majority begins a new era, and its log differs from there on. Then the data is copied
    /// anew, and only the log of the same era follows a copy.
    var era: UInt64 { position.term.era }

    /// The first moment that can be restored from it. What it held before its end is not known.
    var sinceTime: Date {
        // In whole seconds, as people name them, and never too early.
        Date(timeIntervalSince1970: (endTime ?? finishedAt.addingTimeInterval(1)).timeIntervalSince1970.rounded(.up))
    }

    /// The same, as `--to` takes it.
    package var since: String { sinceTime.formatted(.iso8601) }

    static func id(at time: Date) -> String { format.string(from: time) }
    package static func time(of id: String) -> Date? { format.date(from: id) }

    private static var format: DateFormatter {
        let format = DateFormatter()
        format.locale = Locale(identifier: "en_US_POSIX")
        format.timeZone = .gmt
        format.dateFormat = "yyyyMMdd-HHmmss"
        return format
    }
}

/// How far the log is stored. It reveals missing pieces at the end, and extends the restorable time while nobody writes.
struct StoredLogEnd: Codable, Sendable, Equatable {
    var era: UInt64
    var lsn: LSN
    var time: Date
}

/// The last time that a backup was restored for a trial, and was good. It lies beside the backups.
struct TrialRestoreRecord: Codable, Sendable, Equatable {
    /// When the trial began.
    var at: Date
    var copy: String
    var node: String
}

/// Which events (`CREATE EVENT`) were switched off, and since when. A follower's copy cannot tell: it has all of them as
/// `SLAVESIDE_DISABLED`.
struct DisabledEvents: Codable, Equatable {
    struct Change: Codable, Equatable {
        var era: UInt64
        /// The log was stored through here before the change was seen.
        var after: LSN
        /// As `schema.name`.
        var names: [String]
    }

    private static let changesMax = 1_000
    /// Oldest first.
    private var changes: [Change] = []

    mutating func record(_ change: Change) {
        if changes.last?.names != change.names { changes = changes.suffix(Self.changesMax - 1) + [change] }
    }

    /// - Returns: nil for a backup that is older than this record.
    func names(at lsn: LSN, era: UInt64) -> [String]? {
        changes.last { ($0.era, $0.after) <= (era, lsn) }?.names
    }
}
