import APIModel
import ClusterCore
import Config
import Cryptography
import Foundation
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Assigns the backups to one member, and carries `backup now` requests and the backup status between members.
@NodeLoop
package final class BackupCoordinator: NodeComponent {
    package let environment: NodeEnvironment
    /// This member's backup service; nil without a database or a backup destination.
    package weak var own: BackupService?
    /// The member to which this node has assigned the backups; nil unless this node leads.
    private var chosen: NodeNumber?
    private var assigneeSeenAt: ClusterCore.Instant
    /// Until when the leader leaves the backups with this member, even if they lose contact.
    private var assignedUntil: ClusterCore.Instant = .zero
    /// A pending `backup now` request. It lasts until the newest backup is no longer `after`.
    private var request: (id: Int64, after: String?)?

    /// How long the assigned member may be unfit or offline before another one takes the backups.
    private static let reassignmentDelay = Duration.seconds(60)
    private static let statusTimeout = Duration.seconds(5)

    package init(_ environment: NodeEnvironment) {
        self.environment = environment
        assigneeSeenAt = environment.clock.now
    }

    /// The member to which the leader has assigned the backups; nil if unknown.
    private var assignee: NodeNumber? {
        guard let leader = cluster.leader else { return nil }
        return leader == identity.number ? chosen : cluster.recentReport(of: leader)?.backupKeeper
    }

    /// A standby site keeps its assignment through a short outage of the link, which must not cancel a backup.
    var isAssignedHere: Bool {
        guard !cluster.isStopping else { return false }
        return assignee.map { $0 == identity.number }
            ?? (cluster.capabilities.outlivesAgent && clock.now < assignedUntil)
    }

    /// The backup status that the assigned member reports.
    package var status: BackupStatus? { own?.report ?? assignee.flatMap { cluster.recentReport(of: $0)?.backup } }

    /// The last reported backup status. Its restorable interval stays valid while the assigned member is offline.
    package private(set) var lastKnown: BackupStatus?

    /// The ids of the pending `backup now` requests of all members.
    var requests: Set<Int64> {
        let others = cluster.reports.keys.map { cluster.recentReport(of: $0)?.backupAskedMs }
        return Set((others + [request?.id]).compactMap(\.self))
    }

    package func fill(_ report: inout PeerStatusReport) {
        (report.canMakeBackups, report.backup) = (own?.database.isFitForBackup ?? false, own?.report)
        report.backupKeys = own?.keys.ownIDs
        (report.backupKeeper, report.backupAskedMs) = (chosen, request?.id)
    }

    /// - Parameter verification: The latest comparison of the members' rows.
    package func runPeriodicTasks(verification: DataVerificationStatus? = nil) {
        if let assignee { assignedUntil = assignee == identity.number ? clock.now + Self.reassignmentDelay : .zero }
        own?.reconcile()
        lastKnown = status ?? lastKnown
        lastKnown?.copyingMB = nil
        lastKnown?.waiting = nil
        if let newest = status?.lastCopy, newest != request?.after { request = nil }
        guard cluster.isLeader else { return chosen = nil }
        var candidates = cluster.reports.keys.compactMap { number -> BackupMemberSelector.Candidate? in
            guard let report = cluster.recentReport(of: number), report.canMakeBackups == true else { return nil }
            return .init(
                number: number, isPrimary: report.database == .primary, hasKey: hasKey(report.backupKeys),
                hasWrongRows: verification?.differences.contains { $0.node == cluster.membership[number]?.id } == true
                    || report.site?.rows?.differences.isEmpty == false)
        }
        if own?.database.isFitForBackup == true {
            candidates.append(.init(number: identity.number, isPrimary: true, hasKey: hasKey(own?.keys.ownIDs)))
        }
        // A new leader keeps the member that is already taking backups.
        let current = chosen ?? cluster.reports.keys.first { cluster.recentReport(of: $0)?.backup != nil }
        if current == nil || candidates.contains(where: { $0.number == current }) { assigneeSeenAt = clock.now }
        // A requested backup does not wait for a site that is in a drill, or is getting a copy.
        let siteState: String? = current.flatMap { cluster.recentReport(of: $0)?.site?.state }
        let isBusy: Bool = [BridgeRoleState.drillingName, DatabaseServingState.provisioning.rawValue].contains(
            siteState)
        let isLost = clock.now - assigneeSeenAt > Self.reassignmentDelay || isBusy && !requests.isEmpty
        chosen = BackupMemberSelector.choose(candidates, current: isLost ? nil : current)
    }

    private func hasKey(_ ids: [String]?) -> Bool { lastKnown?.key.flatMap { ids?.contains($0) } ?? true }

    /// Requests a backup. The request travels in this node's reports, so it survives a change of the assigned member.
    package func ask() async throws(AdministrationError) -> BackupStatus {
        guard configuration.backup.destination != nil else {
            throw .refused(
                reason:
                    """
                    there is no backup.destination in this node's configuration; set it on all hosts, and restart \
                    the agents
                    """)
        }
        // During a reassignment, there is no backup status until the new member has reported.
        _ = try? await clock.wait(upTo: Self.statusTimeout) { status != nil }
        guard assignee != nil, let status else {
            throw .unavailable(reason: "no member can make a backup now; see `wolfscale members`", retryAfterSeconds: 5)
        }
        // A backup in progress satisfies the request, because the archived log extends it to the present.
        guard status.copyingMB == nil else { return status }
        request = (Int64(clock.date.timeIntervalSince1970 * 1_000), status.lastCopy)
        peers.sendReport()
        return status
    }
}

/// The leader's rule for choosing the one member that takes backups. It keeps the current member where possible.
enum BackupMemberSelector {
    struct Candidate: Sendable, Equatable {
        var number: NodeNumber
        /// Followers are preferred, because backing up the primary slows its clients down.
        var isPrimary: Bool
        /// Whether the member has the key that the destination uses.
        var hasKey = true
        /// Whether `wolfscale verify` or the row check has found rows that differ from the leader's.
        var hasWrongRows: Bool = false
    }

    /// - Parameter candidates: The members that have a backup destination and a healthy database.
    /// - Parameter current: The assigned member; nil if it has not been a candidate for too long.
    static func choose(_ candidates: [Candidate], current: NodeNumber?) -> NodeNumber? {
        // A backup may take hours, so a brief outage of its member does not cancel it.
        if let current, !candidates.contains(where: { $0.number == current }) { return current }
        let able = candidates.contains(where: \.hasKey) ? candidates.filter(\.hasKey) : candidates
        let followers = able.filter { !$0.isPrimary }
        let best = [followers.filter { !$0.hasWrongRows }, followers].first { !$0.isEmpty } ?? able
        if let current, best.contains(where: { $0.number == current }) { return current }
        return best.map(\.number).min()
    }
}

/// Tracks which backup encryption keys this member and the others have.
@NodeLoop
package final class BackupKeyTracker: NodeComponent {
    package let environment: NodeEnvironment
    package var ring: KeyRing
    /// The key ids that each member last reported. They are kept while that member restarts.
    private var reported: [NodeNumber: [String]?] = [:]

    init(_ environment: NodeEnvironment) {
        self.environment = environment
        ring = KeyRing(environment.configuration)
    }

    /// The ids of this member's backup keys, the preferred one first.
    var ownIDs: [String] { policy.own.map { "\($0.id)" } }

    func update() {
        for (member, report) in cluster.reports
        where report.content.backupKeys != nil || report.content.canMakeBackups == true {
            reported[member] = .some(report.content.backupKeys)
        }
    }

    /// Reads the key files again if the backup key was unreadable.
    func reloadIfUnreadable() async throws {
        guard (try? ring.backupKeys()) == nil else { return }
        ring = try await BlockingThread.run("keys") { [configuration] in KeyRing(configuration) }
    }

    var policy: BackupKeyPolicy {
        var policy = BackupKeyPolicy(own: (try? ring.backupKeys()) ?? [])
        for member in cluster.others { policy.others[member.id] = reported[member.number] }
        return policy
    }

    /// Whether a catalog was opened with the current keys, and encrypts as the key policy requires.
    func isCurrent(_ catalog: BackupCatalog) -> Bool {
        let (store, policy) = (catalog.store, policy)
        return store.keys.map(\.id) == ring.all.map(\.id) && store.writesFormat1 == policy.hasEarlierRelease
            && policy.choose(current: store.writeKey, isNew: false)?.id == catalog.currentKey
    }

    /// - Parameter current: The id of the key that encrypts new backups.
    func warnings(current: String?) -> [String] {
        var all = policy.others.compactMapValues { $0 }
        all[identity.nodeID] = ownIDs
        let wanted = Set(([current] + all.values.map(\.first)).compactMap(\.self))
        return wanted.sorted().compactMap { key in
            let lacking = all.filter { !$0.value.contains(key) }.keys.sorted()
            guard !lacking.isEmpty, lacking.count < all.count else { return nil }
            let effect = key == current ? "so backups cannot be made or restored there" : "so backups do not use it yet"
            return
                "the backup key \(key) is missing on \(lacking.joined(separator: ", ")), \(effect). Give all hosts the same key file; see `wolfscale keys`"
        }
    }
}
