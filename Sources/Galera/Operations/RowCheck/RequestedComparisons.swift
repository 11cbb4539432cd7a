import APIModel
import ClusterCore
import Config
import DataTransfer
import Jobs
import Logging
import MariaDBClient
import Platform
import ReplicatedLog
import Replication
import RowCheck
import Verification

/// The primary site's part of the row check: compares the tables that a standby site asks for, and repairs them there if
/// this site's rows confirm the log. (decision 73)
@NodeLoop
final class RequestedComparisons: GaleraSiteComponent {
    /// Runs one comparison at a time. Urgent ones have their own lane, so that none waits for a large table.
    private struct Lane {
        let isUrgent: Bool
        let job: Job
        /// Collects the details that only `wolfscale verify` shows.
        let verifier: DataVerificationRunner
    }

    private let snapshots: SiteSnapshotAligner
    private let differences: SiteDifferences
    private let monitor: SiteMonitor
    private var lanes: [Lane] = []

    /// The share of time for which a comparison reads rows if nothing points to a difference.
    private static let backgroundShare: Double = 0.1
    /// How long a standby site's next report may take, which no longer has an answered request.
    private static let reportDelay: Duration = .milliseconds(600)

    init(_ snapshots: SiteSnapshotAligner, _ differences: SiteDifferences, _ monitor: SiteMonitor) {
        self.snapshots = snapshots
        self.differences = differences
        self.monitor = monitor
        lanes = [true, false].map {
            Lane(
                isUrgent: $0, job: jobs.makeJob("comparing a table for a standby site", backoff: .fixed(.seconds(5))),
                verifier: DataVerificationRunner(jobs: jobs, clock: clock))
        }
    }

    var site: GaleraSite { snapshots.site }

    func stop() { for lane in lanes { lane.job.cancel() } }

    /// Call this periodically.
    func reconcile() {
        guard case .sourcing(.running, _) = site.state, continuity.unproven == nil, !cluster.isPaused,
            monitor.problem?.isAlarm != true
        else { return stop() }
        for lane in lanes where nextRequest(in: lane, except: []) != nil {
            lane.job.startIfDue { [self] in
                var answered: [(NodeNumber, TableComparisonRequest)] = []
                while let (standby, request) = nextRequest(in: lane, except: answered) {
                    try await answer(request, of: standby, lane.verifier)
                    answered.append((standby.number, request))
                }
                lane.job.postpone(by: Self.reportDelay)
            }
        }
    }

    private func nextRequest(in lane: Lane, except answered: [(NodeNumber, TableComparisonRequest)])
        -> (Member, TableComparisonRequest)?
    {
        for standby in cluster.otherSites {
            let request: TableComparisonRequest? = cluster.recentReport(of: standby.number)?.tableComparisons?.first {
                one in
                one.isUrgent == lane.isUrgent && !differences.tablesInRepair.contains(one.table.exact)
                    && !answered.contains { $0 == standby.number && $1 == one }
            }
            if let request { return (standby, request) }
        }
        return nil
    }

    private func answer(_ request: TableComparisonRequest, of standby: Member, _ verifier: DataVerificationRunner)
        async throws
    {
        let blank: ComparisonVerdict = ComparisonVerdict(table: request.table, beganAt: cluster.last)
        var verdicts: (standby: ComparisonVerdict, primary: ComparisonVerdict) = (blank, blank)
        do { verdicts = try await compare(request, with: standby, verifier) } catch {
            try Task.checkCancellation()
            verdicts.primary.skip(request.table)
            verdicts.standby.skip(request.table)
            verdicts.standby.failure = (error as? SQLError)?.redactedMessage ?? "\(error)"
        }
        try await differences.publish(verdicts, to: standby)
    }

    private func compare(_ request: TableComparisonRequest, with standby: Member, _ verifier: DataVerificationRunner)
        async throws -> (standby: ComparisonVerdict, primary: ComparisonVerdict)
    {
        guard let node = site.inUse.map({ site[$0] }) else { throw AgentError("the primary site has no usable node") }
        verifier.status = DataVerificationStatus()
        let others: [ComparedNodes] = try await SiteComparison.otherNodes(of: [standby], verifier, snapshots)
        let blank: ComparisonVerdict = ComparisonVerdict(table: request.table, beganAt: cluster.last)
        guard try await hasTable(request.table, at: node) else {
            // If the table was renamed, the standby site must have seen that before it forgets the old name.
            try await snapshots.withSnapshots(ComparedNodes(standby: standby)) { _ in }
            var dropped: ComparisonVerdict = blank
            dropped.otherNodes = others.filter { $0.primaryNode == nil }.compactMap(\.endpoint)
            return (dropped, blank)
        }
        let objection: String? = request.repairs ? try await objection(toRepairing: request, from: node) : nil
        let differing: Set<String> = differences.ledger[request.table]?.differing ?? []
        let doubted: [ComparedNodes] = others.filter { $0.primaryNode.map { differing.contains($0.name) } == true }
        let options: SiteComparison.Options = SiteComparison.Options(
            repairs: request.repairs && objection == nil, share: request.isUrgent ? 1 : Self.backgroundShare,
            mayLackTable: true, places: Set(doubted.map { $0.place(primary: identity.nodeID) }), isRequested: true)
        let comparison: SiteComparison = SiteComparison(
            only: request.table, with: standby, options, verifier, snapshots)
        try await comparison.run(others: others)
        var verdicts: (standby: ComparisonVerdict, primary: ComparisonVerdict) = comparison.verdicts
        if let objection { verdicts.standby.failure = objection }
        return verdicts
    }

    private func hasTable(_ table: String, at node: MonitoredGaleraNode) async throws -> Bool {
        let reader: SiteSchemaReader = SiteSchemaReader(node.login, serviceAccounts: [])
        defer { reader.close() }
        return try await reader.resolve(table) != nil
    }

    /// Why this site's rows must not replace the standby site's without a command; nil if they may.
    private func objection(toRepairing request: TableComparisonRequest, from node: MonitoredGaleraNode) async throws
        -> String?
    {
        if differences.ledger[request.table]?.isKnown == true
            || differences.ledger.hasAcceptedOrphans(in: request.table)
        {
            return "the primary site's rows in that table may be wrong too"
        }
        guard let entries = request.entries else { return nil }
        let checker: ServerRowChecker = ServerRowChecker(
            node.login, log: cluster.log, ownDomain: try site.requireDomain())
        defer { checker.close() }
        return try await checker.mismatch(in: request.table.exact, changedBy: entries).map { _ in
            "the primary site's own rows contradict the log on \(node.label), so they may be the wrong ones"
        }
    }
}
