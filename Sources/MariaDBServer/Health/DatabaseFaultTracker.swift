import ClusterCore
import Foundation
import Jobs
import Logging
import MariaDBClient
import NIOPosix
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Tracks what is wrong with the database, across server restarts, and triggers the repairs. (I13)
@NodeLoop
final class DatabaseFaultTracker: UsesLocalDatabase {
    private let inspector: GTIDHistoryInspector
    var database: LocalDatabase { inspector.database }
    /// Replaced databases that may hold unlogged writes, as of the last start of the server.
    private(set) var keptDatabases: [String] = []
    private(set) var damages: CorruptTableTracker
    /// Damage that a rebuild would repair, because another member has the object intact.
    private(set) var repairableDamage: CorruptTableOrFile?
    private var channelFailures = ReplicaChannelFailures()
    /// The damage that kept the server from starting at the last attempt.
    var startFailure: String?
    /// Why the database could not follow the log when that was last tried.
    var followFailure: String?
    private var repairs = RepairBackoff()
    /// How the database currently deviates from the requirements of its role; nil if it meets them.
    private(set) var deviation: String?
    private lazy var damageCheck: DamageCheck = DamageCheck(database) { [weak self] in self?.found($0) }
    private lazy var externalReplicaJob = jobs.makeJob("disconnecting foreign replicas")

    init(_ inspector: GTIDHistoryInspector) {
        self.inspector = inspector
        damages = CorruptTableTracker(replacedFor: inspector.records.replacedForDamage)
    }

    /// Why the database needs a rebuild: its files are damaged, or its applier keeps failing at the same transaction.
    var damage: String? {
        startFailure ?? (channelFailures.isLasting ? channelFailures.last?.description : nil)
            ?? repairableDamage.map { "\($0.object) is damaged: \($0.reason)" }
    }

    /// The GTID position at which the applier has stopped permanently; otherwise nil.
    var stoppedAt: String? { channelFailures.isLasting ? channelFailures.position.description : nil }

    /// The position at which the applier has stopped permanently, if the cause is rows that differ from the leader's.
    var differsAt: String? { channelFailures.isRowConflict ? stoppedAt : nil }

    /// Whether a running replica has a fault that only a copy repairs.
    var isBroken: Bool { channelFailures.isLasting || repairableDamage != nil }

    /// Forgets the faults of a server that was shut down for a restart or a rebuild.
    func serverShutDown() {
        (channelFailures, startFailure, deviation) = (ReplicaChannelFailures(), nil, nil)
    }

    // MARK: Deviations from the role

    func compare(_ found: ServerRoleRequirements.PolledState, _ serverRole: ServerRoleRequirements.ServerRole) {
        switch ServerRoleRequirements.deviation(found, serverRole, serverID: serverID) {
        case nil:
            deviation = nil
            repairs.succeeded(at: clock.now)
        case .historyLost(let reason): handle(.serverLost(reason: reason))
        case .repairable(let reason):
            if serverRole == .primary, found.variables["rpl_semi_sync_master_enabled"] == "0" {
                handle(
                    .guaranteeBroken(reason: "semi-sync was switched off: commits went through without their quorum"))
            }
            deviation = reason
            if !cluster.isPaused, repairs.mayTry(reason, at: clock.now) { handle(.deviated(reason: reason)) }
        }
    }

    /// Disconnects semi-sync replicas other than the agent, and raises the alarm: their ACKs bypass the quorum. (I12)
    func stopExternalReplicas() {
        guard let control, externalReplicaJob.isDue else { return }
        let (user, released) = (server.administration.user, capture.awaitingGTIDs)
        externalReplicaJob.start { [self] in
            let (replicas, revoked) = try await control.stopExternalReplicas(except: user)
            guard !replicas.isEmpty else { return }
            let names = replicas.map { "\($0.user)@\($0.host)" }.joined(separator: ", ")
            let commits = released.isEmpty ? "No commit was waiting" : "It may have released \(released)"
            handle(
                .guaranteeBroken(
                    reason:
                        "a semi-synchronous replica (\(names)) confirmed commits in place of the followers. \(commits). The agent "
                        + "has disconnected it, and revoked REPLICATION SLAVE from \(revoked.joined(separator: ", ")). Set "
                        + "rpl_semi_sync_slave_enabled = OFF on that replica, then grant the privilege again on the leader"
                ))
        } onFailure: { [logger] error in
            logger.warning(
                """
                cannot disconnect a semi-synchronous replica, which can confirm commits that no majority has. Set \
                rpl_semi_sync_slave_enabled = OFF on your own replicas of this leader, and restart their replication
                """, metadata: ["error": "\(error)"])
        }
    }

    // MARK: The replica channel

    func channelStopped(at position: GTIDPosition, _ failure: ReplicaStatusRow.Failure) {
        guard role.state == .replica else { return }
        if cluster.isPaused { return deviation = failure.description }
        channelFailures.stopped(at: position, failure)
        handle(.replicaStopped(reason: failure.description))
    }

    /// Counts an applier's failure that ended a promotion. A member that is promoted again and again is never checked as
    /// a follower, so the others would wait for its database for ever.
    func channelFailedDuringPromotion() async throws {
        let control = try requireControl()
        guard let failure = try await control.runner.run(DatabaseProbe.replicaChannels).first?.sqlFailure else {
            return
        }
        try await noteEmptiedTable(failure)
        channelFailures.stopped(at: try await control.observe().slavePosition, failure)
    }

    func applied(_ position: GTIDPosition) { channelFailures.applied(position) }

    /// Records a ``PartialTransaction`` that the channel has left, so that the next inspection orders a rebuild.
    func notePartialTransaction(of channel: ReplicaStatusRow?) async throws {
        guard let channel, !channel.isApplying, let failure = channel.sqlFailure,
            try await emptiedTable(in: failure) == nil
        else { return }
        let seen = try await requireControl().observe()
        let logged = try await readLog { log in try seen.binlogState.gtids.filter(log.contains) }
        guard let partial = PartialTransaction(channel, applied: seen.slavePosition, logged: logged) else { return }
        records.partialTransaction = partial.description
    }

    /// Makes the relay skip row changes to a MEMORY table that a restart has emptied. A rebuild would not help, because
    /// no copy contains such rows.
    func noteEmptiedTable(_ failure: ReplicaStatusRow.Failure) async throws {
        guard let table = try await emptiedTable(in: failure), database.relay.skipped.insert(emptied: table)
        else { return }
        logger.warning(
            "the MEMORY table \(table.schema).\(table.name) lost its rows here when the server restarted. Changes of those rows are left out here until you run TRUNCATE TABLE on the leader. Use InnoDB for rows that must survive"
        )
    }

    /// The MEMORY table whose rows made the applier fail; nil for any other failure.
    private func emptiedTable(in failure: ReplicaStatusRow.Failure) async throws -> TableName? {
        guard [1032, 1062].contains(failure.errno), let table = Self.table(in: failure.message) else { return nil }
        return try await requireControl().isInMemory(table) ? table : nil
    }

    /// Extracts the table from an applier error: `Could not execute Update_rows_v1 event on table shop.carts; …`
    nonisolated static func table(in message: String) -> TableName? {
        guard let start = message.range(of: " event on table "),
            let end = message[start.upperBound...].firstIndex(of: ";")
        else { return nil }
        let parts = message[start.upperBound..<end].split(separator: ".", maxSplits: 1)
        return parts.count == 2 ? TableName(schema: String(parts[0]), name: String(parts[1])) : nil
    }

    // MARK: Damaged files

    /// Checks the hints that the server has written to its error log since the last call.
    func readErrorLog() async throws {
        guard let log = server.errorLog else { return }
        for hint in try await threads.runIfActive({ log.readHints() }) {
            switch hint {
            case .damage(let file): damageCheck.add(file)
            case .unloadedDefinition(let file):
                let files = server.schemaFiles
                if let damage = try await threads.runIfActive({ files?.damage(ofDefinition: file) }) { found(damage) }
            // The monitor checks a running server's binlog. One that has exited may have been the primary.
            case .binlogClosed:
                guard role.state == .starting, await server.binlog?.mayHaveClosedAfterError() == true else { continue }
                inspector.binlogFailure = inspector.binlogFailure ?? .onPrimary
            }
        }
        damageCheck.runIfDue()
    }

    /// Checks a freshly started server for schema files that a crash has left behind, or a power cut has emptied.
    func checkFiles() async throws {
        let (files, unlogged) = (server.schemaFiles, inspector.unlogged)
        for file in try await threads.runIfActive({ try files?.removeLeftoverPartitionFiles() ?? [] }) {
            logger.notice("removed a file that an interrupted DDL statement left behind", metadata: ["file": "\(file)"])
        }
        let damages = try await threads.runIfActive { try files?.findDamage() ?? [] }
        damages.forEach(found)
        do { keptDatabases = try await threads.runIfActive { try unlogged.keptDatabases() } } catch {
            logger.warning(
                """
                cannot look for former databases that may hold unlogged writes. Check the disk, and look for folders \
                named mariadb.unlogged-* in node.data_dir
                """, metadata: ["error": "\(error)"])
        }
    }

    func found(_ damage: CorruptTableOrFile) {
        guard damages.add(damage, at: clock.date) else { return }
        logger.error(
            """
            \(damage.object) is damaged on this host: \(damage.reason). Check the disk; `wolfscale status` shows \
            whether a copy of another member repairs it
            """)
        records.replacedForDamage = damages.replacedFor
    }

    /// Decides, from the other members' reports, whether a copy would repair the damage found here.
    func assessDamage() {
        let donors = cluster.undelayedDatabases.compactMap { cluster.recentReport(of: $0.number) }
            .filter { $0.database == .primary || $0.database == .replica }.map { Set($0.damaged ?? []) }
        damages.expire(at: clock.date)
        repairableDamage = damages.repairable(from: donors)
    }

    /// Forgets the damage and binlog failures of a database that a copy has replaced.
    func forgetOldFiles() async throws {
        try await readErrorLog()
        damageCheck.reset()
        damages.databaseReplaced(at: clock.date)
        records.replacedForDamage = damages.replacedFor
        (repairableDamage, inspector.binlogFailure) = (nil, nil)
    }
}

/// Distinguishes transient failures of the replica channel from repeated failures at the same transaction.
struct ReplicaChannelFailures: Sendable, Equatable {
    private(set) var position = GTIDPosition()
    private(set) var last: ReplicaStatusRow.Failure?
    private var failures = 0
    /// After this many failures at one transaction, about a second apart, the failure counts as permanent.
    private static let attemptsMax = 4

    /// The server reports a full disk under many error numbers, so only its text identifies one.
    private static let shortages = ["No space left on device", "Disk full", "Disk quota exceeded"]

    var isLasting: Bool { failures >= Self.attemptsMax }

    /// Whether the applier failed on a missing or duplicate row. If all followers report that, the leader may be the
    /// one that differs. For accounts, routines and the like, the leader's state always wins, since clients have seen
    /// it.
    var isRowConflict: Bool { last.map { Self.rowErrors.contains($0.errno) } ?? false }

    private static let rowErrors: Set<UInt32> = [1032, 1062, 1451, 1452, 1761, 1762]

    /// Records a failure of the replica channel, after it had applied the log through `position`.
    mutating func stopped(at position: GTIDPosition, _ failure: ReplicaStatusRow.Failure) {
        // A full disk does not count: the applier continues once there is space, and a rebuild would need even more.
        if !Self.rowErrors.contains(failure.errno), Self.shortages.contains(where: failure.message.contains) { return }
        if position != self.position { failures = 0 }
        self.position = position
        last = failure
        failures += 1
    }

    mutating func applied(_ position: GTIDPosition) {
        if failures > 0, position != self.position { self = ReplicaChannelFailures() }
    }
}

/// Keeps the agent from repairing the same thing every second when that does not help.
private struct RepairBackoff {
    private var reason: String?
    private var attempts = 0
    private var notBefore = ClusterCore.Instant.zero
    private static let pauseSecondsMax = 30
    private static let resetAfter = Duration.seconds(10)

    mutating func mayTry(_ reason: String, at now: ClusterCore.Instant) -> Bool {
        if reason != self.reason { (self.reason, attempts, notBefore) = (reason, 0, now) }
        guard now >= notBefore else { return false }
        attempts += 1
        if attempts > 2 { notBefore = now + .seconds(min(Self.pauseSecondsMax, 1 << min(attempts, 5))) }
        return true
    }

    /// Resets the backoff once the database has stayed healthy. A deviation that returns at once keeps its backoff.
    mutating func succeeded(at now: ClusterCore.Instant) {
        if reason != nil, now >= notBefore + Self.resetAfter { self = RepairBackoff() }
    }
}
