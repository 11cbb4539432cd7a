import ClusterCore
import Foundation
import Jobs
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import Probes
import ReplicatedLog
import Replication
import RowCheck

/// Runs the rounds of the row check on one node of a standby site, and notices the node's breaks.
@NodeLoop
final class NodeRowCheck: GaleraSiteComponent {
    typealias OutcomeHandler = @NodeLoop (ServerRowChecker.Outcome, _ isWindow: Bool) async throws -> Void

    let site: GaleraSite
    let node: MonitoredGaleraNode
    private(set) var schedule: RowCheckSchedule = RowCheckSchedule()
    /// The node has the changes that the primary site made until this time, and they were checked; nil after a break.
    private(set) var checkedUntil: Date?
    /// How many row changes the rounds have read, including those that were read again.
    private(set) var rowCount: UInt64 = 0
    /// How long the rounds have taken.
    private(set) var busyTime: Duration = .zero
    private let job: Job
    private var checker: ServerRowChecker?
    /// The node's process and its cluster's membership, when the node was last seen to be Synced.
    private var lastSeen: (nodeID: String, confID: UInt64)?
    private var wasUnreachable: Bool = false

    /// A few rounds fail whenever a node restarts, or DDL interrupts them.
    private static let quietFailures: Int = 6

    init(_ node: MonitoredGaleraNode, in site: GaleraSite) {
        self.site = site
        self.node = node
        job = site.jobs.makeJob(
            "checking the rows of \(node.name)", backoff: Backoff(from: .seconds(1), upTo: .seconds(10)))
    }

    /// Why the node's rows have not been checked for a while; nil if they have.
    var failure: String? { job.consecutiveFailures >= Self.quietFailures && node.verdict.isSynced ? job.failure : nil }

    /// The session for this node's checks.
    func openChecker() throws -> ServerRowChecker {
        let open: ServerRowChecker =
            try checker ?? ServerRowChecker(node.login, log: cluster.log, ownDomain: site.requireDomain())
        checker = open
        return open
    }

    func stop() {
        job.cancel()
        checker.take()?.close()
    }

    func noteBreak() {
        stop()
        job.reset()
        schedule.noteBreak()
        checkedUntil = nil
    }

    /// Whether the node has restarted, or has left and rejoined its cluster, since the last call.
    func hasHadBreak() -> Bool {
        if node.verdict == .joining || node.verdict == .nonPrimary { lastSeen = nil }
        if node.verdict == .unreachable { wasUnreachable = true }
        guard node.verdict.isSynced, let seen = node.observation else { return false }
        defer {
            lastSeen = (seen.nodeID, seen.confID)
            wasUnreachable = false
        }
        return lastSeen?.nodeID != seen.nodeID || wasUnreachable && lastSeen?.confID != seen.confID
    }

    /// Starts a round if one is due.
    func check(_ channel: BridgeReplicaChannel, then handle: @escaping OutcomeHandler) {
        guard node.verdict.isSynced, job.isDue, let seen = node.observation else { return }
        job.postpone(by: RowCheckSchedule.interval)
        let lag: Double = channel.lagSeconds
        // The time until which the site has the primary site's changes.
        let age: Double = applyDelay.isInForce ? max(lag, cluster.ageOfTransaction(after: channel.applied) ?? 0) : lag
        let current: (applied: LSN, time: Date) = (channel.applied, clock.date.addingTimeInterval(-age))
        let hasBacklog: Bool = channel.hasBacklog && lag > 1
        guard let round = schedule.nextRound(at: clock.now, applied: current.applied, hasBacklog: hasBacklog) else {
            return advance(to: current)
        }
        let position: ServerRowChecker.PositionReader = SnapshotPosition(
            siteID: seen.isOrdinaryServer
                ? nil : PositionRowEvents(bridge: identity.clusterID, domain: seen.domain).siteID,
            domains: site.otherDomains
        ).read
        let isWindow: Bool = schedule.owesWindow
        job.start { [self] in
            let begun: ClusterCore.Instant = clock.now
            let outcome: ServerRowChecker.Outcome = try await openChecker().run(round, position: position)
            let ended: ClusterCore.Instant = clock.now
            busyTime += ended - begun
            try Task.checkCancellation()
            try await handle(outcome, isWindow)
            try Task.checkCancellation()
            schedule.record(outcome.coverage, of: round, from: begun, to: ended)
            rowCount += UInt64(max(0, outcome.findings.changes - outcome.findings.uncheckedChanges))
            advance(to: current)
        } onFailure: { [logger, node] error in
            logger.debug(
                "a round of the row check has failed", metadata: ["node": "\(node.name)", "error": "\(error)"])
        }
    }

    private func advance(to current: (applied: LSN, time: Date)) {
        guard !schedule.owesWindow, let checked = schedule.checkedThrough else { return }
        if checked >= current.applied {
            checkedUntil = current.time
        } else if let age = cluster.ageOfTransaction(after: checked) {
            checkedUntil = min(current.time, clock.date.addingTimeInterval(-age))
        }
    }
}

/// Reads how far a node is from the rows in a snapshot. No variable is exact enough. (I26)
private struct SnapshotPosition: Sendable {
    /// Nil for an ordinary server, which has no position rows.
    let siteID: UInt32?
    /// The GTID domains of the other sites.
    let domains: Set<UInt32>

    @Sendable func read(_ session: SQLSession) throws(SQLError) -> GTIDPosition {
        var position: GTIDPosition = GTIDPosition()
        if let siteID, let rows = try PositionTable.read(session)?[siteID] { position = rows.position }
        // It also counts DDL, which has no position row. Outside InnoDB, a Galera node writes it ahead of the rows.
        let isExact: SQL =
            siteID == nil
            ? "TRUE"
            : """
            'InnoDB' = (SELECT ENGINE FROM information_schema.TABLES \
            WHERE TABLE_SCHEMA = 'mysql' AND TABLE_NAME = 'gtid_slave_pos')
            """
        for domain in domains {
            let last: String? = try session.query(
                """
                SELECT CONCAT_WS('-', domain_id, server_id, seq_no) FROM mysql.gtid_slave_pos \
                WHERE domain_id = \(domain) AND \(isExact) ORDER BY sub_id DESC LIMIT 1
                """
            ).scalar
            if let gtid = last.flatMap({ GTID($0) }) { position.advance(to: gtid) }
        }
        return position
    }
}
