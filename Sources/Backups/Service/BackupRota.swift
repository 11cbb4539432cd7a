import Reconciler
import APIModel
import ClusterCore
import Config
import Foundation
import Platform
import ReplicatedLog
import Replication

/// Who makes the backups, and who wants one.
@NodeLoop
package final class BackupRota: NodeComponent {
    package let environment: NodeEnvironment
    /// Nil without a database or a destination.
    package weak var own: BackupService?
    /// As the leader.
    private var chosen: NodeNumber?
    private var assigneeSeenAt: ClusterCore.Instant
    /// An administrator's, until there is another copy than the one that was the newest then.
    private var request: (id: Int64, after: String?)?

    /// How long the assigned member may be unfit or offline before another one takes the backups.
    private static let reassignmentDelay = Duration.seconds(60)
    private static let statusTimeout = Duration.seconds(5)

    package init(_ environment: NodeEnvironment) {
        self.environment = environment
        assigneeSeenAt = environment.clock.now
    }

    /// The leader's choice; nil while none is known.
    private var assignee: NodeNumber? {
        guard let leader = cluster.leader else { return nil }
        return leader == identity.number ? chosen : cluster.recentReport(of: leader)?.backupKeeper
    }

    var isAssignedHere: Bool { assignee == identity.number && !cluster.isStopping }

    /// What the member says that makes them.
    package var status: BackupStatus? { own?.report ?? assignee.flatMap { cluster.recentReport(of: $0)?.backup } }

    /// What can be restored is still true while that member is away.
    package private(set) var lastKnown: BackupStatus?

    /// Those that administrators wait for, at any member.
    var requests: Set<Int64> {
        let others = cluster.reports.keys.map { cluster.recentReport(of: $0)?.backupAskedMs }
        return Set((others + [request?.id]).compactMap(\.self))
    }

    package func fill(_ report: inout PeerReport) {
        (report.canMakeBackups, report.backup) = (own?.database.isFitForBackup ?? false, own?.report)
        report.backupKeys = own?.keys.ownIDs
        (report.backupKeeper, report.backupAskedMs) = (chosen, request?.id)
    }

    package func runPeriodicTasks() {
        own?.reconcile()
        lastKnown = status ?? lastKnown
        lastKnown?.copyingMB = nil
        lastKnown?.waiting = nil
        if let newest = status?.lastCopy, newest != request?.after { request = nil }
        guard cluster.isLeader else { return chosen = nil }
        var candidates = cluster.reports.keys.compactMap { number -> BackupAssignment.Candidate? in
            guard let report = cluster.recentReport(of: number), report.canMakeBackups == true else { return nil }
            return .init(number: number, isPrimary: report.database == .primary, hasKey: hasKey(report.backupKeys))
        }
        if own?.database.isFitForBackup == true {
            candidates.append(.init(number: identity.number, isPrimary: true, hasKey: hasKey(own?.keys.ownIDs)))
        }
        // A new leader finds out who is at it.
        let current = chosen ?? cluster.reports.keys.first { cluster.recentReport(of: $0)?.backup != nil }
        if current == nil || candidates.contains(where: { $0.number == current }) { assigneeSeenAt = clock.now }
        let isLost = clock.now - assigneeSeenAt > Self.reassignmentDelay
        chosen = BackupAssignment.choose(candidates, current: isLost ? nil : current)
    }

    private func hasKey(_ ids: [String]?) -> Bool { lastKnown?.key.flatMap { ids?.contains($0) } ?? true }

    /// The member whose turn it is sees the request in this one's reports, and so does the next, if that one fails.
    package func ask() async throws(AdministrationError) -> BackupStatus {
        guard configuration.backup.destination != nil else {
            throw .refused(reason: "there is no backup.destination in this node's configuration")
        }
        // The turn may just be going to another member, which has to say so first.
        _ = try? await clock.wait(upTo: Self.statusTimeout) { status != nil }
        guard assignee != nil, let status else {
            throw .unavailable(reason: "no member can make a backup now; see `wolfscale members`", retryAfterSeconds: 5)
        }
        // With the log behind it, the one that is being made has this moment, too.
        guard status.copyingMB == nil else { return status }
        request = (Int64(clock.date.timeIntervalSince1970 * 1_000), status.lastCopy)
        peers.sendReport()
        return status
    }
}

/// Who makes the backups: one member at a time. The leader decides, and chooses the same one for as long as it can.
enum BackupAssignment {
    struct Candidate: Sendable, Equatable {
        var number: NodeNumber
        /// Copying a leader costs its clients something.
        var isPrimary: Bool
        /// Whether the member has the key that the destination uses.
        var hasKey = true
    }

    /// - Parameters:
    ///   - candidates: Members that have a destination and a database that does its job.
    ///   - current: Who makes them now, unless that member has been missing among the candidates for long.
    static func choose(_ candidates: [Candidate], current: NodeNumber?) -> NodeNumber? {
        // A copy may take hours, and is not given up because of a moment.
        if let current, !candidates.contains(where: { $0.number == current }) { return current }
        let able = candidates.contains(where: \.hasKey) ? candidates.filter(\.hasKey) : candidates
        let followers = able.filter { !$0.isPrimary }
        let best = followers.isEmpty ? able : followers
        if let current, best.contains(where: { $0.number == current }) { return current }
        return best.map(\.number).min()
    }
}
