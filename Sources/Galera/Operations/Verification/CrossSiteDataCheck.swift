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

/// Runs `wolfscale verify` on a bridge, on request and on schedule: a ``SiteComparison`` with each standby site.
@NodeLoop
final class CrossSiteDataCheck: DataVerificationBackend, GaleraSiteComponent {
    let site: GaleraSite

    let verifier: DataVerificationRunner
    let snapshots: SiteSnapshotAligner
    private let differences: SiteDifferences
    /// When the findings of the last verification may have been read.
    private var findingsReadAt: ClusterCore.Instant = .zero
    private lazy var rotation: NodeRotation =
        loadState(Self.rotationKey, "cannot read which Galera node was compared last") ?? NodeRotation()
    /// The verification during which the agent has stopped, until it continues.
    private lazy var interrupted: VerificationCheckpoint? = VerificationCheckpoint(interruptedAt: site)
    private var checkpoint: VerificationCheckpoint?
    /// Whether a verification is due regardless of the schedule.
    private var isRequested: Bool = false
    /// The tables that an ALTER TABLE may have filled differently at each site, and that are yet to be compared.
    private var suspects: Set<ExactText> = []
    private var suspectsDueAt: ClusterCore.Instant = .zero

    private static let suspectRetryDelay: Duration = .seconds(30)
    /// How long a client has to read the result of its verification, before that of the suspects replaces it.
    private static let resultReadDelay: Duration = .seconds(5)
    private static let rotationKey: String = "verification_rotation"

    init(_ capture: BridgeBinlogCapture, _ differences: SiteDifferences) {
        self.differences = differences
        site = capture.site
        snapshots = SiteSnapshotAligner(capture)
        verifier = DataVerificationRunner(jobs: site.jobs, clock: site.clock)
        capture.intake.onDefinition = { [weak self] statement in
            self?.differences.noteMoves(by: statement)
            self?.note(statement)
        }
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

    func stop() {
        checkpoint.take()?.save()
        verifier.job.cancel()
    }

    /// The interval of scheduled verifications; 0 if there are none.
    var intervalHours: Int { standbys.isEmpty ? 0 : configuration.database.verifyHours }

    /// Starts a scheduled verification when it is due, and all standby sites replicate. Called periodically.
    func reconcile() {
        if interrupted?.isOutdated == true { interrupted.take()?.remove() }
        guard case .sourcing(.running, _) = site.state else { return }
        verifier.failInheritedRun()
        withdrawSettledFindings()
        let hasSuspects: Bool = !suspects.isEmpty && !verifier.isRunning && clock.now >= suspectsDueAt
        guard !cluster.isPaused, continuity.unproven == nil,
            interrupted != nil || hasSuspects || isRequested && !verifier.isRunning
                || verifier.isDue(everyHours: intervalHours),
            standbys.allSatisfy({ cluster.recentReport(of: $0.number)?.database == .replica })
        else { return }
        if let record = interrupted?.record, !isRequested {
            logger.notice("the verification continues, and keeps the tables that it has found equal")
            return start(
                DataVerificationRequest(allNodes: record.allNodes), isScheduled: record.isScheduled,
                continuing: interrupted)
        }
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
    private func start(
        _ request: DataVerificationRequest, isScheduled: Bool, suspects: Set<ExactText> = [],
        continuing: VerificationCheckpoint? = nil
    ) {
        let selection: [String?] = suspects.isEmpty ? [request.table] : suspects.sorted().map(\.description)
        if selection == [nil] { isRequested = false }
        self.suspects.subtract(suspects)
        (interrupted.take() ?? checkpoint)?.remove()
        // A repair is not continued without its administrator.
        let progress: VerificationCheckpoint? =
            selection != [nil] || request.repair == true
            ? nil : continuing ?? VerificationCheckpoint(site, isScheduled: isScheduled, allNodes: request.allNodes)
        checkpoint = progress
        defer {
            progress?.record.id = status.id
            progress?.save()
        }
        verifier.start(id: continuing?.record.id) { [self] in
            var unchecked: Set<ExactText> = suspects
            defer {
                if checkpoint === progress { checkpoint.take()?.remove() }
                self.suspects.formUnion(unchecked)
                suspectsDueAt = clock.now + (unchecked.isEmpty ? Self.resultReadDelay : Self.suspectRetryDelay)
            }
            snapshots.markerTable.askAllSitesAgain()
            // The comparison of a table that has been dropped settles its difference.
            let isInDoubt: Bool = request.table.flatMap { differences.ledger[$0] } != nil
            var options: SiteComparison.Options = SiteComparison.Options(
                repairs: request.repair == true, share: isScheduled ? DataVerificationRunner.scheduledShare : 1,
                mayLackTable: isInDoubt || !suspects.isEmpty,
                sessions: isScheduled ? 1 : configuration.galera.compareSessions, checkpoint: progress)
            let others: [ComparedNodes] = try await SiteComparison.otherNodes(of: standbys, verifier, snapshots)
            let places: [String] = others.map { $0.place(primary: identity.nodeID) }
            options.places =
                request.allNodes == true ? Set(places) : rotation.choose(from: places, advances: isScheduled)
            defer { saveState(rotation, as: Self.rotationKey) }
            for other in standbys {
                verifier.status.tables = 0
                for only in selection {
                    try await compare(only: only, with: other, and: others.filter { $0.standby == other }, options)
                }
            }
            let left: [String] = others.filter { !options.places.contains($0.place(primary: identity.nodeID)) }
                .compactMap(\.endpoint)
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

    private func compare(
        only: String?, with other: Member, and others: [ComparedNodes], _ options: SiteComparison.Options
    )
        async throws
    {
        let comparison: SiteComparison = SiteComparison(only: only, with: other, options, verifier, snapshots)
        comparison.willRepair = { [differences] in try await differences.announceRepair(of: $0, to: other) }
        defer { differences.endRepairs() }
        try await comparison.run(others: others)
        for (place, differs) in comparison.differsAt {
            if differs { rotation.differing.insert(place) } else if only == nil { rotation.differing.remove(place) }
        }
        try await differences.publish(comparison.verdicts, to: other)
        findingsReadAt = clock.now + Self.resultReadDelay
    }

    /// Withdraws the findings of the last verification that a repair, a copy or accepted orphans have settled since.
    private func withdrawSettledFindings() {
        guard !verifier.isRunning, clock.now >= findingsReadAt, !status.differences.isEmpty else { return }
        verifier.status.differences.removeAll { found in
            guard let member = standbys.first(where: { $0.id == found.node }),
                let rows = cluster.recentReport(of: member.number)?.site?.rows
            else { return false }
            return rows.differences.isEmpty
        }
        if !status.differs { verifier.status.differedAt = nil }
    }
}
