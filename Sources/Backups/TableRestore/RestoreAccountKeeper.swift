import APIModel
import ClusterCore
import Foundation
import Jobs
import Logging
import MariaDBClient
import Platform
import Reconciler
import Replication

/// Creates the accounts of table restores at the leader, and drops each one with its unfinished tables when its client
/// releases it or stops renewing it. Unlike the agent's own account, they cannot write to a server that no longer leads.
@NodeLoop
package final class RestoreAccountKeeper: NodeComponent {
    package let environment: NodeEnvironment
    private let database: any BackupCapableDatabase
    private let drain: ProxyDrain
    private let sweeping: Job
    private var leases: RestoreAccountLeases = RestoreAccountLeases()
    private var nextSweep: ClusterCore.Instant = .zero

    private static let sweepInterval: Duration = .seconds(60)
    private static let statementTimeout: Duration = .seconds(50)
    private static let schemasMax: Int = 1_000

    package init(_ environment: NodeEnvironment, _ database: any BackupCapableDatabase, drain: ProxyDrain) {
        self.environment = environment
        self.database = database
        self.drain = drain
        sweeping = environment.jobs.makeJob(
            "dropping the accounts of ended restores", backoff: Backoff(from: .seconds(2), upTo: .seconds(60)))
    }

    // MARK: Requests

    package func create(_ request: RestoreAccountRequest) async throws(AdministrationError) -> TemporaryRestoreAccount {
        try Self.validate(request)
        _ = try primary()
        try await database.requireRestorePrivileges()
        let account: RestoreAccount = RestoreAccount(createdAt: clock.date, isLeased: request.leaseSeconds != nil)
        do throws(AdministrationError) {
            try await write("made") { session throws(SQLError) in try account.create(request, session) }
        } catch {
            abandon(account)
            throw error
        }
        if let seconds = request.leaseSeconds { leases.grant(account, for: .seconds(seconds), at: clock.now) }
        return TemporaryRestoreAccount(user: account.user, leaseSeconds: request.leaseSeconds)
    }

    package func renew(user: String) throws(AdministrationError) -> TemporaryRestoreAccount {
        _ = try primary()
        guard let lease = leases.renew(try Self.account(user), at: clock.now) else {
            throw .notFound(reason: "the account \(user) has no current lease; run the restore again")
        }
        return TemporaryRestoreAccount(user: user, leaseSeconds: Int(lease.components.seconds))
    }

    package func release(user: String) async throws(AdministrationError) -> TemporaryRestoreAccount {
        let account: RestoreAccount = try Self.account(user)
        defer { abandon(account) }
        try await write("dropped") { session throws(SQLError) in try account.drop(session) }
        return TemporaryRestoreAccount(user: user)
    }

    private static func validate(_ request: RestoreAccountRequest) throws(AdministrationError) {
        guard request.isValid else {
            throw .invalid(reason: "The field 'password_hash' must be what MariaDB's function PASSWORD gives.")
        }
        let range: ClosedRange<Int> = RestoreAccountRequest.leaseSecondsRange
        guard range.contains(request.leaseSeconds ?? range.lowerBound) else {
            throw .invalid(reason: "The field 'lease_seconds' must be from \(range.lowerBound) to \(range.upperBound).")
        }
        let schemas: [String] = request.schemas ?? []
        guard schemas.count <= schemasMax, schemas.allSatisfy({ (1...64).contains($0.unicodeScalars.count) }) else {
            throw .invalid(reason: "The field 'schemas' takes at most \(schemasMax) names of 1 to 64 characters.")
        }
    }

    private static func account(_ user: String) throws(AdministrationError) -> RestoreAccount {
        guard let account = RestoreAccount(user: user) else {
            throw .notFound(reason: "\(user.prefix(80)) is not the account of a restore; give the `user` that you got")
        }
        return account
    }

    // MARK: Abandoned accounts

    package func reconcile() {
        guard cluster.isLeader, database.isPrimary else {
            // The clients renew their leases elsewhere meanwhile.
            leases = RestoreAccountLeases()
            nextSweep = .zero
            return
        }
        guard clock.now >= min(nextSweep, leases.nextExpiry ?? nextSweep) else { return }
        sweeping.startIfDue { [self] in try await sweep() }
    }

    /// Leaves the account to the next sweep, which drops whatever exists of it.
    private func abandon(_ account: RestoreAccount) { leases.grant(account, for: .zero, at: clock.now) }

    private func sweep() async throws {
        guard let runner = try? primary() else { return }
        let accounts: [RestoreAccount] = try await runner.run { session throws(SQLError) in
            try RestoreAccount.all(session)
        }
        var failure: AdministrationError?
        for account in leases.abandoned(among: accounts, at: clock.now, date: clock.date) {
            do throws(AdministrationError) {
                try await write("dropped") { session throws(SQLError) in try account.drop(session) }
                logger.notice(
                    "dropped the account and the unfinished tables of a restore that has ended",
                    metadata: ["user": "\(account.user)"])
            } catch { failure = error }
        }
        if let failure { throw AgentError(failure.reason) }
        nextSweep = clock.now + Self.sweepInterval
    }

    // MARK: The database

    private func primary() throws(AdministrationError) -> SQLRunner {
        guard cluster.isLeader, database.isPrimary, let runner = database.runner else {
            throw .unavailable(
                reason: """
                    the leader's database takes no writes now; try again when `wolfscale status` shows a writable \
                    leader
                    """, retryAfterSeconds: 2)
        }
        return runner
    }

    /// Runs statements that a switchover waits for. They get their own session, because they may wait for locks, and
    /// the agent's probes must not wait behind them.
    private func write(_ verb: String, _ body: @escaping @Sendable (SQLSession) throws(SQLError) -> Void)
        async throws(AdministrationError)
    {
        let shared: SQLRunner = try primary()
        guard drain.beginAPIWrite() else {
            throw .unavailable(reason: "a switchover is in progress; try again when it has ended", retryAfterSeconds: 2)
        }
        defer { drain.endAPIWrite() }
        do throws(SQLError) {
            var login: SQLConfiguration = try await shared.run { $0.configuration }
            login.readTimeout = Self.statementTimeout
            login.initStatements.append("SET SESSION lock_wait_timeout = 10, foreign_key_checks = 0")
            let runner: SQLRunner = SQLRunner(login, deadline: Self.statementTimeout, name: "restore-account")
            defer { runner.close(interrupting: false) }
            try await runner.run { session throws(SQLError) in
                // The agent's account could write to a fenced server.
                guard try session.query("SELECT \(SQLSession.isReadOnly)").scalar == "0" else {
                    throw SQLError(kind: .client, message: "the leader's database is read-only")
                }
                try body(session)
            }
        } catch {
            throw .refused(
                reason: "the account for the restore cannot be \(verb): \(error)".addingRemedy(
                    "Check the leader with `wolfscale status`"))
        }
    }
}
