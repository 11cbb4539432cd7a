import ClusterCore
import Config
import DataTransfer
import Foundation
import Jobs
import Logging
import MariaDBClient
import Platform
import Reconciler
import Replication

/// Maintains the account under which the HTTP API runs its clients' statements. The agent's own account would bypass
/// `read_only`, and with it the fence. (Decision 48)
///
/// The account and its grants are replicated, because it is the definer of what clients create. Its password is not: each
/// agent sets a random one on the node that it uses. The primary site's agent keeps the grants as `database.database`
/// implies, and no agent runs a statement while they are not.
@NodeLoop
final class GaleraAPIAccount: NodeComponent {
    nonisolated static let user: String = "wolfscale_api"
    private nonisolated static let name: SQL = "\(literal: user)@'%'"
    /// A state transfer or a reload replaces a node's accounts, so the password is checked again after this time.
    private static let checkInterval: Duration = .seconds(5)

    /// How often the account is checked without requests, because its triggers and events run all the same.
    private static let idleCheckInterval: Duration = .seconds(15)

    let environment: NodeEnvironment
    private let drain: ProxyDrain
    private var credentials: Credentials?
    private var lastCheck: (node: SQLConfiguration.Address, at: ClusterCore.Instant)?
    /// The grants that a correction has left wrong. It is not repeated for them.
    private var uncorrectable: APIAccountGrants?
    private var failure: SQLError?
    /// Why the account is not used, if its privileges are the reason.
    private(set) var warning: String?
    private lazy var checking: Job = jobs.makeJob("checking the API's account")

    /// A password that the agent has set. Sessions keep some privileges from their login, so wrong grants are followed
    /// by another password, and with it by new sessions.
    private struct Credentials: Sendable {
        let password: String
        let hash: String?
    }

    private enum Purpose: Equatable {
        /// Only corrects the grants.
        case upkeep
        case login(mayCreate: Bool)
    }

    init(_ environment: NodeEnvironment, drain: ProxyDrain) {
        self.environment = environment
        self.drain = drain
    }

    /// Checks the account in the background, if it exists. Called periodically.
    func reconcile(at node: MonitoredGaleraNode, isWritable: Bool) {
        guard configuration.api.enabled, node.connection.runner != nil, checking.isDue else { return }
        startCheck(node, isWritable: isWritable, for: .upkeep)
    }

    /// Returns a login that works at `node`.
    ///
    /// - Parameter isWritable: Whether this is the primary site, where alone the grants may be corrected.
    /// - Parameter mayCreate: Creates a missing account. That is a write, so only the primary site may.
    func login(at node: MonitoredGaleraNode, isWritable: Bool, mayCreate: Bool) async throws -> SQLConfiguration {
        // A check that is running may not be allowed to create the account.
        if !isChecked(node) { await checking.waitUntilFinished() }
        if !isChecked(node) {
            if !checking.isRunning { startCheck(node, isWritable: isWritable, for: .login(mayCreate: mayCreate)) }
            await checking.waitUntilFinished()
        }
        guard isChecked(node), let credentials else {
            let detail: String = (failure?.description ?? warning).map { ": " + $0 } ?? ""
            throw AgentError("the account \(Self.user) is not ready at \(node.name)\(detail)")
        }
        var login = node.login
        // The server's limits apply to applications' queries.
        login.initStatements.removeAll { $0 == SQLLogin.withoutQueryLimits || $0 == SQLLogin.deadlines }
        (login.user, login.password, login.database) = (
            Self.user, credentials.password, configuration.database.database
        )
        return login
    }

    private func isChecked(_ node: MonitoredGaleraNode) -> Bool {
        lastCheck.map { $0.node == node.login.address && clock.now - $0.at < Self.checkInterval } ?? false
    }

    private func startCheck(_ node: MonitoredGaleraNode, isWritable: Bool, for purpose: Purpose) {
        checking.postpone(by: Self.idleCheckInterval)
        checking.start { [self] in
            var login: SQLConfiguration = node.login
            login.initStatements.append(DataCopySessionSettings.statement)
            // A session that has turned wsrep off must not be reused.
            let runner = SQLRunner(login, deadline: MonitoredGaleraNode.controlDeadline, name: "api-account")
            defer { runner.close(interrupting: failure != nil) }
            do throws(SQLError) {
                let isReady: Bool = try await check(runner, isWritable: isWritable, for: purpose)
                (lastCheck, failure) = (isReady ? (node.login.address, clock.now) : nil, nil)
            } catch { failure = error }
        }
    }

    private func check(_ runner: SQLRunner, isWritable: Bool, for purpose: Purpose) async throws(SQLError) -> Bool {
        let database: String? = configuration.database.database
        let hash: String? = try await runner.run(Self.passwordHash)
        if hash == nil {
            warning = nil
            guard purpose == .login(mayCreate: true) else { return false }
            try await Self.run(Self.creation(database: database), on: runner)
        }
        var grants: APIAccountGrants = try await readGrants(runner)
        if isWritable, !grants.corrections.isEmpty, grants != uncorrectable, !cluster.isPaused, drain.beginAPIWrite() {
            defer { drain.endAPIWrite() }
            warning = "\(Self.user) \(grants.deviation)"
            try await Self.run(grants.corrections, on: runner)
            let text: String = "corrected the HTTP API's account: \(Self.user) \(grants.deviation)"
            logger.warning(
                "\(text). The agent manages this account's privileges; set database.database instead of granting any")
            history.record("access", text)
            (credentials, grants) = (nil, try await readGrants(runner))
            uncorrectable = grants.corrections.isEmpty ? nil : grants
        }
        guard grants.isUsable else {
            credentials = nil
            warning =
                "\(Self.user) \(grants.deviation), so the HTTP API runs no statements at this site. The primary site's agent "
                + "corrects that unless it is paused. Give all sites the same database.database"
            return false
        }
        warning = nil
        if credentials == nil || credentials?.hash != hash {
            guard purpose != .upkeep else { return false }
            credentials = try await setPassword(runner)
        }
        return true
    }

    private func readGrants(_ runner: SQLRunner) async throws(SQLError) -> APIAccountGrants {
        try await runner.run { [database = configuration.database.database] session throws(SQLError) in
            try APIAccountGrants(database: database, session)
        }
    }

    private func setPassword(_ runner: SQLRunner) async throws(SQLError) -> Credentials {
        let password: String = credentials?.password ?? Self.makePassword()
        return try await runner.run { session throws(SQLError) in
            try Self.requirePrivileges(session)
            try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
            try session.query("ALTER USER \(Self.name) IDENTIFIED BY \(literal: password) ACCOUNT UNLOCK")
            return Credentials(password: password, hash: try Self.passwordHash(session))
        }
    }

    private static func run(_ statements: [SQL], on runner: SQLRunner) async throws(SQLError) {
        try await runner.run { session throws(SQLError) in
            try requirePrivileges(session)
            try session.runUnlessReadOnly(statements)
        }
    }

    private nonisolated static func requirePrivileges(_ session: SQLSession) throws(SQLError) {
        if let obstacle = try AccountPrivileges(session).obstacle(to: .api) {
            throw SQLError(kind: .client, message: obstacle)
        }
    }

    /// Returns nil if the account does not exist.
    private nonisolated static func passwordHash(_ session: SQLSession) throws(SQLError) -> String? {
        try session.query(
            """
            SELECT IFNULL(JSON_VALUE(Priv, '$.authentication_string'), \(value: "")) FROM mysql.global_priv \
            WHERE User = \(value: user) AND Host = '%'
            """
        ).scalar
    }

    /// The account gets its name last, so that it never exists with only some of its grants. The DROP is for a standby
    /// site that has the account already. The password only satisfies validation plugins.
    private nonisolated static func creation(database: String?) -> [SQL] {
        let draft: SQL = "\(literal: user + "_new")@'%'"
        return [
            "CREATE OR REPLACE USER \(draft) IDENTIFIED BY \(literal: makePassword()) PASSWORD EXPIRE NEVER ACCOUNT LOCK"
        ]
            + ApplicationGrants.statements(to: draft, on: database)
            + ["DROP USER IF EXISTS \(name)", "RENAME USER \(draft) TO \(name)"]
    }

    /// Has all the classes of characters that `simple_password_check` can require.
    private nonisolated static func makePassword() -> String { "WSws-" + UUID().uuidString }
}
