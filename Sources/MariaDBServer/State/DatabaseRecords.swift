import ClusterCore
import Foundation
import Logging
import Platform
import Probes
import Replication

/// What the agent must still know of its database after a restart.
@NodeLoop
package final class DatabaseRecords {
    private let history: EventHistory
    private let logger: Logger
    private var applied = AppliedPosition()
    /// Without it, what somebody told the replica channel to skip would be forgotten.
    private(set) var channelMark: ChannelMark?
    /// Those that somebody switched off. Nil when no leader has ever said it: then no event is switched on without somebody knowing.
    private(set) var disabledEvents: [String]?
    /// Tables that ``LogReplay`` is filling, or was when something ended it.
    var halfFilledTables: [TableName] = [] {
        didSet { save(halfFilledTables.isEmpty ? nil : halfFilledTables, as: Self.halfFilledKey) }
    }

    enum Flag: String, Codable, Sendable {
        /// The database was installed empty, and has not followed the log yet.
        case isBlank
        /// The log was cut because the cluster went on without this node, and the database may still hold those writes.
        case hasAbandonedWrites
        /// The database is older than ``DatabaseRecords/trustedAt``, so the log does not lead it to the cluster's content.
        case predatesTrust
    }

    /// Cleared when the database is found to match the log, or is replaced.
    var flags: Set<Flag> = [] { didSet { if flags != oldValue { save(flags, as: Self.flagsKey) } } }

    /// Nil unless the database has been a leader's since it was last compared with the log.
    var ddlCheckpoint: DDLCheckpoint? {
        didSet { if ddlCheckpoint != nil || oldValue != nil { save(ddlCheckpoint, as: Self.checkpointKey) } }
    }

    /// ``DamageList/replacedFor``
    var replacedForDamage: [String: Date] = [:] { didSet { save(replacedForDamage, as: Self.damageKey) } }

    /// The entry at which the cluster last continued with a database that was in doubt, and may have differed from the log.
    var trustedAt: LSN? { didSet { if trustedAt != oldValue { save(trustedAt, as: Self.trustKey) } } }

    private static let trustKey = "trusted_at"
    private static let checkpointKey = "ddl_checkpoint"
    private static let flagsKey = "database_flags"
    private static let damageKey = "replaced_for_damage"
    private nonisolated static let markKey = "channel_mark"
    private nonisolated static let eventsKey = "disabled_events"
    private static let halfFilledKey = "half_filled_tables"

    init(_ environment: NodeEnvironment) {
        history = environment.history
        logger = environment.logger
        applied = read("cannot read how far the database had come") { try $0.loadApplied() } ?? AppliedPosition()
        channelMark = load(
            Self.markKey,
            "this follower may have missed writes while its agent was down: run `wolfscale verify` to compare its rows")
        channelMark?.madeAt = environment.clock.now
        disabledEvents = load(Self.eventsKey, "cannot read which events are switched off")
        halfFilledTables = load(Self.halfFilledKey, "cannot read which tables were being filled") ?? []
        ddlCheckpoint = load(Self.checkpointKey, "cannot read the last DDL checkpoint")
        trustedAt = load(Self.trustKey, "cannot read when a database was last trusted")
        flags = load(Self.flagsKey, "cannot read the flags of the database") ?? []
        replacedForDamage = load(Self.damageKey, "cannot read which damage was repaired") ?? [:]
    }

    /// What the database held some time ago, and can't have lost since by a crash.
    var proven: GTIDPosition { applied.position }

    /// Losing the last of it does no harm.
    func note(applied lsn: LSN, proven: GTIDPosition, mark: ChannelMark?) {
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
    func learn(trustedAt lsn: LSN) {
        guard lsn > trustedAt ?? .zero else { return }
        if applied.lsn <= lsn { flags.insert(.predatesTrust) }
        trustedAt = lsn
    }

    /// Returns when all changes are on disk.
    func drain() async { await history.drain() }

    /// The leader's word; this node may lead next.
    func remember(disabledEvents events: [String]) {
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

    private func load<Value: Codable>(_ key: String, _ warning: Logger.Message) -> Value? {
        read(warning) { try $0.load(Value.self, key) }
    }

    private func read<Value>(_ warning: Logger.Message, _ load: (StateStore) throws -> Value?) -> Value? {
        do { return try load(history.store) } catch {
            logger.warning(warning, metadata: ["error": "\(error)"])
            return nil
        }
    }
}

/// The replica channel at a moment when nobody but the agent had started it: the database had everything through `applied`.
struct ChannelMark: Equatable, Sendable {
    /// ``DatabaseObservation/channelStarts``
    var starts: UInt64
    var applied: GTIDPosition
    /// The binary log holds all later transactions from here on.
    var place: BinlogPlace
    var madeAt = ClusterCore.Instant.zero
    /// Transactions behind it may have been skipped, whatever the database says: it was made in an earlier run of the agent, or before the
    /// channel began in the wrong place.
    var isSuspect = false

    /// - Parameter seen: the database as it was after somebody asked for `place`. A transaction before `place` may have been in the binary
    ///   log only, because the server logs first and commits then.
    init(place: BinlogPlace, _ seen: DatabaseObservation, at now: ClusterCore.Instant) {
        madeAt = now
        (starts, applied, self.place) = (seen.channelStarts, seen.position, place)
    }
}

extension ChannelMark: Codable {
    private enum CodingKeys: CodingKey { case applied, place }

    init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: CodingKeys.self)
        let text = try container.decode(String.self, forKey: .applied)
        guard let position = GTIDPosition(text) else {
            throw DecodingError.dataCorruptedError(forKey: .applied, in: container, debugDescription: text)
        }
        (starts, applied, isSuspect) = (0, position, true)
        place = try container.decode(BinlogPlace.self, forKey: .place)
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: CodingKeys.self)
        try container.encode(applied.description, forKey: .applied)
        try container.encode(place, forKey: .place)
    }
}
