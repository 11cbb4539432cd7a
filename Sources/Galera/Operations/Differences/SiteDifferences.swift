import APIModel
import ClusterCore
import Config
import Foundation
import Logging
import MariaDBWire
import Platform
import Probes
import ReplicatedLog
import Replication
import RowCheck

/// Keeps the site's ``DifferenceLedger``, and asks the primary site for the comparisons and repairs that settle its
/// doubts. (I27, decision 73)
@NodeLoop
final class SiteDifferences: GaleraSiteComponent {
    private struct Retry {
        var count: Int = 0
        var notBefore: ClusterCore.Instant = .zero
    }

    private let runner: SiteOperationRunner
    private let channel: BridgeReplicaChannel
    /// The tables whose last comparisons have changed nothing.
    private var retries: [ExactText: Retry] = [:]
    /// For each table, the last entry about whose rows a comparison has decided. Both sites may differ from the log.
    private var settledThrough: [ExactText: LSN] = [:]
    private var suspicion: StallTimer = StallTimer()
    private var suspectedFor: Duration = .zero
    private var lastObstacle: AutomaticRepairObstacle?
    /// How many differences were found and repaired since the agent started.
    private(set) var counts: (found: UInt64, repaired: UInt64) = (0, 0)
    /// The tables that `wolfscale verify --repair` is repairing. Another comparison's verdict on them would be stale.
    private(set) var tablesInRepair: Set<ExactText> = []

    private static let retryDelays: ClosedRange<Duration> = .seconds(5) ... .seconds(3_600)
    /// How long rows may differ from the log without a verdict before the site is no longer healthy.
    private static let suspicionMax: Duration = .seconds(10)
    private nonisolated static let tablesNamedMax: Int = 5
    private static let requestsMax: Int = 16
    /// A site that is further behind cannot reach the primary site's snapshot in time.
    private static let lagSecondsMax: Double = 5
    private static let deliveryAttempts: Int = 3

    init(_ runner: SiteOperationRunner, _ channel: BridgeReplicaChannel) {
        self.runner = runner
        self.channel = channel
    }

    var site: GaleraSite { channel.site }
    var ledger: DifferenceLedger { site.memory.differences ?? DifferenceLedger() }

    /// Changes the ledger, and reports each table that has begun or ceased to differ.
    func update(_ change: (inout DifferenceLedger) -> Void) {
        let before: DifferenceLedger = ledger
        var after: DifferenceLedger = before
        change(&after)
        guard after != before else { return }
        site.memory.differences = after
        for doubt in after.known where before[doubt.table]?.isKnown != true {
            counts.found += 1
            retries[doubt.table.exact] = nil
            logger.error("\(describe(doubt)). `wolfscale status` shows what happens next")
            history.record("difference", describe(doubt))
        }
        for doubt in before.known where after[doubt.table]?.isKnown != true {
            logger.notice("\(doubt.table) no longer differs")
            history.record("difference", "\(doubt.table) no longer differs")
        }
        if after.known != before.known { peers.sendReport() }
    }

    /// Call this periodically.
    func reconcile() {
        guard site.memory.differences != nil else { return }
        update { ledger in
            // A site without another one has nothing to differ from.
            let isAlone: Bool = cluster.otherSites.isEmpty && site.isSource
            ledger.restrict(to: isAlone ? [] : Set(site.managedNodes.map(\.name)), lastEntry: cluster.last)
            if site.isSource { ledger.becomePrimary() }
        }
        suspectedFor = suspicion.observe(ledger.doubts.contains(where: \.isSuspect) ? "" : nil, now: clock.now)
        guard !ledger.doubts.isEmpty else { return }
        let obstacle: AutomaticRepairObstacle? = runner.policy.obstacleToAutomaticRepair
        if exchange(&lastObstacle, with: obstacle) != nil, obstacle == nil { retries = [:] }
    }

    /// A restart, a state transfer or a copy may have changed any row.
    func noteBreak() {
        retries = [:]
        settledThrough = [:]
    }

    /// Lets doubts follow the rows that a statement moves.
    func noteMoves(by statement: BinlogDDLStatement) {
        guard site.memory.differences != nil else { return }
        update { ledger in
            for (source, target) in statement.rowMoves {
                ledger.noteMove(from: source.description, to: target.description, now: cluster.last)
            }
        }
    }

    /// A repair gives the site the primary site's rows, whether or not they agree with the log.
    func noteRepair() {
        update { if $0.conclusiveAfter != nil { $0.conclusiveAfter = cluster.last } }
    }

    func isSettled(_ table: String, through lsn: LSN) -> Bool { settledThrough[table.exact].map { lsn <= $0 } ?? false }

    // MARK: Comparisons

    /// What the site asks of the primary site now, the most urgent first.
    var requests: [TableComparisonRequest] {
        guard !ledger.doubts.isEmpty, runner.policy.obstacleToAutomaticComparison == nil,
            channel.lagSeconds <= Self.lagSecondsMax
        else { return [] }
        let synced: Set<String> = Set(site.managedNodes.filter(\.verdict.isSynced).map(\.name))
        let mayRepair: Bool = runner.policy.obstacleToAutomaticRepair == nil
        let due: [TableComparisonRequest] = ledger.doubts.filter { doubt in
            clock.now >= retries[doubt.table.exact]?.notBefore ?? .zero
                && !doubt.differing.union(doubt.uncompared).isDisjoint(with: synced)
        }.map { doubt in
            let repairs: Bool = mayRepair && isRepairedAutomatically(doubt)
            let isUrgent: Bool = repairs || doubt.isSuspect || !doubt.isKnown && doubt.cause == .hint
            return TableComparisonRequest(
                table: doubt.table, isUrgent: isUrgent, repairs: repairs, entries: doubt.entries)
        }
        return [true, false].flatMap { isUrgent in due.filter { $0.isUrgent == isUrgent }.prefix(Self.requestsMax) }
    }

    func isRepairedAutomatically(_ doubt: DifferenceLedger.Doubt) -> Bool {
        configuration.galera.rowCheck == .repair && doubt.isKnown && doubt.cause != .verification && !doubt.isDefinition
            && !ledger.hasAcceptedOrphans(in: doubt.table)
    }

    func apply(_ verdict: ComparisonVerdict) {
        guard let inUse = site.inUse else { return }
        let before: DifferenceLedger = ledger
        update { ledger in
            ledger.apply(verdict, inUse: site[inUse].name)
            if verdict.table == nil { ledger.comparedAt = clock.date.formatted(.iso8601) }
        }
        let repaired: Set<ExactText> = Set(verdict.repaired.map(\.table.exact))
        counts.repaired += UInt64(repaired.count)
        counts.found += UInt64(repaired.count { before[$0.description]?.isKnown != true })
        guard let table = verdict.table, let doubt = before[table] else {
            // A verification may have cleared only the node in use.
            retries = [:]
            return
        }
        if ledger[table] == nil, let entries = doubt.entries { settledThrough[table.exact] = entries.upperBound }
        let hasProgressed: Bool =
            !repaired.isEmpty || !doubt.isKnown && ledger[table]?.isKnown == true
            || ledger[table] == nil && doubt.cause != .hint || doubt.foundAt > verdict.beganAt && verdict.failure == nil
        if hasProgressed { retries[table.exact] = nil } else { backOff(table.exact) }
        peers.sendReport()
    }

    private func backOff(_ table: ExactText) {
        var retry: Retry = retries[table] ?? Retry()
        retry.notBefore = clock.now + min(Self.retryDelays.lowerBound * (1 << retry.count), Self.retryDelays.upperBound)
        retry.count = min(retry.count + 1, 20)
        retries[table] = retry
    }

    /// Records at the primary site what a comparison has found there, and tells the standby site its part.
    func publish(_ verdicts: (standby: ComparisonVerdict, primary: ComparisonVerdict), to standby: Member) async throws
    {
        let theirs: ComparisonVerdict = withoutAcceptedOrphans(verdicts.standby)
        apply(verdicts.primary)
        try await deliver(theirs, to: standby)
    }

    /// Tells the standby site what differs before a command repairs it, so that no interruption leaves it trusted.
    func announceRepair(of found: ComparisonVerdict, to standby: Member) async throws {
        tablesInRepair.formUnion(found.differences.map(\.table.exact))
        try await deliver(withoutAcceptedOrphans(found), to: standby)
    }

    func endRepairs() { tablesInRepair = [] }

    /// A difference in a table in which this site has accepted orphans is not the standby site's fault.
    private func withoutAcceptedOrphans(_ verdict: ComparisonVerdict) -> ComparisonVerdict {
        var verdict: ComparisonVerdict = verdict
        verdict.differences.removeAll { ledger.hasAcceptedOrphans(in: $0.table) }
        return verdict
    }

    private func deliver(_ verdict: ComparisonVerdict, to standby: Member) async throws {
        for attempt in 1...Self.deliveryAttempts {
            do {
                _ = try await peers.ask(.verdict(verdict), of: standby, from: identity.nodeID)
                return
            } catch is ComparisonRefused {
                // An earlier release keeps no ledger.
                return
            } catch {
                if attempt == Self.deliveryAttempts { throw error }
                try await clock.sleep(for: .seconds(1))
            }
        }
    }

    // MARK: Consequences

    /// Whether reads must not go to this node. Production keeps its reads if no node of the primary site is better.
    func withholdsReads(from node: MonitoredGaleraNode) -> Bool {
        guard let known = site.memory.differences?.known, !known.isEmpty else { return false }
        let differing: Set<String> = known.reduce([]) { $0.union($1.differing) }
        return differing.contains(node.name)
            && (!site.isSource || site.usableNodes.contains { !differing.contains($0.name) })
    }

    var problem: Problem? {
        let known: [DifferenceLedger.Doubt] = ledger.known
        // A table that needs an administrator comes first.
        guard let first = known.first(where: { nextStep(for: $0).advice != nil }) ?? known.first else {
            return suspectProblem
        }
        let others: [String] = known.filter { $0 != first }.map(\.table)
        let more: String = others.isEmpty ? "" : ". Other tables that differ: \(Self.list(others))"
        let (action, advice): (String?, String?) = nextStep(for: first)
        return Problem(
            first.isDefinition ? .definitionsDiffer : .rowsDiffer,
            reason: describe(first) + (first.failure.map { ". The last attempt did not repair it: \($0)" } ?? "")
                + more,
            action: action,
            advice: advice)
    }

    /// Names the first few tables, for a message.
    nonisolated static func list(_ tables: [String]) -> String {
        tables.prefix(tablesNamedMax).joined(separator: ", ") + (tables.count > tablesNamedMax ? " and more" : "")
    }

    private var suspectProblem: Problem? {
        guard suspectedFor >= Self.suspicionMax, let doubt = ledger.doubts.first(where: \.isSuspect) else { return nil }
        let reason: String =
            "the rows of \(doubt.table) differ from the log on \(labels(of: doubt.uncompared)), and are not yet compared with "
            + "the primary site's" + (doubt.failure.map { ": \($0)" } ?? "")
        guard let obstacle = runner.policy.obstacleToAutomaticComparison else {
            return Problem(.rowsDiffer, reason: reason, action: "waiting for that comparison")
        }
        let (action, advice): (String?, String?) =
            DifferenceAdvice(doubt: doubt, member: identity.nodeID, obstacle: obstacle).nextStep
        return Problem(.rowsDiffer, reason: reason, action: action, advice: advice)
    }

    private func labels(of nodes: Set<String>) -> String {
        nodes.sorted().map { site.node(named: $0)?.label ?? $0 }.joined(separator: ", ")
    }

    private func describe(_ doubt: DifferenceLedger.Doubt) -> String {
        let subject: String =
            doubt.isDefinition ? "the definition of \(doubt.table) differs" : "the rows of \(doubt.table) differ"
        return "\(subject) on \(labels(of: doubt.differing))"
    }

    private func nextStep(for doubt: DifferenceLedger.Doubt) -> (action: String?, advice: String?) {
        let context: DifferenceAdvice = DifferenceAdvice(
            doubt: doubt, member: identity.nodeID, isPrimary: site.isSource,
            affectsAllNodes: site.managedNodes.allSatisfy { doubt.differing.contains($0.name) },
            hasAcceptedOrphans: ledger.hasAcceptedOrphans(in: doubt.table),
            isRepairedAutomatically: isRepairedAutomatically(doubt), obstacle: runner.policy.obstacleToAutomaticRepair)
        return context.nextStep
    }
}
