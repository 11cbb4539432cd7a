import APIModel
import ClusterCore
import Config
import DataTransfer
import Foundation
import Jobs
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Statements
import Verification

/// Compares the rows and definitions of a bridge's primary site with those of each standby site while clients write.
///
/// It compares the nodes in use first, and then each other node in place of the one in use at its site.
@NodeLoop
final class CrossSiteDataCheck: DataVerificationBackend, GaleraSiteComponent {
    let site: GaleraSite

    let verifier: DataVerificationRunner
    let snapshots: SiteSnapshotAligner
    private lazy var rotation: NodeRotation =
        loadState(Self.rotationKey, "cannot read which Galera node was compared last") ?? NodeRotation()
    /// Whether a verification is due regardless of the schedule.
    private var isRequested: Bool = false
    /// The tables that an ALTER TABLE may have filled differently at each site, and that are yet to be compared.
    private var suspects: Set<ExactText> = []
    private var suspectsDueAt: ClusterCore.Instant = .zero

    /// How long a pair of snapshots is used before it is renewed. A snapshot keeps InnoDB from purging old row versions.
    static let roundMax = Duration.seconds(20)
    /// A scheduled verification uses its snapshots for this long, and then sleeps without any.
    private static let scheduledRound: Duration = .seconds(2)
    private static let statementTarget = Duration.milliseconds(200)
    private static let failuresPerTableMax = 3
    private static let suspectRetryDelay: Duration = .seconds(30)
    /// How long a client has to read the result of its verification, before that of the suspects replaces it.
    private static let resultReadDelay: Duration = .seconds(5)
    private static let rotationKey: String = "verification_rotation"

    init(_ capture: BridgeBinlogCapture) {
        site = capture.site
        snapshots = SiteSnapshotAligner(capture)
        verifier = DataVerificationRunner(jobs: site.jobs, clock: site.clock)
        capture.intake.onDefinition = { [weak self] in self?.note($0) }
    }

    /// The sites that can be compared. A delayed site never holds the rows that this one has.
    private var standbys: [Member] { cluster.otherSites.filter { !cluster.isDelayed($0) } }

    /// Each node numbers the rows for a new AUTO_INCREMENT column in the order in which it has them, for example.
    private func note(_ statement: BinlogDDLStatement) {
        guard !standbys.isEmpty,
            let found = NondeterministicDDL(statement.text, dialect: SQLDialect(sqlMode: statement.sqlMode))
        else { return }
        let table: String = "\(found.schema ?? statement.schema).\(found.table)"
        suspects.insert(table.exact)
        logger.notice("comparing \(table) at all sites: its ALTER TABLE may have filled the rows differently at each")
    }

    func stop() { verifier.job.cancel() }

    /// The interval of scheduled verifications; 0 if there are none.
    var intervalHours: Int { standbys.isEmpty ? 0 : configuration.database.verifyHours }

    /// Starts a scheduled verification when it is due, and all standby sites replicate. Called periodically.
    func reconcile() {
        guard case .sourcing(.running, _) = site.state else { return }
        verifier.failInheritedRun()
        let hasSuspects: Bool = !suspects.isEmpty && !verifier.isRunning && clock.now >= suspectsDueAt
        guard !cluster.isPaused, continuity.unproven == nil,
            hasSuspects || isRequested && !verifier.isRunning || verifier.isDue(everyHours: intervalHours),
            standbys.allSatisfy({ cluster.recentReport(of: $0.number)?.database == .replica })
        else { return }
        start(
            DataVerificationRequest(allNodes: hasSuspects), isScheduled: !hasSuspects,
            suspects: hasSuspects ? suspects : [])
    }

    /// Runs a scheduled verification as soon as possible.
    func scheduleNow() { isRequested = true }

    func begin(_ request: DataVerificationRequest) throws(AdministrationError) -> DataVerificationStatus {
        if standbys.isEmpty, let delayed = cluster.otherSites.first {
            throw .refused(
                reason:
                    "there is nothing to compare: \(delayed.id) is delayed. To compare it, run `wolfscale delay suspend` "
                    + "there first, and `wolfscale delay resume` afterwards")
        }
        guard !standbys.isEmpty else {
            throw .refused(
                reason: "there is nothing to compare: `wolfscale verify` compares sites, and this is the only one")
        }
        if let other = standbys.first(where: {
            cluster.recentReport(of: $0.number)?.site?.state == BridgeRoleState.drillingName
        }) {
            throw .refused(reason: "\(other.id) is in a drill; `wolfscale drill end` there also compares the sites")
        }
        guard case .sourcing(.running, _) = site.state else {
            throw .unavailable(reason: "the bridge does not run; see `wolfscale status`", retryAfterSeconds: 5)
        }
        guard continuity.unproven == nil else {
            throw .refused(
                reason:
                    "this site is unproven, and ships nothing until the standby site is resynchronised; see `wolfscale status`"
            )
        }
        start(request, isScheduled: false)
        return status
    }

    /// - Parameter suspects: If there are any, only these tables are compared.
    private func start(_ request: DataVerificationRequest, isScheduled: Bool, suspects: Set<ExactText> = []) {
        let selection: [String?] = suspects.isEmpty ? [request.table] : suspects.sorted().map(\.description)
        if selection == [nil] { isRequested = false }
        self.suspects.subtract(suspects)
        verifier.start { [self] in
            var unchecked: Set<ExactText> = suspects
            defer {
                self.suspects.formUnion(unchecked)
                suspectsDueAt = clock.now + (unchecked.isEmpty ? Self.resultReadDelay : Self.suspectRetryDelay)
            }
            snapshots.hasSentMarksTable = false
            var run: Run = Run(
                repairs: request.repair == true, isScheduled: isScheduled, mayLackTable: !suspects.isEmpty)
            let others: [ComparedNodes] = try await otherNodes()
            let places: [String] = others.map { $0.place(primary: identity.nodeID) }
            run.places = request.allNodes == true ? Set(places) : rotation.choose(from: places, advances: isScheduled)
            defer { saveState(rotation, as: Self.rotationKey) }
            for other in standbys {
                verifier.status.tables = 0
                for only in selection {
                    try await compare(only: only, with: other, and: others.filter { $0.standby == other }, run)
                }
            }
            let left: [String] = others.filter { !run.places.contains($0.place(primary: identity.nodeID)) }.compactMap(
                \.endpoint)
            verifier.status.nodesLeft = left.isEmpty ? nil : left
            try Task.checkCancellation()
            unchecked = []
            verifier.status.finish(at: clock.date, isComplete: selection == [nil])
            let count = Set(status.differences.map(\.table.exact)).count
            let text =
                "compared the rows of both sites: \(count) of \(status.tables) tables differ, "
                + "and \(status.definitions?.count ?? 0) definitions"
            let advice: String =
                status.differs ? ". Run `wolfscale verify` to see the differences, and how to repair them" : ""
            logger.log(level: status.differs ? .error : .notice, "\(text)\(advice)")
            history.record("verification", text)
        } onFailure: { [logger] error in
            logger.warning("cannot compare the rows of the two sites: \(error). Run `wolfscale verify` again")
        }
    }

    // MARK: Comparing

    /// The options of one verification.
    private struct Run {
        let repairs: Bool
        let isScheduled: Bool
        /// Whether a table that was asked for may have been dropped meanwhile.
        let mayLackTable: Bool
        /// The nodes whose rows are compared besides those in use.
        var places: Set<String> = []
    }

    /// The nodes of all sites that are not in use. Those that cannot be compared are recorded as skipped.
    private func otherNodes() async throws -> [ComparedNodes] {
        var found: [(nodes: ComparedNodes, obstacle: String)] = []
        for node in site.managedNodes where node.id != site.inUse {
            guard let standby = standbys.first else { break }
            found.append((ComparedNodes(standby: standby, replacement: .primary(node)), node.comparisonObstacle ?? ""))
        }
        for other in standbys {
            do {
                found += try await snapshots.ask(.otherNodes, other).map {
                    (ComparedNodes(standby: other, replacement: .standby($0.item)), $0.rows)
                }
            } catch {
                try Task.checkCancellation()
                verifier.skip("the nodes of \(other.id) that are not in use: \(error)")
            }
        }
        for (nodes, obstacle) in found where !obstacle.isEmpty {
            verifier.skip("\(nodes.place(primary: identity.nodeID)), because \(obstacle)")
        }
        return found.filter(\.obstacle.isEmpty).map(\.nodes)
    }

    private func compare(only: String?, with other: Member, and others: [ComparedNodes], _ run: Run) async throws {
        let inUse: ComparedNodes = ComparedNodes(standby: other)
        let known: [SchemaAndGrantDefinitions.Difference] = try await compareDefinitions(only: only, inUse, except: [])
        var differing: [TableChecksumQueries] = try await compareRows(only: only, inUse, drift: known, run)
        let outvoted: [TableChecksumQueries] = try await outvotedTables(among: differing, by: others, run)
        differing = try await repair(differing.filter { !outvoted.contains($0) }, inUse, run) + outvoted
        let tables: Int = status.tables
        for nodes in others {
            let place: String = nodes.place(primary: identity.nodeID)
            do {
                let drift: [SchemaAndGrantDefinitions.Difference] = try await compareDefinitions(
                    only: only, nodes, except: known)
                guard run.places.contains(place) else { continue }
                // Where the nodes in use differ, a difference could not be attributed to this one.
                var own: [TableChecksumQueries] = try await compareRows(
                    only: only, nodes, drift: known + drift, except: differing, run)
                if nodes.primaryNode == nil { own = try await repair(own, nodes, run) }
                if !own.isEmpty {
                    rotation.differing.insert(place)
                } else if only == nil {
                    rotation.differing.remove(place)
                }
            } catch {
                try Task.checkCancellation()
                verifier.skip("\(place): \(error)")
            }
            verifier.status.tables = tables
        }
    }

    /// Finds the tables in which another node of this site agrees with the standby site, and attributes their differences
    /// to the node in use. A repair would spread its rows.
    private func outvotedTables(among differing: [TableChecksumQueries], by others: [ComparedNodes], _ run: Run)
        async throws -> [TableChecksumQueries]
    {
        var outvoted: [TableChecksumQueries] = []
        for nodes in others where nodes.primaryNode != nil {
            for table in differing where !outvoted.contains(table) {
                let before: DataVerificationStatus = status
                let found: [TableChecksumQueries] = try await compare(
                    [table], nodes, startingWith: snapshots.align(nodes), isScheduled: run.isScheduled)
                let agrees: Bool = found.isEmpty && status.tables > before.tables
                verifier.status = before
                guard agrees, let used = site.inUse else { continue }
                let keys: [String] = verifier.takeDifference(in: table, at: nodes.standby.id, endpoint: nil)?.keys ?? []
                verifier.recordDifference(in: table, at: identity.nodeID, endpoint: site[used].name, keys: keys)
                outvoted.append(table)
            }
        }
        return outvoted
    }

    /// - Returns: The tables whose rows differ.
    private func compareRows(
        only: String?, _ nodes: ComparedNodes, drift: [SchemaAndGrantDefinitions.Difference],
        except excluded: [TableChecksumQueries] = [], _ run: Run
    ) async throws -> [TableChecksumQueries] {
        let snapshot: ConsistentReadSession = try await snapshots.align(nodes)
        let tables: [TableChecksumQueries]
        do {
            let drifted: TablesWithSchemaDrift = TablesWithSchemaDrift(names: Set(drift.map(\.object.exact)))
            tables = try await find(
                only, mayBeMissing: run.mayLackTable || nodes.endpoint != nil, except: drifted, snapshot)
        } catch {
            await snapshots.close(snapshot, nodes.standby)
            throw error
        }
        return try await compare(
            tables.filter { !excluded.contains($0) }, nodes, startingWith: snapshot, isScheduled: run.isScheduled)
    }

    /// Repairs the tables at the standby site if that was asked for, and returns those that still differ.
    private func repair(_ differing: [TableChecksumQueries], _ nodes: ComparedNodes, _ run: Run) async throws
        -> [TableChecksumQueries]
    {
        guard run.repairs else { return differing }
        var left: [TableChecksumQueries] = []
        for table in differing where try await !repair(table, nodes) { left.append(table) }
        return left
    }

    /// Returns whether the table was repaired. A failure is recorded, and does not keep other tables from being repaired.
    private func repair(_ table: TableChecksumQueries, _ nodes: ComparedNodes) async throws -> Bool {
        verifier.status.table = table.description
        let other: Member = nodes.standby
        do { try await CrossSiteTableRepair(table: table, nodes: nodes, snapshots: snapshots).run() } catch {
            try Task.checkCancellation()
            let text =
                "cannot repair \(table.description) at \(other.id): \((error as? SQLError)?.redactedMessage ?? "\(error)")"
            let failure: String = "\(text). Fix the cause and try again, or run `wolfscale bridge reload` at that site"
            logger.error("\(failure)")
            verifier.status.failure = status.failure ?? failure
            return false
        }
        verifier.recordRepair(of: table, at: other.id, endpoint: nodes.endpoint)
        let text = "repaired the rows of \(table.description) at \(other.id)"
        logger.notice("\(text)")
        history.record("verification", text)
        return true
    }

    /// Closes the snapshots, and returns the tables whose rows differ.
    private func compare(
        _ tables: [TableChecksumQueries], _ nodes: ComparedNodes, startingWith first: ConsistentReadSession,
        isScheduled: Bool
    ) async throws -> [TableChecksumQueries] {
        let round = isScheduled ? Self.scheduledRound : Self.roundMax
        var (snapshot, differing): (ConsistentReadSession, [TableChecksumQueries]) = (first, [])
        var walk = TableRangeIterator(tables, rows: 1_000, limits: 500...200_000, target: Self.statementTarget)
        var (failures, renewAt) = (0, clock.now + round)
        while let table = walk.table, !Task.isCancelled {
            if clock.now >= renewAt {
                await snapshots.close(snapshot, nodes.standby)
                if isScheduled { try await clock.sleep(for: round / DataVerificationRunner.scheduledShare - round) }
                snapshot = try await snapshots.align(nodes)
                renewAt = clock.now + round
                continue
            }
            verifier.status.table = table.description
            do {
                let begin = clock.now
                let (range, differs) = try await compareNext(of: table, walk, nodes, snapshot)
                if differs, differing.last != table { differing.append(table) }
                walk.advance(past: range, took: clock.now - begin)
                if range.through == nil { verifier.status.tables += 1 }
                failures = 0
            } catch {
                // A DDL statement on the table ends both snapshots, so retry with new ones.
                (failures, renewAt) = (failures + 1, .zero)
                guard failures == Self.failuresPerTableMax || error is ComparisonRefused, !Task.isCancelled else {
                    continue
                }
                verifier.skip("\(table.description): \(error)")
                walk.nextTable()
                failures = 0
            }
        }
        await snapshots.close(snapshot, nodes.standby)
        try Task.checkCancellation()
        return differing
    }

    /// Compares the walk's next range, and records its differences.
    private func compareNext(
        of table: TableChecksumQueries, _ walk: TableRangeIterator, _ nodes: ComparedNodes,
        _ snapshot: ConsistentReadSession
    ) async throws -> (TableChecksumQueries.Range, differs: Bool) {
        let comparison = CrossSiteRowComparison(table: table, snapshot: snapshot) {
            try await self.snapshots.ask($0, nodes.standby)
        }
        let id: String = nodes.memberID(primary: identity.nodeID)
        guard table.hasKey else {
            let differs: Bool = try await comparison.differsAsWhole(clock: clock)
            if differs { verifier.recordDifference(in: table, at: id, endpoint: nodes.endpoint) }
            return (TableChecksumQueries.Range(), differs)
        }
        let range: TableChecksumQueries.Range = try await comparison.prefix(walk.rows, of: walk.remainder)
        guard try await comparison.differs(range) else { return (range, false) }
        try await verifier.recordRows(
            in: [range], of: table, at: id, endpoint: nodes.endpoint, mayVanish: false, using: comparison)
        return (range, true)
    }

    private func find(
        _ only: String?, mayBeMissing: Bool, except differing: TablesWithSchemaDrift, _ snapshot: ConsistentReadSession
    ) async throws -> [TableChecksumQueries] {
        let found = try await snapshot.read { session throws(SQLError) in
            try TableChecksumQueries.find(only: only, session)
        }
        if let only, found.tables.isEmpty, !status.differs, !mayBeMissing {
            throw DataVerificationRunner.noTable(only, reason: found.skipped.first)
        }
        if let (table, reason) = found.unreadable.first {
            throw AgentError("\(table) cannot be read at this site: \(reason). Run CHECK TABLE on this site's nodes")
        }
        return verifier.comparableTables(in: found, except: differing)
    }
}
