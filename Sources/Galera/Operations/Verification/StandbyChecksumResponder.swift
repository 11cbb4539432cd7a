import APIModel
import ClusterCore
import Config
import DataTransfer
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import Replication
import RowCheck
import Verification

/// The standby site's side of a verification: answers with checksums of its snapshot and of its definitions, and
/// keeps the applier paused during a repair.
@NodeLoop
final class StandbyChecksumResponder: GaleraSiteComponent {
    private let operations: SiteOperationRunner
    private let monitor: SiteMonitor
    private let differences: SiteDifferences
    private var snapshot: ConsistentReadSession?
    private var release: ScheduledTimer?
    private var expiry: ScheduledTimer?
    private var repair: StandbyTableRepair?
    private lazy var checksum: BackgroundChecksum = BackgroundChecksum(jobs: jobs, clock: clock)
    /// Counts the applier's pauses, so that a request that outlives its own pause leaves the next one alone.
    private var pauseCount: Int = 0

    /// The longest pause of the applier, even if the primary site fails during a verification.
    private static let holdMax = Duration.seconds(10)
    /// A repair is rolled back if its next step does not arrive in this time.
    private static let repairIdleMax: Duration = .seconds(20)
    /// How long a repair waits for a node that has become unreachable.
    private static let nodeOutageMax: Duration = .seconds(5)
    private static let openMax = Duration.seconds(120)
    private static let pollInterval = Duration.milliseconds(10)
    /// The number of the primary site's rows in a range that is compared row by row.
    static let partRows = 300
    /// The number of rows that fit into a response frame. It exceeds ``partRows``, for rows that only the standby has.
    static let rowsListedMax = 700

    init(_ operations: SiteOperationRunner, _ monitor: SiteMonitor, _ differences: SiteDifferences) {
        self.differences = differences
        self.operations = operations
        self.monitor = monitor
        // A repair's open transactions would block the operation, and commit rows that it has replaced.
        operations.willStart = { [weak self] in self?.close() }
    }

    var site: GaleraSite { monitor.site }

    /// - Parameter node: The node to read in place of the one in use.
    func answer(_ request: SiteComparisonRequest, at node: MonitoredGaleraNode? = nil) async -> PeerAnswer {
        do {
            switch request {
            case .hold:
                if let holder = site.channelHolder { try await site[holder].require(.verify) }
                try pauseApplier()
            case .look(let lsn, let text, let wanted):
                guard let gtid = GTID(text) else { return .refused(reason: "\(text) is not a GTID") }
                defer { resumeApplier() }
                let sessions: Int = try await ReadingSessions.count(
                    wanted: min(wanted ?? 1, configuration.galera.compareSessions),
                    at: [node ?? site.channelHolder.map { site[$0] }].compactMap { $0?.login })
                try await openSnapshot(through: lsn, gtid, sessions: node == nil ? sessions : 1)
                if let node { try await moveSnapshot(to: node, sessions: sessions) }
            case .otherNodes:
                let inUse: GaleraNodeID? = site.channelHolder ?? site.chosen?.id
                let others: [MonitoredGaleraNode] = site.managedNodes.filter { $0.id != inUse }
                return .checks(others.map { ChecksumResult([$0.name, $0.comparisonObstacle, nil]) })
            case .atNode(let name, let request):
                guard node == nil, let other = site.managedNodes.first(where: { $0.name == name }) else {
                    throw AgentError("the standby site has no node \(name)")
                }
                try await other.require(.verify)
                return await answer(request, at: other)
            case .wholeSum(let table):
                guard let snapshot else { throw ServerControlError.wrongState("the standby site's snapshot is closed") }
                postponeExpiry()
                return .checks(try await checksum.poll(table, in: snapshot))
            case .repair(let step): return try await answer(step)
            case .sum(let table, let range): return .checks(try await read(table.sum(of: range)))
            case .rows(let table, let range):
                return .checks(try await read(table.sums(of: range, rowsMax: Self.rowsListedMax)))
            case .close: close()
            case .verdict(let verdict): differences.apply(verdict)
            case .nodesWithoutMarkerTable:
                return .checks(try await site.nodesWithoutMarkerTable().map { ChecksumResult(name: $0) })
            case .definitionSums, .definitions, .agentUser, .keptAccounts:
                return .checks(try await readDefinitions(request, at: node))
            }
            return .done
        } catch let error as MissingPrivilegesError {
            return .refused(reason: error.description)
        } catch { return .tryLater(reason: "\(error)") }
    }

    func close() {
        resumeApplier()
        checksum.cancel()
        expiry?.cancel()
        snapshot.take()?.close()
    }

    private func pauseApplier() throws {
        close()
        if case .refuse(let reason) = operations.policy.decide(.compare) { throw ServerControlError.wrongState(reason) }
        consensus.relay.limit = consensus.relay.committed
        pauseCount += 1
        resumeApplier(after: Self.holdMax)
    }

    private func resumeApplier(after delay: Duration) {
        release?.cancel()
        release = clock.schedule(at: clock.now + delay) { [weak self] in self?.resumeApplier() }
    }

    private func resumeApplier() {
        repair.take()?.close()
        release.take()?.cancel()
        consensus.relay.limit = nil
    }

    private func openSnapshot(through lsn: LSN, _ gtid: GTID, sessions: Int = 1) async throws {
        guard let held = consensus.relay.limit, let holder = site.channelHolder else {
            throw ServerControlError.wrongState("the standby site's applier is not paused any more")
        }
        consensus.relay.limit = max(held, lsn)
        let endpoint = site[holder]
        var applied = GTIDPosition()
        while consensus.relay.limit != nil {
            applied = try await endpoint.connection.binlogPosition()
            if applied.covers(gtid) {
                let opened = try await ConsistentReadSession(endpoint.login, sessions: sessions)
                let seen = opened.position[gtid.domain]
                if seen == gtid {
                    snapshot = opened
                    return postponeExpiry()
                }
                opened.close()
                // The last transaction is visible a moment after it is in the binary log.
                if let seen, seen.sequence > gtid.sequence {
                    throw ServerControlError.wrongState(
                        """
                        \(endpoint.name) is past \(gtid), at \(seen), so its rows cannot be compared at that \
                        transaction
                        """)
                }
            }
            try await clock.sleep(for: Self.pollInterval)
        }
        throw ServerControlError.wrongState(
            "\(endpoint.name) is too far behind: it is at \(applied), and needs \(gtid). It must be less than \(Self.holdMax.components.seconds) seconds behind; `wolfscale status` shows the lag"
        )
    }

    /// Replaces the snapshot by one of another node. While the applier is paused, all nodes reach the same transaction.
    private func moveSnapshot(to node: MonitoredGaleraNode, sessions: Int) async throws {
        let pause: Int = pauseCount
        snapshot.take()?.close()
        _ = try await node.observe(inSync: true)
        let opened: ConsistentReadSession = try await ConsistentReadSession(node.login, sessions: sessions)
        guard pause == pauseCount, consensus.relay.limit != nil else {
            opened.close()
            throw ServerControlError.wrongState(
                "\(node.name) is too far behind its cluster; check that node's disk and load")
        }
        snapshot = opened
    }

    private func postponeExpiry() {
        expiry?.cancel()
        expiry = clock.schedule(at: clock.now + Self.openMax) { [weak self] in self?.close() }
    }

    private func readDefinitions(_ request: SiteComparisonRequest, at node: MonitoredGaleraNode?) async throws
        -> [ChecksumResult]
    {
        // A standby site asks the primary too, to prove that a statement has changed nothing.
        guard let holder = site.inUse else {
            throw ServerControlError.wrongState(
                """
                the site is \(site.state.name), and only a running standby can be compared; see `wolfscale status` \
                there
                """)
        }
        _ = try await node?.observe(inSync: true)
        let definitions = SiteSchemaReader(
            (node ?? site[holder]).login, serviceAccounts: configuration.galera.serviceAccounts)
        defer { definitions.close() }
        return try await definitions.answer(request)
    }

    private func read(_ statement: SQL) async throws -> [ChecksumResult] {
        guard let snapshot else { throw ServerControlError.wrongState("the standby site's snapshot is closed") }
        return try await snapshot.checksums(statement)
    }
}

/// A repair is valid only while the applier stays paused. Resuming the applier rolls it back.
extension StandbyChecksumResponder {
    private func answer(_ step: TableRepairStep) async throws -> PeerAnswer {
        try await waitForStalledNodes()
        if let repairObstacle { return .refused(reason: repairObstacle) }
        switch step {
        case .begin(let table, let lsn, let text):
            guard let gtid = GTID(text) else { return .refused(reason: "\(text) is not a GTID") }
            return try await beginRepair(of: table, through: lsn, gtid)
        case .prune(let range, let digests, let checksum):
            let missing = try await continueRepair { try await $0.prune(range, to: digests, checksum: checksum) }
            return .checks(missing.map { ChecksumResult(name: $0) })
        case .insert(let fragment, let isLast):
            try await continueRepair { try await $0.insert(fragment, isLast: isLast) }
        case .commit: try await commitRepair()
        case .commitIfExplained:
            if let repair, let objection = objection(toCommitting: repair) { return .refused(reason: objection) }
            try await commitRepair()
        }
        return .done
    }

    /// Rows on which all nodes agree may be the last copy of what the primary site has lost without logging it. (I21)
    private func objection(toCommitting repair: StandbyTableRepair) -> String? {
        let removed: Int = repair.unexplainedRemovals
        guard removed > 0 else { return nil }
        return
            "that would delete or overwrite \(removed) \(removed == 1 ? "row" : "rows") that all nodes of the standby "
            + "site have, and that the log does not contradict. The primary site may have lost data"
    }

    private func commitRepair() async throws {
        differences.noteRepair()
        let (table, export): (String, RepairExport.Summary?) = try await continueRepair {
            ($0.tableName, try await $0.commit())
        }
        guard let export else { return }
        let text: String =
            "the repair of \(table) has deleted or overwritten \(export.rows) \(export.rows == 1 ? "row" : "rows") "
            + "at this site. The old values are saved in \(export.directory)"
        logger.notice("\(text)")
        history.record("repair", text)
    }

    /// A busy node counts as unreachable after two late probes, and the repair itself adds to its load.
    private func waitForStalledNodes() async throws {
        let pause: Int = pauseCount
        _ = try await clock.wait(upTo: Self.nodeOutageMax) {
            site.managedNodes.allSatisfy { $0.isReachable || clock.now >= $0.tracker.since + Self.nodeOutageMax }
        }
        guard pause == pauseCount else { throw AgentError(Self.repairExpired) }
    }

    private var repairObstacle: String? {
        if case .refuse(let reason) = operations.policy.decide(.compare) { return reason }
        // A repair would overwrite the site's own writes before they are exported. (I19)
        if let problem = monitor.problem, problem.isAlarm { return problem.reason }
        // A node that rejoins by IST would keep its wrong rows.
        if let node = site.managedNodes.first(where: { !$0.verdict.isSynced }) {
            return "all Galera nodes must be Synced, but \(node.name) is \(node.verdict.rawValue)"
        }
        if let repair, Set(repair.nodeNames) != Set(site.managedNodes.map(\.name)) {
            return "the site's nodes have changed"
        }
        return site.discovery.unreachableMembers.first
    }

    private func beginRepair(of table: TableChecksumQueries, through lsn: LSN, _ gtid: GTID) async throws -> PeerAnswer
    {
        let pause = pauseCount
        try await openSnapshot(through: lsn, gtid)
        // The snapshot only proves the position.
        snapshot.take()?.close()
        expiry?.cancel()
        // The node that verifications read commits last, so that the next one finds an interrupted repair.
        let holder = site.channelHolder
        let nodes = site.managedNodes.filter { $0.id != holder } + site.managedNodes.filter { $0.id == holder }
        for node in nodes { try await node.require(.repair) }
        let export: RepairExport = RepairExport(
            in: orphanDirectory, at: clock.date,
            contradicted: differences.ledger[table.description]?.wrongRows ?? RowKeys())
        let started: StandbyTableRepair
        do { started = try await StandbyTableRepair(table, on: nodes, export: export) } catch {
            return .refused(reason: (error as? SQLError)?.redactedMessage ?? "\(error)")
        }
        guard pause == pauseCount, consensus.relay.limit != nil else {
            started.close()
            throw AgentError(Self.repairExpired)
        }
        repair = started
        resumeApplier(after: Self.repairIdleMax)
        return .done
    }

    private func continueRepair<Value>(_ step: @NodeLoop (StandbyTableRepair) async throws -> Value) async throws
        -> Value
    {
        guard let current = repair else { throw AgentError(Self.repairExpired) }
        release?.cancel()
        defer { if repair === current { resumeApplier(after: Self.repairIdleMax) } }
        return try await step(current)
    }

    private static let repairExpired: String = "the repair took too long, so the applier has resumed"
}
