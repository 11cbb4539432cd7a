import ClusterCore
import Config
import DataTransfer
import MariaDBClient
import MariaDBWire
import Platform

/// Plans the agent's account on the nodes of a site. An existing account gains only the privileges of
/// ``BridgeFeature/bridge`` and of the features that the administrator names.
struct GaleraAgentAccount {
    private let user: String
    private let password: String
    /// A state transfer copies one node's accounts to another, so each node gets all hosts.
    private let hosts: [String]
    private let hasNamedHosts: Bool
    private let required: [BridgeFeature]
    /// The features of a new account. If the user name exists, they are those that all its accounts have.
    private let initial: [BridgeFeature]
    /// The REQUIRE clause of the user's existing accounts, which a new one inherits.
    private let tlsClause: SQL

    /// - Parameters:
    ///   - hosts: The account's host patterns; empty for the addresses by which the nodes see this host.
    ///   - features: Granted also to an existing account. If empty, the site's first account gets all privileges.
    ///   - nodes: The administrator's sessions.
    init(_ login: SQLLogin, hosts: [String], features: [BridgeFeature], nodes: [GaleraNodeSessions.ConnectedNode])
        throws
    {
        guard let password = login.password, !password.isEmpty else {
            throw CLIError("database.password_file is not set; the agent's account needs a password")
        }
        var addresses: [String] = []
        var existing: [AccountPrivileges] = []
        var clause: Substring?
        for session in nodes.map(\.session) {
            addresses += try session.query("SELECT SUBSTRING_INDEX(USER(), '@', -1)").rows.compactMap { $0[0] }
            for account in try Self.accounts(of: login.user, session) {
                // Under `skip_name_resolve`, the server ignores accounts with host names.
                guard try !AccountPrivileges.ownGrants(of: account, session).isEmpty else { continue }
                existing.append(try AccountPrivileges(of: account, session))
                let definition: String = try session.query("SHOW CREATE USER \(account.quoted)").scalar ?? ""
                clause = clause ?? definition.firstMatch(of: /\ REQUIRE(?: SSL| X509|(?: [A-Z]+ '[^']*')+)/)?.output
            }
        }
        let shared: [BridgeFeature] = BridgeFeature.allCases.filter { feature in
            existing.isEmpty ? features.isEmpty : existing.allSatisfy { $0.allows(feature) }
        }
        user = login.user
        self.password = password
        self.hosts = Set(hosts.isEmpty ? addresses : hosts.map { $0.lowercased() }).sorted()
        hasNamedHosts = !hosts.isEmpty
        required = [.bridge] + features
        initial = required + shared
        tlsClause = SQL(unchecked: String(clause ?? ""))
    }

    /// What the node needs; empty if the account is fine. It changes nothing. The statements may hold the password.
    func changes(on node: GaleraNodeSessions.ConnectedNode) throws -> [NodeChange] {
        let current: AccountPrivileges? = try logIn(at: node)
        let existing: [GaleraAccountName] = try Self.accounts(of: user, node.session)
        var changes: [NodeChange?] = []
        for account in wantedAccounts(current: current) {
            let privileges: AccountPrivileges = try AccountPrivileges(of: account, node.session)
            guard existing.contains(account) else {
                changes.append(creation(of: account, with: privileges.missing(for: initial, withOptional: true)))
                continue
            }
            if current == nil { changes.append(try passwordChange(of: account, node.session)) }
            if try Self.expiresByDefault(account, node.session) { changes.append(Self.endOfExpiry(of: account)) }
            changes += try privileges.missing(for: required, withOptional: true).map {
                try Self.addition(of: $0, to: account, node.session)
            }
        }
        return changes.compactMap { $0 }
    }

    /// Sentences for the administrator. They are valid before and after the changes.
    func notes(on node: GaleraNodeSessions.ConnectedNode) throws -> [String] {
        let unlimited: GaleraAccountName = GaleraAccountName(user: user, host: "%")
        guard try Self.accounts(of: user, node.session).contains(unlimited),
            try !wantedAccounts(current: logIn(at: node)).contains(unlimited)
        else { return [] }
        // That account is not dropped, because views, routines and other programs may depend on it.
        return [
            "\(node.name): the agent no longer needs \(user)@'%'. Unless something else uses it, run there: "
                + "SET SESSION wsrep_on = OFF, sql_log_bin = 0; DROP USER \(SQL(identifier: user))@'%'"
        ]
    }

    /// Checks the account of the node's session, which is the agent's. Lacking an optional feature is no fault.
    static func checks(_ node: GaleraNodeSessions.ConnectedNode, isRunningAgent: Bool) throws(SQLError)
        -> [DiagnosticCheck]
    {
        let privileges: AccountPrivileges = try AccountPrivileges(node.session)
        if let obstacle = privileges.obstacle(to: .bridge) {
            return [DiagnosticCheck("galera", .warning, "\(node.name): \(obstacle)")]
        }
        if try expiresByDefault(nil, node.session) {
            let text: String =
                "the agent's password will expire after default_password_lifetime, and the bridge then stops; run "
                + "`wolfscale bridge prepare`, which exempts its account"
            return [DiagnosticCheck("galera", .warning, "\(node.name): \(text)")]
        }
        guard !isRunningAgent else { return [] }
        if isUnlimited(privileges) {
            let text: String =
                "the agent's account can log in from any host; run `wolfscale bridge prepare` to limit it"
            return [DiagnosticCheck("galera", .warning, "\(node.name): \(text)")]
        }
        guard !privileges.allows(.receive) else { return [] }
        let features: String = BridgeFeature.allCases.filter(privileges.allows).map(\.rawValue).joined(separator: ", ")
        return [DiagnosticCheck("galera", .ok, "\(node.name): the agent's account is limited to: \(features)")]
    }

    // MARK: Choosing the accounts

    private static func isUnlimited(_ privileges: AccountPrivileges) -> Bool {
        privileges.account.host == "%" && privileges.allows(.receive)
    }

    private func wantedAccounts(current: AccountPrivileges?) -> [GaleraAccountName] {
        if let current, !hasNamedHosts, !Self.isUnlimited(current) || !initial.contains(.receive) {
            return [current.account]
        }
        let wanted: [GaleraAccountName] = hosts.map { GaleraAccountName(user: user, host: $0) }
        // The server may still prefer the present account to those for the named hosts.
        guard let account = current?.account, account.host != "%", !wanted.contains(account) else { return wanted }
        return wanted + [account]
    }

    private static func accounts(of user: String, _ session: SQLSession) throws(SQLError) -> [GaleraAccountName] {
        try session.query("SELECT Host FROM mysql.global_priv WHERE User = \(value: user)").rows
            .compactMap { $0[0] }.filter { !$0.isEmpty }.map { GaleraAccountName(user: user, host: $0) }
    }

    /// The account that the agent reaches from this host; nil if the node rejects its login.
    private func logIn(at node: GaleraNodeSessions.ConnectedNode) throws(SQLError) -> AccountPrivileges? {
        var login: SQLConfiguration = node.login
        (login.user, login.password) = (user, password)
        // For an unknown user, the server imitates another account's plugin, so the error can be of any kind.
        guard let session = try? SQLSession(login) else { return nil }
        defer { session.close() }
        let privileges: AccountPrivileges = try AccountPrivileges(session)
        return privileges.account.user == user ? privileges : nil
    }

    /// - Parameter account: Nil for the session's own.
    private static func expiresByDefault(_ account: GaleraAccountName?, _ session: SQLSession) throws(SQLError) -> Bool
    {
        guard try session.query("SELECT @@global.default_password_lifetime > 0").scalar == "1" else { return false }
        let definition: String? = try session.query("SHOW CREATE USER \(account?.quoted ?? "CURRENT_USER")").scalar
        return definition?.contains(/PASSWORD EXPIRE (NEVER|INTERVAL)/) == false
    }

    // MARK: Changes

    private static func endOfExpiry(of account: GaleraAccountName) -> NodeChange {
        NodeChange(
            summary: "exempt \(account) from default_password_lifetime",
            statements: ["ALTER USER \(account.quoted) PASSWORD EXPIRE NEVER"],
            undo: ["ALTER USER IF EXISTS \(account.quoted) PASSWORD EXPIRE DEFAULT"])
    }

    private func creation(of account: GaleraAccountName, with grants: [PrivilegeGrant]) -> NodeChange {
        let create: SQL =
            "CREATE USER \(account.quoted) IDENTIFIED BY \(literal: password)\(tlsClause) PASSWORD EXPIRE NEVER"
        return NodeChange(
            summary: "create the account \(account)", statements: [create] + grants.map { $0.statement(to: account) },
            undo: ["DROP USER IF EXISTS \(account.quoted)"])
    }

    /// Returns nil if the account has the password already.
    private func passwordChange(of account: GaleraAccountName, _ session: SQLSession) throws(SQLError) -> NodeChange? {
        let fields: SQL = ["plugin", "authentication_string", "auth_or", "password_last_changed"]
            .map { "\(value: $0), JSON_EXTRACT(Priv, \(value: "$." + $0))" }.joined(separator: ", ")
        let query: SQL = "SELECT JSON_OBJECT(\(fields)) FROM mysql.global_priv WHERE \(account.condition)"
        guard let old = try session.query(query).scalar, !old.contains(NativePassword.stored(password)) else {
            return nil
        }
        return NodeChange(
            summary: "set the password of \(account)",
            statements: ["ALTER USER \(account.quoted) IDENTIFIED BY \(literal: password)"],
            // Under strict password validation, ALTER USER would refuse the old hash.
            undo: [
                """
                UPDATE mysql.global_priv SET Priv = JSON_COMPACT(JSON_MERGE_PATCH(Priv, \(value: old))) \
                WHERE \(account.condition)
                """,
                "FLUSH LOCAL PRIVILEGES",
            ])
    }

    private static func addition(of grant: PrivilegeGrant, to account: GaleraAccountName, _ session: SQLSession)
        throws(SQLError) -> NodeChange
    {
        var undo: [SQL] = ["REVOKE \(grant.clause) FROM \(account.quoted)"]
        if grant.hasGrantOption { undo.append("REVOKE GRANT OPTION ON \(grant.quotedScope) FROM \(account.quoted)") }
        if grant.privileges.contains(PrivilegeGrant.all) {
            undo += try AccountPrivileges.ownGrants(of: account, session).filter { $0.scope == grant.scope }
                .map { $0.statement(to: account) }
        }
        // These errors mean that the account or the grant is gone already.
        let handler: SQL = "DECLARE EXIT HANDLER FOR 1133, 1141, 1147 BEGIN END"
        return NodeChange(
            summary: "grant \(grant.privileges.joined(separator: ", ")) on \(grant.scope) to \(account)",
            statements: [grant.statement(to: account)],
            undo: ["BEGIN NOT ATOMIC \(handler); \(undo.joined(separator: "; ")); END"])
    }
}
