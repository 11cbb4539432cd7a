import APIModel
import ClusterCore
import Config
import Foundation
import Jobs
import Logging
import MariaDBWire
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import RowCheck

/// Reads back on every node of a standby site what the log has changed, and passes its findings to ``SiteDifferences``.
/// It sends no query to the primary site, and nothing waits for it. (I27, decision 73)
@NodeLoop
final class StandbyRowCheck: GaleraSiteComponent {
    let differences: SiteDifferences
    private let channel: BridgeReplicaChannel
    private let monitor: SiteMonitor
    private let definitions: StandbyDefinitionCheck
    private var checks: [GaleraNodeID: NodeRowCheck] = [:]
    /// Whether the site has followed the log without a break, so that rounds may run.
    private var isFollowing: Bool = false
    private lazy var starting: Job = jobs.makeJob("reading the accepted orphans", backoff: .fixed(.seconds(10)))

    private static let listedMax: Int = 20

    init(_ differences: SiteDifferences, _ channel: BridgeReplicaChannel, _ monitor: SiteMonitor) {
        self.differences = differences
        self.channel = channel
        self.monitor = monitor
        definitions = StandbyDefinitionCheck(differences)
        consensus.relay.onDefinition = { [weak self] statement, gtid in
            guard let self else { return }
            differences.noteMoves(by: statement)
            if configuration.galera.rowCheck != .off { definitions.note(statement, logged: gtid) }
        }
    }

    var site: GaleraSite { channel.site }
    private var running: [NodeRowCheck] { site.managedNodes.filter(\.isReachable).compactMap { checks[$0.id] } }

    /// Call this periodically.
    func reconcile() {
        differences.reconcile()
        switch site.state {
        case .following: break
        case .waiting, .stopped: return suspend()
        case .promoting, .sourcing, .draining, .fenced, .diverged, .needsCopy, .drilling:
            differences.update { $0.conclusiveAfter = nil }
            return suspend()
        }
        guard configuration.galera.rowCheck != .off, site.state.isRunning else { return }
        guard isFollowing else { return starting.startIfDue { [self] in try await resume() } }
        for node in site.managedNodes where checks[node.id] == nil { checks[node.id] = NodeRowCheck(node, in: site) }
        for check in checks.values {
            guard site.managedNodes.contains(where: { $0 === check.node }) else {
                check.stop()
                continue
            }
            if check.hasHadBreak() {
                check.noteBreak()
                differences.noteBreak()
            }
            // An alarm names a cause for which the rows are expected to differ.
            guard monitor.problem?.isAlarm != true else { continue }
            check.check(channel) { [self] in try await record($0, isWindow: $1, at: check.node) }
        }
        definitions.reconcile(on: running.filter(\.node.verdict.isSynced))
    }

    func suspend() {
        starting.cancel()
        guard exchange(&isFollowing, with: false) else { return }
        definitions.stop()
        for check in checks.values { check.noteBreak() }
    }

    private func resume() async throws {
        let (parent, known): (String, Set<String>) = (orphanDirectory, differences.ledger.acceptedExports)
        let accepted: [OrphanExportFolder] = try await threads.runIfActive {
            try OrphanExportFolder.all(in: parent).filter { !known.contains($0.name) && $0.summary.state == .accepted }
        }
        for folder in accepted { try await accept(folder) }
        try Task.checkCancellation()
        differences.noteBreak()
        isFollowing = true
    }

    /// Exempts the rows of an export's orphans, which stay at this site.
    func accept(_ folder: OrphanExportFolder) async throws {
        let changed: OrphanExportFolder.ChangedTables? = try await threads.runIfActive { folder.changedTables }
        let children: Set<TableName> = try await tablesReachedByCascades(from: changed?.mayCascade ?? [])
        let tables: Set<TableName>? = changed?.all.union(children)
        differences.update {
            $0.acceptOrphans(
                export: folder.name, tables: tables.map { Set($0.map(\.description.exact)) }, through: cluster.last)
        }
    }

    private func tablesReachedByCascades(from parents: Set<TableName>) async throws -> Set<TableName> {
        guard !parents.isEmpty, configuration.galera.rowCheck != .off else { return [] }
        guard let node = site.chosen else {
            throw AgentError(
                "the orphans cannot be accepted, because no node of this site is usable. Check the nodes with "
                    + "`wolfscale status`, and try again")
        }
        let checker: ServerRowChecker = ServerRowChecker(
            node.login, log: cluster.log, ownDomain: try site.requireDomain())
        defer { checker.close() }
        return try await checker.tablesReachedByCascades(from: parents)
    }

    private func record(_ outcome: ServerRowChecker.Outcome, isWindow: Bool, at node: MonitoredGaleraNode) async throws
    {
        let findings: RowCheckFindings = outcome.findings
        if !findings.mismatches.isEmpty || !findings.surpluses.isEmpty { try await requireNoOwnWrites(at: node) }
        for statement in outcome.statements { definitions.note(statement, logged: nil) }
        // A delayed site never has the primary site's rows.
        let isComparable: Bool = !applyDelay.isInForce
        differences.update { ledger in
            if ledger.conclusiveAfter == nil { ledger.conclusiveAfter = max(outcome.coverage.applied, channel.applied) }
            for (table, mismatch) in findings.mismatches
            where !differences.isSettled(table.description, through: mismatch.entries.upperBound) {
                ledger.noteMismatch(
                    in: table.description, at: node.name, entries: mismatch.entries,
                    rows: mismatch.defect == nil ? mismatch.keys : nil,
                    now: cluster.last)
            }
            for (table, surplus) in findings.surpluses
            where isComparable && !differences.isSettled(table.description, through: surplus.entries.upperBound) {
                ledger.noteSurplus(
                    in: table.description, at: node.name, entries: surplus.entries, rows: surplus.keys,
                    now: cluster.last)
            }
            for table in findings.unproven where isWindow && isComparable && table.schema != "mysql" {
                ledger.noteDoubt(
                    .unproven, in: table.description, at: [node.name], entries: outcome.coverage.entries,
                    now: cluster.last)
            }
        }
    }

    /// Writes at a standby site are orphans, about which an administrator decides. They may not have been noticed yet.
    private func requireNoOwnWrites(at node: MonitoredGaleraNode) async throws {
        let seen: GaleraObservation = try await node.observe(inSync: false)
        guard let own = seen.binlogPosition[seen.domain], try await !site.position(through: cluster.last).covers(own)
        else { return }
        throw AgentError("this site has written the transaction \(own) itself")
    }

    // MARK: Evidence

    /// A node counts as checked once its window has been read, and the tables that this leaves in doubt are compared.
    private func checkedUntil(_ check: NodeRowCheck) -> Date? {
        let isInDoubt: Bool = differences.ledger.doubts.contains {
            $0.differing.contains(check.node.name) || $0.cause != .hint && $0.uncompared.contains(check.node.name)
        }
        return isInDoubt ? nil : check.checkedUntil
    }

    var status: SiteRowsStatus {
        let ledger: DifferenceLedger = differences.ledger
        var status: SiteRowsStatus = SiteRowsStatus(mode: configuration.galera.rowCheck.rawValue)
        let times: [Date] = running.compactMap(checkedUntil)
        if isFollowing, times.count == site.managedNodes.count(where: \.isReachable) {
            status.checkedUntil = times.min()?.formatted(.iso8601)
            status.share = running.compactMap(\.schedule.share).min()
        }
        status.comparedAt = ledger.comparedAt
        status.differences = ledger.known.prefix(Self.listedMax).map {
            SiteRowsStatus.Difference(table: $0.table, endpoints: $0.differing.sorted())
        }
        status.suspects = ledger.doubts.filter(\.isSuspect).prefix(Self.listedMax).map(\.table)
        status.tablesToCompare = ledger.doubts.count { !$0.isKnown }
        return status
    }

    var warnings: [Problem] {
        guard isFollowing else { return [] }
        var warnings: [Problem] = running.compactMap { check in
            check.failure.map {
                Problem(
                    .rowsUnchecked, reason: "the rows of \(check.node.label) cannot be checked: \($0)",
                    action: "trying again", advice: "read that node's error log, and run `wolfscale bridge check` there"
                )
            }
        }
        if let doubt = differences.ledger.doubts.first(where: { !$0.isKnown && $0.failure != nil }) {
            warnings.append(
                Problem(
                    .rowsUnchecked,
                    reason: "\(doubt.table) cannot be compared with the primary site: \(doubt.failure ?? "")",
                    action: "trying again", advice: "run `wolfscale verify --table \(doubt.table) --all-nodes`"))
        }
        return warnings
    }

    var metrics: [MetricFamily] {
        let nodes: [NodeRowCheck] = isFollowing ? running : []
        func each(_ kind: MetricFamily.Kind, _ name: String, _ help: String, _ value: (NodeRowCheck) -> Double?)
            -> MetricFamily
        {
            .each(kind, "wolfscale_row_check_\(name)", help, nodes) { check in
                value(check).map { (["endpoint": check.node.name], $0) }
            }
        }
        let ledger: DifferenceLedger = differences.ledger
        return [
            each(.gauge, "until_seconds", "Up to when the node's rows are checked, since 1970; 0 until they are.") {
                checkedUntil($0)?.timeIntervalSince1970 ?? 0
            },
            each(.gauge, "share", "The share of the last minute's changes that were checked.") {
                $0.schedule.share ?? 1
            },
            each(.counter, "rows_total", "Changed rows that were read back.") { Double($0.rowCount) },
            each(.counter, "seconds_total", "How long the checks of the node have taken.") {
                $0.busyTime / .seconds(1)
            },
            .gauge(
                "wolfscale_row_check_differing_tables", "Tables that are known to differ.", UInt64(ledger.known.count)),
            .gauge(
                "wolfscale_row_check_tables_to_compare", "Tables that wait for a comparison with the primary site.",
                UInt64(ledger.doubts.count - ledger.known.count)),
            .counter(
                "wolfscale_row_check_differences_total", "Tables that were found to differ.", differences.counts.found),
            .counter("wolfscale_row_check_repairs_total", "Tables that were repaired.", differences.counts.repaired),
        ]
    }
}
