import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient

/// The user and host of an account. Its description is like `root@%`.
struct GaleraAccountName: Hashable, Sendable, CustomStringConvertible {
    @ExactText var user: String
    @ExactText var host: String

    var description: String { "\(user)@\(host)" }
    var quoted: SQL { "\(identifier: user)@\(identifier: host)" }
    /// Selects the account's rows in a grant table.
    var condition: SQL { "User = \(value: user) AND Host = \(value: host)" }
}

extension GaleraAccountName {
    init(_ description: String) {
        let (user, host) = description.cut(atLast: "@") ?? (description, "")
        self.init(user: user, host: host)
    }

    /// Parses a name in the output of `wolfscale verify`; nil if it is not an account's.
    init?(object: String) {
        guard let description = object.after(prefix: "account ") else { return nil }
        self.init(description)
    }
}

/// The agent's account lacks privileges for a feature. The description has the statements that grant them.
struct MissingPrivilegesError: Error, CustomStringConvertible {
    let description: String
}

/// What an account may do after it logs in: its own privileges, and those of its default role and of `PUBLIC`.
struct AccountPrivileges: Sendable {
    let account: GaleraAccountName
    private let grants: [PrivilegeGrant]
    private let serverHasShowCreateRoutine: Bool

    /// The privileges of the session's own account.
    init(_ session: SQLSession) throws(SQLError) {
        let account: GaleraAccountName = GaleraAccountName(try session.query("SELECT CURRENT_USER()").scalar ?? "")
        try self.init(account, grants: Self.read("SHOW GRANTS", session), session)
    }

    /// The privileges of any account. One that does not exist has those of `PUBLIC`.
    init(of account: GaleraAccountName, _ session: SQLSession) throws(SQLError) {
        let role: String? = try session.query(
            "SELECT NULLIF(JSON_VALUE(Priv, '$.default_role'), '') FROM mysql.global_priv WHERE \(account.condition)"
        ).scalar
        var grants: [PrivilegeGrant] = try Self.ownGrants(of: account, session)
        grants += try Self.read("SHOW GRANTS FOR PUBLIC", session)
        if let role { grants += try Self.read("SHOW GRANTS FOR \(identifier: role)", session) }
        try self.init(account, grants: grants, session)
    }

    private init(_ account: GaleraAccountName, grants: [PrivilegeGrant], _ session: SQLSession) throws(SQLError) {
        self.account = account
        self.grants = grants
        serverHasShowCreateRoutine = try session.query("SELECT 0 /*M!110301 + 1 */").scalar == "1"
    }

    /// The privileges that were granted to the account itself.
    static func ownGrants(of account: GaleraAccountName, _ session: SQLSession) throws(SQLError) -> [PrivilegeGrant] {
        try read("SHOW GRANTS FOR \(account.quoted)", session)
    }

    private static func read(_ statement: SQL, _ session: SQLSession) throws(SQLError) -> [PrivilegeGrant] {
        let noSuchGrant: UInt32 = 1141
        do throws(SQLError) { return try session.query(statement).rows.compactMap { $0[0].flatMap(parse) } } catch {
            guard error.errno == noSuchGrant else { throw error }
            return []
        }
    }

    private static func parse(_ line: String) -> PrivilegeGrant? {
        guard let match = line.prefixMatch(of: #/GRANT ([A-Z_, ]+?) ON (\S+) TO /#) else { return nil }
        let option: [String] = line.contains(" WITH GRANT OPTION") ? [PrivilegeGrant.grantOption] : []
        return PrivilegeGrant(
            match.1.components(separatedBy: ", ") + option, on: String(match.2).filter { $0 != "`" && $0 != "\"" })
    }

    func allows(_ feature: BridgeFeature) -> Bool { missing(for: [feature]).isEmpty }

    /// What must be granted for these features, with one element for each scope.
    func missing(for features: [BridgeFeature], withOptional: Bool = false) -> [PrivilegeGrant] {
        // ALL PRIVILEGES covers the other features, and cannot be listed together with other privileges.
        let wanted: [PrivilegeGrant] = (features.contains(.receive) ? [.receive] : features).flatMap {
            $0.grants + (withOptional ? $0.optionalGrants : [])
        }
        var missing: [PrivilegeGrant] = []
        for grant in wanted {
            for privilege in grant.privileges where lacks(privilege, on: grant.scope) {
                guard let index = missing.firstIndex(where: { $0.scope == grant.scope }) else {
                    missing.append(PrivilegeGrant([privilege], on: grant.scope))
                    continue
                }
                if !missing[index].privileges.contains(privilege) { missing[index].privileges.append(privilege) }
            }
        }
        return missing
    }

    private func lacks(_ privilege: String, on scope: String) -> Bool {
        if privilege == PrivilegeGrant.showCreateRoutine, !serverHasShowCreateRoutine { return false }
        let scopes: [String] = [PrivilegeGrant.global, "\(scope.prefix { $0 != "." }).*", scope]
        let held: [String] = grants.filter { scopes.contains($0.scope) }.flatMap(\.privileges)
        if held.contains(privilege) { return false }
        return privilege == PrivilegeGrant.grantOption || !held.contains(PrivilegeGrant.all)
    }

    /// Why the agent cannot use the feature, and the remedy; nil if it can.
    func obstacle(to feature: BridgeFeature) -> String? {
        let statements: [String] = missing(for: [feature]).map { $0.statement(to: account).text + ";" }
        guard !statements.isEmpty else { return nil }
        return "the agent's account lacks privileges for \(feature.purpose). Run `wolfscale bridge prepare --feature "
            + "\(feature.rawValue)` at that site, or on each of its nodes: SET SESSION wsrep_on = OFF, sql_log_bin = 0; "
            + statements.joined(separator: " ")
    }

    /// Throws a ``MissingPrivilegesError`` unless the account of a new session can use the feature.
    static func require(_ feature: BridgeFeature, _ session: SQLSession) throws {
        guard let obstacle = try AccountPrivileges(session).obstacle(to: feature) else { return }
        throw MissingPrivilegesError(description: "\(session.configuration.address): \(obstacle)")
    }
}
