import APIModel
import ClusterCore
import Foundation
import Logging
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// The progress of a verification of all tables, in the state store. A restarted agent continues from it.
///
/// Only that same verification keeps its equal tables. A new one reads everything, because whoever asks for it may
/// suspect a change that the agents have not seen.
@NodeLoop
final class VerificationCheckpoint: GaleraSiteComponent {
    struct Record: Codable, Sendable {
        var id: String?
        var isScheduled: Bool
        var allNodes: Bool?
        /// The last entry of the log when the verification began.
        var beganAt: LSN
        var savedAt: Date
        /// The tables that were equal, by ``ComparedNodes/place(primary:)``.
        var equalTables: [String: Set<TableName>] = [:]
    }

    let site: GaleraSite
    var record: Record
    private var savesFrom: ClusterCore.Instant = .zero

    private static let key: String = "verification_checkpoint"
    private static let saveInterval: Duration = .seconds(2)
    /// The record is saved when a table is finished, and a scheduled verification can take days for one.
    private static let ageMax: TimeInterval = 7 * 24 * 3_600

    init(_ site: GaleraSite, isScheduled: Bool, allNodes: Bool?) {
        self.site = site
        record = Record(
            isScheduled: isScheduled, allNodes: allNodes, beganAt: site.cluster.last, savedAt: site.clock.date)
    }

    /// Nil unless the agent has stopped during a verification.
    init?(interruptedAt site: GaleraSite) {
        self.site = site
        record = Record(isScheduled: false, beganAt: .zero, savedAt: .distantPast)
        guard let saved: Record = loadState(Self.key, "cannot read how far the last verification had got") else {
            return nil
        }
        record = saved
    }

    /// Whether something has happened after which the equal tables prove nothing.
    var isOutdated: Bool {
        clock.date.timeIntervalSince(record.savedAt) > Self.ageMax || continuity.unproven != nil
            || cluster.leaderMember.map { $0.number != identity.number && $0.galera != nil } == true
            || cluster.otherSites.contains(where: cluster.isBeingReplaced)
    }

    func isEqual(_ table: TableName, at place: String) -> Bool { record.equalTables[place]?.contains(table) == true }

    func add(_ table: TableName, at place: String) {
        record.equalTables[place, default: []].insert(table)
        if clock.now >= savesFrom { save() }
    }

    func save() {
        record.savedAt = clock.date
        savesFrom = clock.now + Self.saveInterval
        saveState(record, as: Self.key)
    }

    func remove() {
        savesFrom = clock.now + .seconds(Self.ageMax)
        saveState(Record?.none, as: Self.key)
    }
}

extension ClusterView {
    /// Whether a standby site reports a reload, a resynchronisation or a drill.
    func isBeingReplaced(_ member: Member) -> Bool {
        guard let report = recentReport(of: member.number) else { return false }
        return report.database == .provisioning || report.site?.state == BridgeRoleState.drillingName
    }
}
