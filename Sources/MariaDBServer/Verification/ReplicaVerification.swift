import APIModel
import ClusterCore
import Config
import DataTransfer
import Foundation
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import ReplicatedLog
import Replication
import Statements
import Verification

/// Compares the members while clients write: their rows, and what else they hold. ``MemberChecks`` says how.
@NodeLoop
package final class ReplicaVerification: RowComparison, NodeComponent {
    package let environment: NodeEnvironment
    let driver: DatabaseDriver
    private let permits: RebuildPermits
    package var status = VerificationStatus()
    package let accounts: AccountWatch
    private var work: Task<Void, Never>?
    private let begun = Date()
    /// Tables whose rows the members may have filled in different ways, and when to compare them.
    private var suspects: [String: ContinuousClock.Instant] = [:]
    /// The words of what clients have defined since a comparison looks at definitions.
    var definedWords: Set<String> = []
    /// After a failure, the next one that nobody asks for waits.
    private var failedAt: Date?

    /// How long one statement may hold up writes to its rows, as far as that can be foreseen.
    static let statementTarget = Duration.milliseconds(40)
    /// Results are collected after so many statements.
    static let itemsMax = 200
    static let keysMax = 100
    /// The share of the time in which a comparison that nobody asked for is at work.
    private static let backgroundShare = 0.03
    private static let pauseAfterFailure: TimeInterval = 3_600
    private static let pauseOfSuspects = Duration.seconds(60)
    private static let pauseForReaders = Duration.seconds(5)
    private static let wordsMax = 10_000
    /// Only so many differences and notes are kept: every member's report carries them.
    static let listedMax = 50

    package init(_ environment: NodeEnvironment, _ driver: DatabaseDriver, _ permits: RebuildPermits) {
        self.permits = permits
        self.environment = environment
        self.driver = driver
        accounts = AccountWatch(environment, driver)
    }

    /// Called now and then: begins when a comparison is due.
    package func run() {
        accounts.run()
        if work == nil, driver.isPrimary, status.table != nil {
            status.table = nil
            // Damage that a comparison finds on the leader causes a switchover.
            status.failure = damageReport(only: nil) ?? "the leader changed during the comparison; begin it again"
        }
        if !driver.isPrimary { suspects = [:] }
        if work == nil, !cluster.isPaused, let table = suspects.first(where: { $0.value <= .now })?.key,
            permits.databases.allSatisfy(\.isGood)
        {
            return begin(table: table, share: 1, repairs: .fromLeader)
        }
        if let failedAt, Date().timeIntervalSince(failedAt) < Self.pauseAfterFailure { return }
        let hours = environment.configuration.database.verifyHours
        guard hours > 0, work == nil, driver.isPrimary, !cluster.isPaused else { return }
        let last = status.completeAt.flatMap { Date(iso8601: $0) } ?? begun
        guard Date().timeIntervalSince(last) > Double(hours) * 3_600 else { return }
        begin(table: nil, share: Self.backgroundShare, repairs: .nothing)
    }

    /// Called for each definition that this leader captures.
    package func defined(_ definition: LoggedDDLStatement) {
        if work != nil, definedWords.count < Self.wordsMax { definedWords.formUnion(Self.words(definition.text)) }
        let dialect = SQLDialect(sqlMode: definition.sqlMode)
        guard let found = NondeterministicDDL(definition.text, dialect: dialect) else { return }
        let table = "\(found.schema ?? definition.schema).\(found.table)"
        suspects[table] = .now
        environment.logger.notice(
            "comparing \(table) on all members: its ALTER TABLE may have filled the rows differently on each")
    }

    /// What another leader has found counts on.
    package func heard(_ other: VerificationStatus?) { if let other, work == nil { status = other } }

    package func stop() {
        work?.cancel()
        accounts.stop()
    }

    /// Ends a comparison that somebody has asked for and does not want any more.
    package func cancel() -> VerificationStatus {
        guard let running = work else { return status }
        running.cancel()
        work = nil
        status.table = nil
        status.failure = "the comparison was stopped on request"
        return status
    }

    package func begin(_ request: VerificationRequest) throws(AdministrationError) -> VerificationStatus {
        guard driver.isPrimary else {
            throw .unavailable(reason: "the leader's database takes no writes now", retryAfterSeconds: 2)
        }
        work?.cancel()
        begin(table: request.table, share: 1, repairs: request.repair == true ? .minority : .nothing)
        return status
    }

    /// What happens to members that differ from the leader.
    private enum Repairs {
        case nothing
        /// They get copies if they are few: where most differ from the leader, the leader may be wrong.
        case minority
        /// All get copies of the leader's database.
        case fromLeader
    }

    private func begin(table: String?, share: Double, repairs: Repairs) {
        status = VerificationStatus(
            table: "", finishedAt: status.finishedAt, completeAt: status.completeAt, differedAt: status.differedAt,
            definitions: [])
        work = Task {
            do {
                try await compareAll(only: table, share: share)
                try Task.checkCancellation()
                let needCopies = repairs == .minority ? try await repairDefinitions() : []
                status.finish(at: Date(), isComplete: table == nil)
                failedAt = nil
                report()
                if repairs == .fromLeader, let table {
                    suspects[table] = status.skipped.isEmpty ? nil : .now + Self.pauseOfSuspects
                }
                repair(repairs, needCopies)
            } catch {
                // Another comparison has taken this one's place, or the agent stops. A cancelled SQL call throws an SQLError.
                guard !Task.isCancelled else { return }
                status.failure = damageReport(only: table) ?? "\(error)"
                failedAt = Date()
                if status.differs { status.differedAt = Date().formatted(.iso8601) }
                environment.logger.warning("the comparison of the members' rows was given up: \(error)")
                // Of a table that cannot be compared, that is all there is to say.
                if repairs == .fromLeader, let table {
                    suspects[table] = error is AgentError ? nil : .now + Self.pauseOfSuspects
                }
            }
            status.table = nil
            work = nil
            // Whoever asked for this one has to see its result first.
            if repairs != .fromLeader { suspects = suspects.mapValues { max($0, .now + Self.pauseForReaders) } }
        }
    }

    private func report() {
        let differences =
            (status.definitions ?? []).map(\.text) + status.differences.map { "\($0.node) in \($0.table)" }
        let text =
            differences.isEmpty
            ? "no differences among the members that took part: \(status.tables) tables compared"
            : "members differ: " + differences.joined(separator: "; ")
        if differences.isEmpty { environment.logger.notice("\(text)") } else { environment.logger.error("\(text)") }
        history.record("verification", text)
    }

    /// - Parameter others: Members that differ in something else than rows.
    private func repair(_ repairs: Repairs, _ others: Set<String>) {
        let members = cluster.membership.members.filter(\.role.hasDatabase)
        var differing = others.union(status.differences.map(\.node))
        guard !differing.isEmpty else { return }
        var (request, reason) = (RebuildRequest(), nil as String?)
        switch repairs {
        case .nothing: return
        case .minority:
            guard (differing.count + 1) * 2 <= members.count + 1 else {
                status.failure = "most members differ from the leader, so nothing is repaired: compare the rows by hand"
                return
            }
        case .fromLeader:
            // The agents copy only servers that they run themselves.
            let managed = Set(members.filter { cluster.report(of: $0.number)?.software?.mode == "managed" }.map(\.id))
            guard environment.configuration.database.rebuild == .automatic,
                managed.contains(environment.identity.nodeID)
            else {
                return
            }
            differing.formIntersection(managed)
            // The others differ from it in the same way.
            request.from = environment.identity.nodeID
            reason = "an ALTER TABLE gave it other rows than the leader"
            // The same copies mend the other tables.
            suspects = suspects.mapValues { _ in .now + Self.pauseOfSuspects }
        }
        for id in differing.sorted() {
            do {
                _ = try permits.askForRebuild(id: id, request, because: reason)
                if repairs == .fromLeader { status.differences.removeAll { $0.node == id } }
            } catch {
                status.failure = "\(id) cannot be rebuilt: \(error)"
            }
        }
    }

    /// This member's results, once its database has come so far.
    package func checks(_ run: String, through lsn: LSN) async -> PeerAnswer {
        guard let control = driver.control else { return .tryLater(reason: "the database does not run") }
        do {
            guard try await driver.waitUntilApplied(lsn, within: .seconds(12)) else {
                return .tryLater(reason: "the database is behind")
            }
            return .checks(
                try await control.runner.run { session throws(SQLError) in try TableCheck.read(run: run, session) })
        } catch { return .tryLater(reason: "\(error)") }
    }

    func skip(_ text: String) {
        if !status.skipped.contains(text), status.skipped.count < Self.listedMax { status.skipped.append(text) }
    }

    func note(absent: [String]) { for id in absent { skip("\(id) was away or too far behind") } }
}
