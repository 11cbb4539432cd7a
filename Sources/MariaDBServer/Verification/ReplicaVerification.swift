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

/// Compares the rows and definitions of a cluster's members while clients write, using ``ReplicatedChecksums``.
@NodeLoop
final class ReplicaVerification: DataVerificationBackend, UsesMariaDBSupervisor {
    let driver: MariaDBSupervisor
    private let permits: RebuildPermits
    let verifier: DataVerificationRunner
    let accounts: UnloggedGrantMonitor
    let snapshots: FollowerSnapshotResponder
    /// The fraction of time for which the current verification may work.
    private var share = 1.0
    /// Tables that a non-deterministic ALTER TABLE may have filled differently per member, and when to compare them.
    private var suspects: [ExactText: ClusterCore.Instant] = [:]
    /// The words in the DDL statements that were captured during the current comparison of definitions.
    var recentDDLWords: Set<String> = []

    /// The target duration of a checksum statement, which blocks writes to its rows.
    static let statementTarget = Duration.milliseconds(40)
    /// The number of range checksums after which the members' results are collected.
    static let itemsMax = 200
    private static let catchUpMax = Duration.seconds(12)
    private static let suspectRetryDelay = Duration.seconds(60)
    private static let resultReadDelay = Duration.seconds(5)
    private static let wordsMax = 10_000

    init(_ driver: MariaDBSupervisor, _ permits: RebuildPermits) {
        self.permits = permits
        self.driver = driver
        verifier = DataVerificationRunner(jobs: driver.jobs, clock: driver.clock)
        accounts = UnloggedGrantMonitor(driver)
        snapshots = FollowerSnapshotResponder(driver)
    }

    /// Starts a scheduled verification, or that of a suspect table, when it is due. Called periodically.
    func run() {
        accounts.run()
        // Damage that a comparison finds on the leader causes a switchover.
        if driver.isPrimary { verifier.failInheritedRun(because: damageReport(only: nil)) }
        if !driver.isPrimary { suspects = [:] }
        if !verifier.isRunning, !cluster.isPaused, let table = suspects.first(where: { $0.value <= clock.now })?.key,
            permits.databases.allSatisfy(\.isGood)
        {
            return begin(table: table.description, share: 1, repairs: .fromLeader)
        }
        guard driver.isPrimary, !cluster.isPaused, verifier.isDue(everyHours: configuration.database.verifyHours)
        else { return }
        begin(table: nil, share: DataVerificationRunner.scheduledShare, repairs: .nothing)
    }

    /// Called for each DDL statement that this leader captures.
    func noteDDL(_ definition: BinlogDDLStatement) {
        if verifier.isRunning, recentDDLWords.count < Self.wordsMax {
            recentDDLWords.formUnion(definition.text.sqlWords)
        }
        let dialect = SQLDialect(sqlMode: definition.sqlMode)
        guard let found = NondeterministicDDL(definition.text, dialect: dialect) else { return }
        let table = "\(found.schema ?? definition.schema).\(found.table)"
        suspects[table.exact] = clock.now
        logger.notice(
            "comparing \(table) on all members: its ALTER TABLE may have filled the rows differently on each")
    }

    func stop() {
        verifier.job.cancel()
        accounts.stop()
        snapshots.close()
    }

    func begin(_ request: DataVerificationRequest) throws(AdministrationError) -> DataVerificationStatus {
        guard driver.isPrimary else {
            throw .unavailable(
                reason: """
                    the leader's database takes no writes now, so the comparison cannot start; try again when \
                    `wolfscale status` shows a writable leader
                    """, retryAfterSeconds: 2)
        }
        begin(table: request.table, share: 1, repairs: request.repair == true ? .minority : .nothing)
        return status
    }

    /// What happens to members that differ from the leader.
    private enum RepairPolicy {
        case nothing
        /// Rebuild the differing members if they are a minority. Otherwise the leader may be the one that is wrong.
        case minority
        /// Rebuild all differing members from the leader's database.
        case fromLeader
    }

    private func begin(table: String?, share: Double, repairs: RepairPolicy) {
        verifier.start(definitions: []) { [self] in
            self.share = share
            try await compareAll(only: table)
            try Task.checkCancellation()
            let needCopies = repairs == .minority ? try await repairDefinitions() : []
            verifier.status.finish(at: clock.date, isComplete: table == nil)
            report()
            rescheduleSuspects(after: repairs, of: table, isDone: status.skipped.isEmpty)
            repair(repairs, needCopies)
        } onFailure: { [self] error in
            if let damage = damageReport(only: table) { verifier.status.failure = damage }
            if status.differs { verifier.status.differedAt = clock.date.formatted(.iso8601) }
            logger.warning(
                "the comparison of the members' rows was given up: \(error)",
                metadata: ["advice": "run `wolfscale verify` when all members are active"])
            // An `AgentError` means that the table cannot be compared at all, so it is not retried.
            rescheduleSuspects(after: repairs, of: table, isDone: error is AgentError)
        }
    }

    private func rescheduleSuspects(after repairs: RepairPolicy, of table: String?, isDone: Bool) {
        if repairs == .fromLeader, let table {
            suspects[table.exact] = isDone ? nil : clock.now + Self.suspectRetryDelay
        } else {
            // Let the client read this verification's result before the next one replaces it.
            suspects = suspects.mapValues { max($0, clock.now + Self.resultReadDelay) }
        }
    }

    private func report() {
        let differences =
            (status.definitions ?? []).map(\.text) + status.differences.map { "\($0.node) in \($0.table)" }
        let text =
            differences.isEmpty
            ? "no differences among the members that took part: \(status.tables) tables compared"
            : "members differ: " + differences.joined(separator: "; ")
        if differences.isEmpty {
            logger.notice("\(text)")
        } else {
            logger.error("\(text)", metadata: ["advice": "see /usr/share/doc/wolfscale/docs/run/verify.md#repair"])
        }
        history.record("verification", text)
    }

    /// Requests rebuilds of the members whose rows differ, and of `others`, whose definitions need one.
    private func repair(_ repairs: RepairPolicy, _ others: Set<String>) {
        let members = cluster.membership.members.filter { $0.role.hasDatabase && !cluster.isDelayed($0) }
        var differing = others.union(status.differences.map(\.node))
        guard !differing.isEmpty else { return }
        var (request, reason) = (MemberRebuildRequest(), nil as String?)
        switch repairs {
        case .nothing: return
        case .minority:
            guard (differing.count + 1) * 2 <= members.count + 1 else {
                verifier.status.failure =
                    "most members differ from the leader, so nothing is repaired: compare the rows by hand"
                return
            }
        case .fromLeader:
            // Only managed servers can be rebuilt automatically.
            let managed = Set(members.filter { cluster.report(of: $0.number)?.software?.mode == "managed" }.map(\.id))
            guard configuration.database.rebuild == .automatic, managed.contains(identity.nodeID) else { return }
            differing.formIntersection(managed)
            // The leader must be the donor, because the other followers may have the same difference.
            request.from = identity.nodeID
            reason = "an ALTER TABLE gave it other rows than the leader"
            // The rebuilds also repair the other suspect tables, so postpone their comparison.
            suspects = suspects.mapValues { _ in clock.now + Self.suspectRetryDelay }
        }
        for id in differing.sorted() {
            do {
                _ = try permits.askForRebuild(id: id, request, because: reason)
                if repairs == .fromLeader { verifier.status.differences.removeAll { $0.node == id } }
            } catch {
                verifier.status.failure = "\(id) cannot be rebuilt: \(error)"
            }
        }
    }

    /// Returns this member's checksums of a run, once its database has applied the log through `lsn`.
    func checks(_ run: String, through lsn: LSN) async -> PeerAnswer {
        guard let control else { return .tryLater(reason: "the database does not run") }
        if applyDelay.isInForce { return .refused(reason: "the database is delayed") }
        do {
            guard try await driver.waitUntilApplied(lsn, within: Self.catchUpMax) else {
                return .tryLater(reason: "the database is behind")
            }
            return .checks(
                try await control.runner.run { session throws(SQLError) in try ChecksumResult.read(run: run, session) })
        } catch { return .tryLater(reason: "\(error)") }
    }

    /// Sleeps after a step that `took` so long, to keep the verification to its share of the time.
    func throttle(after took: Duration) async throws {
        if share < 1 { try await clock.sleep(for: took * (1 / share - 1)) }
    }
}
