import ClusterCore
import Config
import Foundation
import Jobs
import MariaDBClient
import Platform
import Reconciler
import Replication

/// Maintains the account under which the HTTP API runs its clients' statements. The agent's own account would bypass
/// `read_only`, and with it the fence. (Decision 48)
///
/// The account and its grants are replicated, because it is the definer of what clients create. Its password is not: each
/// agent sets a random one on the node that it uses.
@NodeLoop
final class GaleraAPIAccount: NodeComponent {
    nonisolated static let user: String = "wolfscale_api"
    private nonisolated static let name: SQL = "\(literal: user)@'%'"
    /// A state transfer or a reload replaces a node's accounts, so the password is checked again after this time.
    private static let checkInterval: Duration = .seconds(5)

    let environment: NodeEnvironment
    private let password: String = makePassword()
    private var lastCheck: (node: SQLConfiguration.Address, at: ClusterCore.Instant, passwordHash: String)?
    private var failure: SQLError?
    private lazy var checking: Job = jobs.makeJob("checking the API's account")

    init(_ environment: NodeEnvironment) { self.environment = environment }

    /// Returns a login that works at `node`.
    ///
    /// - Parameter mayCreate: Creates a missing account. That is a write, so only the primary site may.
    func login(at node: MonitoredGaleraNode, mayCreate: Bool) async throws -> SQLConfiguration {
        if !isChecked(node) {
            if !checking.isRunning { checking.start { [self] in await check(node, mayCreate: mayCreate) } }
            await checking.waitUntilFinished()
        }
        guard isChecked(node) else {
            let detail =
                failure.map {
                    ": " + ($0.kind == .client ? $0.message : SQLErrorRedactor.withoutLiterals($0.description))
                } ?? ""
            throw AgentError("the account \(Self.user) is not ready at \(node.name)\(detail)")
        }
        var login = node.login
        (login.user, login.password, login.database) = (Self.user, password, configuration.database.database)
        return login
    }

    private func isChecked(_ node: MonitoredGaleraNode) -> Bool {
        lastCheck.map { $0.node == node.login.address && clock.now - $0.at < Self.checkInterval } ?? false
    }

    private func check(_ node: MonitoredGaleraNode, mayCreate: Bool) async {
        // A session that has turned wsrep off must not be reused.
        let runner = SQLRunner(node.login, deadline: MonitoredGaleraNode.controlDeadline, name: "api-account")
        defer { runner.close() }
        let (expected, database) = (lastCheck?.passwordHash, configuration.database.database)
        do throws(SQLError) {
            let hash: String? = try await runner.run { [password] session throws(SQLError) in
                let found: String? = try Self.passwordHash(session)
                guard found == nil ? mayCreate : found != expected else { return found }
                if let obstacle = try AccountPrivileges(session).obstacle(to: .api) {
                    throw SQLError(kind: .client, message: obstacle)
                }
                if found == nil { try session.runUnlessReadOnly(Self.creation(database: database)) }
                try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
                try session.query("ALTER USER \(Self.name) IDENTIFIED BY \(literal: password) ACCOUNT UNLOCK")
                return try Self.passwordHash(session)
            }
            (lastCheck, failure) = (hash.map { (node.login.address, clock.now, $0) }, nil)
        } catch { failure = error }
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
