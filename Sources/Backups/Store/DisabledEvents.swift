import ClusterCore
import Foundation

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

    mutating func note(_ change: Change) {
        if changes.last?.names != change.names { changes = changes.suffix(Self.changesMax - 1) + [change] }
    }

    /// - Returns: nil for a backup that is older than this record.
    func names(at lsn: LSN, era: UInt64) -> [String]? {
        changes.last { ($0.era, $0.after) <= (era, lsn) }?.names
    }
}

extension BackupCatalog {
    static let eventsName = "events"

    func disabledEvents() throws -> DisabledEvents {
        guard try store.has(Self.eventsName) else { return DisabledEvents() }
        return try JSONDecoder().decode(DisabledEvents.self, from: Data(try store.get(Self.eventsName)))
    }

    func note(_ change: DisabledEvents.Change) throws {
        // One that is damaged, or has a former key, must not stop the backups.
        var events = try ifReadable(disabledEvents) ?? DisabledEvents()
        events.note(change)
        // Also without a change: the key may be a new one.
        try store.put(Self.eventsName, Array(JSONEncoder().encode(events)))
    }
}
