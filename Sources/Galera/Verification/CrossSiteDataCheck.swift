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
import ReplicatedLog
import Replication
import Statements
import Verification

/// Compares the rows and definitions of a bridge's primary site with those of each standby site while clients write.
///
/// The standby pauses its applier, and the primary opens a snapshot. The standby applies the log exactly through that
/// snapshot's transaction, opens a snapshot too, and resumes. Then both snapshots are compared. (docs/decisions/0028)
@NodeLoop
final class CrossSiteDataCheck: DataVerificationBackend, UsesBridgeActionExecutor {
    let bridge: BridgeActionExecutor
    /// Answers the primary site's requests while this site is a standby.
    let standby: StandbyChecksumResponder
    let verifier: DataVerificationRunner
    /// Whether this comparison has logged the DDL statement of ``MarkerTransactionTable``.
    private var hasSentMarksTable = false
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
    private static let attemptsMax = 5
    private static let failuresPerTableMax = 3
    private static let retryDelay = Duration.seconds(1)
    private static let suspectRetryDelay: Duration = .seconds(30)
    /// How long a client has to read the result of its verification, before that of the suspects replaces it.
    private static let resultReadDelay: Duration = .seconds(5)
    private static let captureMax = Duration.seconds(5)
    private static let capturePoll = Duration.milliseconds(5)

    init(_ bridge: BridgeActionExecutor) {
        self.bridge = bridge
        standby = StandbyChecksumResponder(bridge)
        verifier = DataVerificationRunner(jobs: bridge.jobs, clock: bridge.clock)
        bridge.capture.intake.onDefinition = { [weak self] in self?.note($0) }
    }

    /// Each node numbers the rows for a new AUTO_INCREMENT column in the order in which it has them, for example.
    private func note(_ statement: BinlogDDLStatement) {
        guard !cluster.otherSites.isEmpty,
            let found = NondeterministicDDL(statement.text, dialect: SQLDialect(sqlMode: statement.sqlMode))
        else { return }
        let table: String = "\(found.schema ?? statement.schema).\(found.table)"
        suspects.insert(table.exact)
        logger.notice("comparing \(table) at all sites: its ALTER TABLE may have filled the rows differently at each")
    }

    func stop() {
        verifier.job.cancel()
        standby.close()
    }

    /// The interval of scheduled verifications; 0 if there are none.
    var intervalHours: Int { cluster.otherSites.isEmpty ? 0 : configuration.database.verifyHours }

    /// Starts a scheduled verification when it is due, and all standby sites replicate. Called periodically.
    func reconcile() {
        guard case .sourcing(.running, _) = site.state else { return }
        verifier.failInheritedRun()
        let hasSuspects: Bool = !suspects.isEmpty && !verifier.isRunning && clock.now >= suspectsDueAt
        guard !cluster.isPaused, continuity.doubt == nil,
            hasSuspects || isRequested && !verifier.isRunning || verifier.isDue(everyHours: intervalHours),
            cluster.otherSites.allSatisfy({ cluster.recentReport(of: $0.number)?.database == .replica })
        else { return }
        start(DataVerificationRequest(), isScheduled: !hasSuspects, suspects: hasSuspects ? suspects : [])
    }

    /// Runs a scheduled verification as soon as possible.
    func scheduleNow() { isRequested = true }

    func begin(_ request: DataVerificationRequest) throws(AdministrationError) -> DataVerificationStatus {
        guard !cluster.otherSites.isEmpty else {
            throw .refused(
                reason: "there is nothing to compare: `wolfscale verify` compares sites, and this is the only one")
        }
        guard case .sourcing(.running, _) = site.state else {
            throw .unavailable(reason: "the bridge does not run; see `wolfscale status`", retryAfterSeconds: 5)
        }
        guard continuity.doubt == nil else {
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
            hasSentMarksTable = false
            for other in cluster.otherSites {
                verifier.status.tables = 0
                for only in selection {
                    let drifted = try await compareDefinitions(only: only, with: other)
                    let differing = try await compareAll(
                        only: only, mayBeMissing: !suspects.isEmpty, except: drifted, with: other,
                        isScheduled: isScheduled)
                    if request.repair == true { for table in differing { try await repair(table, at: other) } }
                }
            }
            try Task.checkCancellation()
            unchecked = []
            verifier.status.finish(at: clock.date, isComplete: selection == [nil])
            let count = Set(status.differences.map(\.table.exact)).count
            let text =
                "compared the rows of both sites: \(count) of \(status.tables) tables differ, "
                + "and \(status.definitions?.count ?? 0) definitions"
            logger.log(level: status.differs ? .error : .notice, "\(text)")
            history.record("verification", text)
        } onFailure: { [logger] error in
            logger.warning("cannot compare the rows of the two sites: \(error). Run `wolfscale verify` again")
        }
    }

    /// A failure is recorded, and does not keep other tables from being repaired.
    private func repair(_ table: TableChecksumQueries, at other: Member) async throws {
        verifier.status.table = table.description
        do { try await CrossSiteTableRepair(table: table, standby: other, check: self).run() } catch {
            try Task.checkCancellation()
            let text =
                "cannot repair \(table.description) at \(other.id): \((error as? SQLError)?.message ?? "\(error)")"
            logger.error("\(text)")
            verifier.status.failure =
                status.failure ?? "\(text). Fix the cause and try again, or run `wolfscale bridge reload` at that site"
            return
        }
        verifier.recordRepair(of: table.description, at: other.id)
        let text = "repaired the rows of \(table.description) at \(other.id)"
        logger.notice("\(text)")
        history.record("verification", text)
    }

    // MARK: Aligning the snapshots

    /// Calls `body` with this site's snapshot, while the other site has one of the same transaction.
    ///
    /// - Parameter table: If set, the other site stays at that transaction, and starts to repair this table.
    func withSnapshots(
        _ other: Member, repairing table: TableChecksumQueries? = nil,
        _ body: @NodeLoop (ConsistentReadSession) async throws -> Void
    ) async throws {
        let snapshot = try await align(with: other, repairing: table)
        do { try await body(snapshot) } catch {
            await close(snapshot, other)
            throw error
        }
        await close(snapshot, other)
    }

    /// Opens snapshots of the same transaction at both sites, with retries, and returns this site's.
    func align(with other: Member, repairing table: TableChecksumQueries? = nil) async throws
        -> ConsistentReadSession
    {
        var reason = ""
        for attempt in 0..<Self.attemptsMax {
            if attempt > 0 { try await clock.sleep(for: Self.retryDelay) }
            do { return try await openSnapshots(other, repairing: table) } catch {
                if error is MissingPrivilegesError || table != nil && error is RequestRefused { throw error }
                try Task.checkCancellation()
                reason = "\(error)"
                logger.debug("the sites cannot be compared yet", metadata: ["reason": "\(reason)"])
            }
        }
        throw AgentError("the two sites did not reach the same transaction in time: \(reason)")
    }

    private func openSnapshots(_ other: Member, repairing table: TableChecksumQueries?) async throws
        -> ConsistentReadSession
    {
        guard case .sourcing(.running(let id), _) = site.state, let domain = site.ownDomain else {
            throw AgentError("this site does not send its transactions now (it is \(site.state.name))")
        }
        let endpoint = site[id]
        try await endpoint.require(.verify)
        // A standby site that is only busy or behind asks to try later.
        do { _ = try await ask(.hold, other) } catch let refusal as RequestRefused {
            throw MissingPrivilegesError(description: refusal.description)
        }
        bridge.capture.separatesTransactions = true
        defer { bridge.capture.separatesTransactions = false }
        // The marker ensures that the log has a transaction after the point at which the standby has paused.
        try await mark(endpoint)
        let snapshot = try await ConsistentReadSession(endpoint.login)
        do {
            guard let last = snapshot.position[domain] else {
                throw AgentError("\(endpoint.name) does not report its binlog position")
            }
            let lsn = try await entry(of: last)
            let repair = table.map { SiteComparisonRequest.repair(.begin($0, through: lsn, gtid: "\(last)")) }
            _ = try await ask(repair ?? .look(through: lsn, gtid: "\(last)"), other)
            return snapshot
        } catch {
            await close(snapshot, other)
            throw error
        }
    }

    /// Waits until the log has the transaction.
    private func entry(of gtid: GTID) async throws -> LSN {
        var lsn: LSN? { bridge.capture.recent.lsn(of: gtid) }
        try await clock.wait(upTo: Self.captureMax, pollingEvery: Self.capturePoll) { lsn != nil }
        if let lsn { return lsn }
        throw AgentError("transaction \(gtid) of this site did not arrive in the log within 5 seconds")
    }

    /// Writes a transaction that every site can apply. `bridge prepare` creates and fills the table at each site separately, so
    /// another site may lack it or hold other rows.
    private func mark(_ endpoint: MonitoredGaleraNode) async throws(SQLError) {
        if !hasSentMarksTable { try await endpoint.connection.commit(.createMarkerTable) }
        hasSentMarksTable = true
        try await endpoint.connection.commit(.marker)
    }

    /// The other site will not answer this request, for example because it runs an earlier release.
    struct RequestRefused: Error, CustomStringConvertible { var description: String }

    func ask(_ request: SiteComparisonRequest, _ other: Member, within limit: Duration = .seconds(15))
        async throws
        -> [ChecksumResult]
    {
        let message = PeerRequest.site(id: identity.nodeID, request)
        switch try await peers.client.ask(message, other.address, within: limit).get() {
        case .checks(let checks): return checks
        case .done: return []
        case .tryLater(let reason): throw AgentError("\(other.id) answers: \(reason)")
        case .refused(let reason): throw RequestRefused(description: "\(other.id) answers: \(reason)")
        case .welcome, .askLeader, .certificate, .baseline, .accounts, .session, .recovery, .orphans, .formation,
            .addresses, .summary:
            throw AgentError(
                "cannot read the answer of \(other.id). Install the same release of WolfScale on both sites")
        }
    }

    // MARK: Comparing

    /// - Returns: The tables whose rows differ.
    private func compareAll(
        only: String?, mayBeMissing: Bool, except drifted: TablesWithSchemaDrift, with other: Member, isScheduled: Bool
    )
        async throws -> [TableChecksumQueries]
    {
        let round = isScheduled ? Self.scheduledRound : Self.roundMax
        var differing: [TableChecksumQueries] = []
        var snapshot = try await align(with: other)
        let tables: [TableChecksumQueries]
        do { tables = try await find(only, mayBeMissing: mayBeMissing, except: drifted, snapshot) } catch {
            await close(snapshot, other)
            throw error
        }
        var walk = TableRangeIterator(tables, rows: 1_000, limits: 500...200_000, target: Self.statementTarget)
        var (failures, renewAt) = (0, clock.now + round)
        while let table = walk.table, !Task.isCancelled {
            if clock.now >= renewAt {
                await close(snapshot, other)
                if isScheduled { try await clock.sleep(for: round / DataVerificationRunner.scheduledShare - round) }
                snapshot = try await align(with: other)
                renewAt = clock.now + round
                continue
            }
            verifier.status.table = table.description
            let comparison = CrossSiteRowComparison(table: table, snapshot: snapshot) { try await self.ask($0, other) }
            do {
                let begin = clock.now
                let range = try await comparison.prefix(walk.rows, of: walk.remainder)
                if try await comparison.differs(range) {
                    if differing.last != table { differing.append(table) }
                    try await verifier.recordRows(
                        in: [range], of: table, at: other.id, mayVanish: false, using: comparison)
                }
                walk.advance(past: range, took: clock.now - begin)
                if range.through == nil { verifier.status.tables += 1 }
                failures = 0
            } catch {
                // A DDL statement on the table ends both snapshots, so retry with new ones.
                (failures, renewAt) = (failures + 1, .zero)
                guard failures == Self.failuresPerTableMax, !Task.isCancelled else { continue }
                verifier.skip("\(table.description): \(error)")
                walk.nextTable()
                failures = 0
            }
        }
        await close(snapshot, other)
        try Task.checkCancellation()
        return differing
    }

    func close(_ snapshot: ConsistentReadSession, _ other: Member) async {
        snapshot.close()
        do { _ = try await ask(.close, other) } catch {
            logger.debug("the other site closes its snapshot later", metadata: ["reason": "\(error)"])
        }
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
            throw AgentError("\(table) cannot be read at this site: \(reason)")
        }
        return verifier.comparableTables(in: found, except: differing)
    }
}

/// Compares ranges of a table between the aligned snapshots of the primary site and a standby site.
@NodeLoop
struct CrossSiteRowComparison: RowRangeComparison {
    let table: TableChecksumQueries
    let snapshot: ConsistentReadSession
    let askStandby: @NodeLoop (SiteComparisonRequest) async throws -> [ChecksumResult]
    /// A request to the standby site holds one range.
    let partsPerRound = 1

    func prefix(_ rows: Int, of range: TableChecksumQueries.Range) async throws -> TableChecksumQueries.Range {
        try await snapshot.read { session throws(SQLError) in try table.prefix(rows, of: range, session) }
    }

    func differs(_ range: TableChecksumQueries.Range) async throws -> Bool {
        async let theirs = askStandby(.sum(table, range))
        let mine = try await snapshot.checksums(table.sum(of: range))
        return try await theirs != mine
    }

    func firstPart(of range: TableChecksumQueries.Range) async throws -> TableChecksumQueries.Range {
        try await prefix(StandbyChecksumResponder.partRows, of: range)
    }

    func differing(among parts: [TableChecksumQueries.Range]) async throws -> [TableChecksumQueries.Range]? {
        try await differs(parts[0]) ? parts : []
    }

    func differingRows(in parts: [TableChecksumQueries.Range]) async throws -> [String]? {
        let limit = StandbyChecksumResponder.rowsListedMax
        let mine = try await snapshot.checksums(table.sums(of: parts[0], rowsMax: limit))
        return ChecksumResult.differing(mine, try await askStandby(.rows(table, parts[0])), max: limit)
    }
}
