import ClusterCore
import Foundation
import Logging
import Platform
import Probes
import Reconciler
import Replication

/// The facts about the local database that the agent persists across its own restarts.
@NodeLoop
package final class PersistedDatabaseState: NodeComponent {
    package let environment: NodeEnvironment
    private var applied = AppliedPosition()
    /// The persisted ``GapFreeReplicaCheckpoint``, so that skipped transactions are still detected after an agent restart.
    private(set) var replicaCheckpoint: GapFreeReplicaCheckpoint?
    /// The scheduled events that an administrator has disabled. Nil if no leader has reported them yet; a promotion
    /// then enables no event.
    private(set) var disabledEvents: [String]?
    /// The tables that ``CrashRepairReplay`` is filling, or was filling when it was interrupted.
    var halfFilledTables: [TableName] = [] {
        didSet { saveState(halfFilledTables.isEmpty ? nil : halfFilledTables, as: Self.halfFilledKey) }
    }

    enum UntrustedDataReason: String, Codable, Sendable {
        /// The database was installed empty, and has not followed the log yet.
        case isBlank
        /// The database may hold writes that the log discarded after a forced recovery without this node.
        case hasAbandonedWrites
        /// The database is older than ``PersistedDatabaseState/trustedAt``, so applying the log would not give it the
        /// cluster's content.
        case predatesTrust
    }

    /// The flags are cleared when the database is found to match the log, or is replaced.
    var flags: Set<UntrustedDataReason> = [] { didSet { if flags != oldValue { saveState(flags, as: Self.flagsKey) } } }

    /// The latest DDL checkpoint; nil unless the database has been a primary since it was last compared with the log.
    var ddlCheckpoint: DDLIdleCheckpoint? {
        didSet { if ddlCheckpoint != nil || oldValue != nil { saveState(ddlCheckpoint, as: Self.ddlCheckpointKey) } }
    }

    /// The damaged objects that have already caused a rebuild. Persists ``CorruptTableTracker/replacedFor``.
    var replacedForDamage: [String: Date] = [:] { didSet { saveState(replacedForDamage, as: Self.damageKey) } }

    /// The LSN at which the cluster last accepted a doubtful database, which may have differed from the log.
    var trustedAt: LSN? { didSet { if trustedAt != oldValue { saveState(trustedAt, as: Self.trustKey) } } }

    /// The server's `gtid_slave_pos` at its last promotion. A client of the primary may reset it, or drop its table.
    var promotedAt = GTIDState() { didSet { saveState(promotedAt, as: Self.promotionKey) } }

    /// Describes a ``PartialTransaction``, until the database is replaced or trusted.
    var partialTransaction: String? {
        didSet { if partialTransaction != oldValue { saveState(partialTransaction, as: Self.partialKey) } }
    }

    private static let partialKey = "partial_transaction"
    private static let promotionKey = "promoted_at"
    private static let trustKey = "trusted_at"
    private static let ddlCheckpointKey = "ddl_checkpoint"
    private static let flagsKey = "database_flags"
    private static let damageKey = "replaced_for_damage"
    private nonisolated static let replicaCheckpointKey = "channel_mark"
    private nonisolated static let eventsKey = "disabled_events"
    private static let halfFilledKey = "half_filled_tables"

    init(_ environment: NodeEnvironment) {
        self.environment = environment
        do { applied = try history.store.loadApplied() } catch {
            logger.warning(
                """
                cannot read the database's applied position from state.sqlite. Check the disk of node.data_dir, and \
                that the agent's user owns that file
                """, metadata: ["error": "\(error)"])
        }
        replicaCheckpoint = loadState(
            Self.replicaCheckpointKey,
            "this follower may have missed writes while its agent was down: run `wolfscale verify` to compare its rows")
        replicaCheckpoint?.madeAt = clock.now
        disabledEvents = loadState(Self.eventsKey, "cannot read which events are switched off")
        halfFilledTables = loadState(Self.halfFilledKey, "cannot read which tables were being filled") ?? []
        ddlCheckpoint = loadState(Self.ddlCheckpointKey, "cannot read the last DDL checkpoint")
        trustedAt = loadState(Self.trustKey, "cannot read when a database was last trusted")
        promotedAt = loadState(Self.promotionKey, "cannot read the position of the last promotion") ?? GTIDState()
        partialTransaction = loadState(Self.partialKey, "cannot read whether a transaction was applied only in part")
        flags = loadState(Self.flagsKey, "cannot read the flags of the database") ?? []
        replacedForDamage = loadState(Self.damageKey, "cannot read which damage was repaired") ?? [:]
    }

    /// A GTID position that the database reached so long ago that no crash can have lost it.
    var crashSafePosition: GTIDPosition { applied.position }

    /// Saves the applied position in the background. Losing the latest update in a crash is harmless.
    func saveProgress(applied lsn: LSN, crashSafePosition: GTIDPosition, mark: GapFreeReplicaCheckpoint?) {
        let now = AppliedPosition(lsn: lsn, position: crashSafePosition.isEmpty ? applied.position : crashSafePosition)
        guard now != applied || mark != replicaCheckpoint else { return }
        (applied, replicaCheckpoint) = (now, mark)
        history.later { store in
            try store.save(now)
            try store.save(mark, as: Self.replicaCheckpointKey, durably: false)
        }
    }

    /// Resets the records after the database was installed empty or replaced by a copy.
    ///
    /// - Parameter position: The GTID position that the copy has reached at least.
    func replaced(holding position: GTIDPosition) async {
        applied = AppliedPosition(position: position)
        history.later { [applied] in try $0.save(applied) }
        (halfFilledTables, flags, ddlCheckpoint, promotedAt, partialTransaction) = ([], [], nil, GTIDState(), nil)
        await drain()
    }

    /// Adopts the leader's ``trustedAt``, and flags this database if it has not applied the log beyond that point.
    func learn(trustedAt lsn: LSN) {
        guard lsn > trustedAt ?? .zero else { return }
        if applied.lsn <= lsn { flags.insert(.predatesTrust) }
        trustedAt = lsn
    }

    /// Returns when all changes are on disk.
    func drain() async { await history.drain() }

    /// Persists the disabled scheduled events that the leader reports, because this node may lead next.
    func remember(disabledEvents events: [String]) {
        guard events != disabledEvents else { return }
        disabledEvents = events
        saveState(events, as: Self.eventsKey)
    }

    /// Seeds the disabled scheduled events of a cluster made from existing data. Its first leader enables the rest.
    package nonisolated static func begin(in store: NodeStateStore, disabledEvents: [String]) throws {
        try store.save(disabledEvents, as: eventsKey)
    }
}

/// A checkpoint up to which the replica channel is known to have skipped nothing: only the agent had started it, and
/// the database had every transaction through `applied`.
struct GapFreeReplicaCheckpoint: Codable, Equatable, Sendable {
    /// The server's count of START SLAVE statements at the checkpoint.
    var starts: UInt64 = 0
    var applied: GTIDState
    /// The binlog coordinates from which all transactions after `applied` are logged.
    var place: BinlogCoordinates
    var madeAt = ClusterCore.Instant.zero
    /// Whether later transactions may have been skipped, whatever the server reports. True for a checkpoint from an
    /// earlier run of the agent, or if the channel started at the wrong position.
    var isSuspect = true

    private enum CodingKeys: CodingKey { case applied, place }

    /// - Parameter seen: An observation made after `place` was read. The server logs a transaction before it commits
    ///   it, so one before `place` may have been in the binlog only.
    init(place: BinlogCoordinates, _ seen: DatabaseObservation, at now: ClusterCore.Instant) {
        (madeAt, isSuspect) = (now, false)
        (starts, applied, self.place) = (seen.channelStarts, GTIDState(seen.position.gtids), place)
    }
}
