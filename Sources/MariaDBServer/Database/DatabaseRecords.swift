import ClusterCore
import Foundation
import Logging
import Platform
import Replication

/// What the agent must still know of its database after a restart.
@NodeLoop
package final class DatabaseRecords {
    private let history: EventHistory
    private let logger: Logger
    private var applied = AppliedPosition()
    /// Without it, what somebody told the replica channel to skip would be forgotten.
    package private(set) var channelMark: ChannelMark?
    /// Those that somebody switched off. Nil when no leader has ever said it: then no event is switched on without somebody knowing.
    package private(set) var disabledEvents: [String]?
    /// Tables that ``LogReplay`` is filling, or was when something ended it.
    var halfFilledTables: [TableName] = [] {
        didSet { save(halfFilledTables.isEmpty ? nil : halfFilledTables, as: Self.halfFilledKey) }
    }

    package enum Flag: String, Codable, Sendable {
        /// The database was installed empty, and has not followed the log yet.
        case isBlank
        /// The log was cut because the cluster went on without this node, and the database may still hold those writes.
        case hasAbandonedWrites
        /// The database is older than ``DatabaseRecords/trustedAt``, so the log does not lead it to the cluster's content.
        case predatesTrust
    }

    /// Cleared when the database is found to match the log, or is replaced.
    package var flags: Set<Flag> = [] { didSet { if flags != oldValue { save(flags, as: Self.flagsKey) } } }

    /// Nil unless the database has been a leader's since it was last compared with the log.
    var ddlCheckpoint: DDLCheckpoint? {
        didSet { if ddlCheckpoint != nil || oldValue != nil { save(ddlCheckpoint, as: Self.checkpointKey) } }
    }

    /// ``DamageList/replacedFor``
    var replacedForDamage: [String: Date] = [:] { didSet { save(replacedForDamage, as: Self.damageKey) } }

    /// The entry at which the cluster last continued with a database that was in doubt, and may have differed from the log.
    package var trustedAt: LSN? { didSet { if trustedAt != oldValue { save(trustedAt, as: Self.trustKey) } } }

    private static let trustKey = "trusted_at"
    private static let checkpointKey = "ddl_checkpoint"
    private static let flagsKey = "database_flags"
    private static let damageKey = "replaced_for_damage"
    private nonisolated static let markKey = "channel_mark"
    private nonisolated static let eventsKey = "disabled_events"
    private static let halfFilledKey = "half_filled_tables"

    init(_ store: StateStore, _ history: EventHistory, logger: Logger) {
        self.history = history
        self.logger = logger
        applied = read("cannot read how far the database had come") { try store.loadApplied() } ?? AppliedPosition()
        channelMark = read(
            "this follower may have missed writes while its agent was down: run `wolfscale verify` to compare its rows"
        ) {
            try store.load(ChannelMark.self, Self.markKey)
        }
        disabledEvents = read("cannot read which events are switched off") {
            try store.load([String].self, Self.eventsKey)
        }
        halfFilledTables =
            read("cannot read which tables were being filled") { try store.load([TableName].self, Self.halfFilledKey) }
            ?? []
        ddlCheckpoint = read("cannot read the last DDL checkpoint") {
            try store.load(DDLCheckpoint.self, Self.checkpointKey)
        }
        trustedAt = read("cannot read when a database was last trusted") { try store.load(LSN.self, Self.trustKey) }
        flags = read("cannot read the flags of the database") { try store.load(Set<Flag>.self, Self.flagsKey) } ?? []
        replacedForDamage =
            read("cannot read which damage was repaired") { try store.load([String: Date].self, Self.damageKey) } ?? [:]
    }

    /// What the database held some time ago, and can't have lost since by a crash.
    var proven: GTIDPosition { applied.position }

    /// Losing the last of it does no harm.
    package func note(applied lsn: LSN, proven: GTIDPosition, mark: ChannelMark?) {
        let now = AppliedPosition(lsn: lsn, position: proven.isEmpty ? applied.position : proven)
        guard now != applied || mark != channelMark else { return }
        (applied, channelMark) = (now, mark)
        history.later { store in
            try store.save(now)
            try store.save(mark, as: Self.markKey, durably: false)
        }
    }

    /// It is empty, or holds a copy: what was proven of the one before means nothing.
    ///
    /// - Parameter position: what a copy holds at least.
    func replaced(holding position: GTIDPosition) async {
        applied = AppliedPosition(position: position)
        history.later { [applied] in try $0.save(applied) }
        (halfFilledTables, flags, ddlCheckpoint) = ([], [], nil)
        await drain()
    }

    /// Takes in the leader's ``trustedAt``.
    package func learn(trustedAt lsn: LSN) {
        guard lsn > trustedAt ?? .zero else { return }
        if applied.lsn <= lsn { flags.insert(.predatesTrust) }
        trustedAt = lsn
    }
    /// Returns when all changes are on disk.
    func drain() async { await history.drain() }

    /// The leader's word; this node may lead next.
    package func remember(disabledEvents events: [String]) {
        guard events != disabledEvents else { return }
        disabledEvents = events
        save(events, as: Self.eventsKey)
    }

    /// For a new cluster whose data is older than it: its first leader enables all other events.
    package nonisolated static func begin(in store: StateStore, disabledEvents: [String]) throws {
        try store.save(disabledEvents, as: eventsKey)
    }

    private func save(_ value: (some Encodable & Sendable)?, as key: String) {
        history.later { try $0.save(value, as: key) }
    }

    private func read<Value>(_ warning: Logger.Message, _ load: () throws -> Value?) -> Value? {
        do { return try load() } catch {
            logger.warning(warning, metadata: ["error": "\(error)"])
            return nil
        }
    }
}
