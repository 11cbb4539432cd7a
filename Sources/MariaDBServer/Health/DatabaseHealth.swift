import ClusterCore
import Foundation
import Jobs
import Logging
import MariaDBClient
import MariaDBWire
import NIOPosix
import Platform
import Probes
import Replication

/// Tracks what is wrong with the database, across server restarts, and triggers the repairs. (I13)
@NodeLoop
final class DatabaseHealth: DatabaseComponent {
    private let inspector: HistoryInspector
    var database: LocalDatabase { inspector.database }
    /// Replaced databases that may hold unlogged writes, as of the last start of the server.
    private(set) var keptDatabases: [String] = []
    private(set) var damages: DamageList
    /// Damage that another member's database lacks.
    private(set) var repairableDamage: Damage?
    private var channelFailures = ChannelFailures()
    /// The damage that kept the server from starting at the last attempt.
    var startFailure: String?
    /// Why the database could not follow the log when that was last tried.
    var followFailure: String?
    /// Why the database's binary log does not tell what it has applied.
    private var mixedHistory: String?
    private var repairs = RepairBackoff()
    /// What is wrong with the database now; nil while it is as its role wants it.
    private(set) var deviation: String?
    private lazy var foreignReplicaJob = jobs.makeJob("disconnecting foreign replicas")

    init(_ inspector: HistoryInspector) {
        self.inspector = inspector
        damages = DamageList(replacedFor: inspector.records.replacedForDamage)
    }

    /// Why only a copy helps: the server's files are damaged, or it stops again and again at the same transaction.
    var damage: String? {
        startFailure ?? mixedHistory ?? (channelFailures.isLasting ? channelFailures.reason : nil)
            ?? repairableDamage.map { "\($0.object) is damaged: \($0.reason)" }
    }

    /// The last transaction before the one at which the server stopped for good.
    var stoppedAt: String? { channelFailures.isLasting ? channelFailures.position.description : nil }

    /// The same, if it has other rows there than the leader.
    var differsAt: String? { channelFailures.isAboutRows ? stoppedAt : nil }

    /// Whether a running replica has a fault that only a copy repairs.
    var isBroken: Bool { channelFailures.isLasting || mixedHistory != nil || repairableDamage != nil }

    /// Forgets the faults of a server that was shut down for a restart or a rebuild.
    func serverShutDown() {
        (channelFailures, startFailure, mixedHistory, deviation) = (ChannelFailures(), nil, nil, nil)
    }

    // MARK: Deviations from the role

    func compare(_ found: DatabaseRules.Findings, _ serverRole: DatabaseRules.ServerRole) {
        switch DatabaseRules.deviation(found, serverRole, serverID: serverID) {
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

    /// A semi-synchronous replica that somebody has attached. (I12)
    func stopForeignReplicas() {
        guard let control, foreignReplicaJob.isDue else { return }
        let (user, released) = (server.administration.user, capture.awaitingGTIDs)
        foreignReplicaJob.start { [self] in
            let (replicas, revoked) = try await control.stopForeignReplicas(except: user)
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
            logger.warning("cannot disconnect a semi-synchronous replica", metadata: ["error": "\(error)"])
        }
    }

    // MARK: The replica channel

    func channelStopped(at position: GTIDPosition, _ reason: String) {
        guard role.state == .replica else { return }
        if cluster.isPaused { return deviation = reason }
        if reason.hasPrefix(Self.outOfOrder) {
            // The server has logged changes of its own under the GTID of a transaction that it lacks, as for a column with DEFAULT NEXT
            // VALUE FOR. The channel would go on behind that transaction.
            if mixedHistory == nil {
                logger.error("the replica channel stays stopped until a copy replaces the database: \(reason)")
            }
            return mixedHistory = reason
        }
        channelFailures.stopped(at: position, reason)
        handle(.replicaStopped(reason: reason))
    }

    private static let outOfOrder = "error 1950:"

    func applied(_ position: GTIDPosition) { channelFailures.applied(position) }

    /// Rows of MEMORY tables are gone after a restart, and no copy has them. A change of such a row is no reason for one.
    func noteEmptiedTable(_ failure: ReplicaChannel.Failure) async throws {
        guard [1032, 1062].contains(failure.errno), let table = Self.table(in: failure.message),
            try await requireControl().isInMemory(table), database.relay.skipped.insert(emptied: table)
        else { return }
        logger.warning(
            "the MEMORY table \(table.schema).\(table.name) lost its rows here when the server restarted. Changes of those rows are left out here until you run TRUNCATE TABLE on the leader. Use InnoDB for rows that must survive"
        )
    }

    /// `Could not execute Update_rows_v1 event on table shop.carts; Can't find record in 'carts', …`
    nonisolated static func table(in message: String) -> TableName? {
        guard let start = message.range(of: " event on table "),
            let end = message[start.upperBound...].firstIndex(of: ";")
        else { return nil }
        let parts = message[start.upperBound..<end].split(separator: ".", maxSplits: 1)
        return parts.count == 2 ? TableName(schema: String(parts[0]), name: String(parts[1])) : nil
    }

    // MARK: Damaged files

    /// Takes in what the server has written to its error log.
    func readErrorLog() async throws {
        guard let log = server.errorLog else { return }
        for finding in try await threads.runIfActive({ log.readFindings() }) {
            switch finding {
            case .damage(let damage): found(damage)
            case .unloadedDefinition(let file):
                let files = server.schemaFiles
                if let damage = try await threads.runIfActive({ files?.damage(ofDefinition: file) }) { found(damage) }
            // A running server is asked directly. Of one that has ended, nobody knows the role.
            case .binlogClosed:
                if role.state == .starting { inspector.binlogFailure = inspector.binlogFailure ?? .onPrimary }
            }
        }
    }

    /// Looks for what a power cut has done to a server that has just started.
    func checkFiles() async throws {
        let (files, unlogged) = (server.schemaFiles, inspector.unlogged)
        let (damages, kept) = try await threads.runIfActive { (try files?.findDamage() ?? [], unlogged.keptDatabases) }
        damages.forEach(found)
        keptDatabases = kept
    }

    func found(_ damage: Damage) {
        guard damages.add(damage, at: clock.date) else { return }
        logger.error("\(damage.object) is damaged on this host: \(damage.reason)")
        records.replacedForDamage = damages.replacedFor
    }

    /// Decides, from the other members' reports, whether a copy would repair the damage found here.
    func assessDamage() {
        let donors = cluster.others.compactMap { cluster.recentReport(of: $0.number) }
            .filter { $0.database == .primary || $0.database == .replica }.map { Set($0.damaged ?? []) }
        damages.expire(at: clock.date)
        repairableDamage = damages.repairable(from: donors)
    }

    /// A copy has taken the place of the database, so what was known of the old files no longer holds.
    func forgetOldFiles() async throws {
        try await readErrorLog()
        damages.databaseReplaced(at: clock.date)
        records.replacedForDamage = damages.replacedFor
        (repairableDamage, inspector.binlogFailure) = (nil, nil)
    }

}

/// Tells a replica channel that goes on after a restart from one that stops again and again at the same transaction.
struct ChannelFailures: Sendable, Equatable {
    private(set) var position = GTIDPosition()
    private(set) var reason = ""
    private var failures = 0
    /// So many attempts, about a second apart.
    private static let attemptsMax = 4

    private static let shortages = ["No space left on device", "Disk full", "Disk quota exceeded"]

    var isLasting: Bool { failures >= Self.attemptsMax }

    /// Rows are not as the leader's were: one is missing, or there already. If all followers say so, the leader may be the one that differs.
    /// Of accounts, routines and the like the leader's state counts, since clients have seen it.
    var isAboutRows: Bool {
        Self.rowErrors.contains { reason.hasPrefix("error \($0):") }
    }

    private static let rowErrors = [1032, 1062, 1451, 1452, 1761, 1762]

    /// - Parameter position: what the database had applied.
    mutating func stopped(at position: GTIDPosition, _ reason: String) {
        // It goes on when there is room again. A copy would need more of it.
        if Self.shortages.contains(where: reason.contains) { return }
        if position != self.position { failures = 0 }
        self.position = position
        self.reason = reason
        failures += 1
    }

    mutating func applied(_ position: GTIDPosition) {
        if failures > 0, position != self.position { self = ChannelFailures() }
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

    /// Everything was as it must be. Whoever changes it again at once is still the same.
    mutating func succeeded(at now: ClusterCore.Instant) {
        if reason != nil, now >= notBefore + Self.resetAfter { self = RepairBackoff() }
    }
}
