import ClusterCore
import Foundation

/// The metadata of a base backup. It is written last, so a backup with a record is complete.
package struct BaseBackupMetadata: Codable, Sendable, Equatable {
    /// The backup's start time in UTC, such as `20261217-140500`.
    package var id: String
    /// The log entry after which a restore of this backup starts replaying.
    package var position: RaftLogPosition
    /// The GTID state at ``position``.
    package var state: GTIDState
    /// The copy may hold entries after ``position``, and none after this one.
    package var end: LSN
    package var endState: GTIDState
    var finishedAt: Date
    /// When the entry ``end`` was written, by the leader's clock; earlier releases did not record it.
    var endTime: Date?
    /// How large the data directory was.
    package var dataBytes: UInt64
    package var storedBytes: UInt64
    var parts: Int
    /// The version of the MariaDB server that was backed up.
    package var version: String
    /// The id of the member that took the backup.
    package var node: String
    /// Nil for a cluster's backup.
    package var site: GaleraSiteDetails?

    private enum CodingKeys: String, CodingKey {
        case id, position, state, end, endState, finishedAt, endTime, dataBytes, storedBytes, parts, version, node
        case site = "logical"
    }

    /// The details of a Galera site's backup. It holds exactly the log through ``BaseBackupMetadata/end``.
    package struct GaleraSiteDetails: Codable, Sendable, Equatable {
        package var settings: [String: String]
        /// The source's ``StreamedBackupSource/unloggedWrites``.
        var unloggedWrites: String
        /// The backup's last transaction; nil if unknown. ``BaseBackupMetadata/endState`` has one for each site.
        var lastTransaction: String?
        /// Nil from earlier releases, whose backups are all logical.
        var isPhysical: Bool?
        /// Messages about what the backup lacks.
        package var notes: [String]?
        /// Whether a physical backup agreed with the log when it was made; nil if the two were not compared.
        var hasProvenPosition: Bool?
    }

    /// Whether the backup consists of statements, or else of a server's files.
    package var isLogical: Bool { site != nil && site?.isPhysical != true }

    func ends(with gtid: GTID) -> Bool {
        site.map { $0.lastTransaction == gtid.description } ?? (endState.position[gtid.domain] == gtid)
    }

    /// A forced recovery starts a new era, in which the log diverges and a new base backup is taken. A backup can be
    /// continued only with the log of its own era, or of a ``BackupTimeline`` that forks from it later.
    var era: UInt64 { position.term.era }

    /// The earliest time that can be restored from this backup. Its content at times before it finished is unknown.
    package var sinceTime: Date {
        // Rounded up, because administrators give restore targets in whole seconds.
        Date(timeIntervalSince1970: (endTime ?? finishedAt.addingTimeInterval(1)).timeIntervalSince1970.rounded(.up))
    }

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
struct ArchivedLogEnd: Codable, Sendable, Equatable {
    var era: UInt64
    var lsn: LSN
    var time: Date
}

/// The last successful trial restore. The record is stored with the backups.
struct TrialRestoreRecord: Codable, Sendable, Equatable {
    /// When the trial began.
    var at: Date
    var copy: String
    var node: String
}

/// The history of which scheduled events (`CREATE EVENT`) were disabled. A follower's backup does not show that,
/// because all its events are `SLAVESIDE_DISABLED`.
struct DisabledSQLEventHistory: Codable, Equatable {
    struct Change: Codable, Equatable {
        var era: UInt64
        /// The last entry that had been archived when the change was noticed.
        var after: LSN
        /// The disabled events, as `schema.name`.
        var names: [String]
    }

    private static let changesMax = 1_000
    /// The changes to the set of disabled events, the oldest first.
    private var changes: [Change] = []

    mutating func record(_ change: Change) {
        if changes.last?.names != change.names { changes = changes.suffix(Self.changesMax - 1) + [change] }
    }

    /// The events that were disabled at `lsn`; nil if the history does not reach back that far.
    func names(at lsn: LSN, era: UInt64) -> [String]? {
        changes.last { ($0.era, $0.after) <= (era, lsn) }?.names
    }
}
