import ClusterCore
import MariaDBClient

/// A part of the bridge for which the agent's account needs privileges. The manual has the same table.
package enum BridgeFeature: String, CaseIterable, Sendable {
    case bridge, proxy, events, verify, repair, send, receive, api

    /// What the feature does, for messages.
    var purpose: String {
        switch self {
        case .bridge: "replication, fencing, the lease and switchovers"
        case .proxy: "proxy logins"
        case .events: "moving scheduled events"
        case .verify: "comparing the sites"
        case .repair: "repairing rows and resolving orphans"
        case .send: "sending copies and making backups"
        case .receive: "receiving copies and restores"
        case .api: "the HTTP API's queries and writes"
        }
    }

    /// The privileges that the feature needs in addition to those of ``bridge``.
    var grants: [PrivilegeGrant] {
        switch self {
        case .bridge:
            [
                // With SELECT alone, `information_schema` hides constraints. REFERENCES shows them, and allows nothing.
                PrivilegeGrant([
                    "SELECT", "REFERENCES", "RELOAD", "PROCESS", "SUPER", "READ_ONLY ADMIN", "CONNECTION ADMIN",
                    "BINLOG ADMIN", "BINLOG MONITOR", "SLAVE MONITOR", "REPLICATION SLAVE", "REPLICATION SLAVE ADMIN",
                    "REPLICATION MASTER ADMIN",
                ]),
                PrivilegeGrant(["CREATE", "DROP", "INSERT", "DELETE"], on: "mysql.wolfscale_marks"),
            ]
        case .proxy: []
        case .events: [PrivilegeGrant(["EVENT", "SET USER"])]
        case .verify: [PrivilegeGrant(["SHOW VIEW", "TRIGGER"])]
        case .repair:
            [
                PrivilegeGrant(["SHOW VIEW", "TRIGGER", "BINLOG REPLAY"]),
                PrivilegeGrant(["CREATE", "INSERT"], on: "wolfscale.*"),
                PrivilegeGrant(["CREATE", "INSERT"], on: "mysql.wolfscale_undone_orphans"),
            ]
        case .send: [PrivilegeGrant(["SHOW VIEW", "TRIGGER", "EVENT"])]
        // The next two features create accounts, and an account can grant only what it has.
        case .receive: [PrivilegeGrant([PrivilegeGrant.all, PrivilegeGrant.grantOption])]
        case .api:
            [
                PrivilegeGrant([
                    "INSERT", "UPDATE", "DELETE", "DELETE HISTORY", "CREATE", "ALTER", "DROP", "INDEX",
                    "CREATE TEMPORARY TABLES", "LOCK TABLES", "CREATE VIEW", "SHOW VIEW", "CREATE ROUTINE",
                    "ALTER ROUTINE", PrivilegeGrant.showCreateRoutine, "EXECUTE", "EVENT", "TRIGGER", "CREATE USER",
                    PrivilegeGrant.grantOption,
                ])
            ]
        }
    }

    /// What `bridge prepare` also grants. The feature works without it, and says what it leaves out.
    var optionalGrants: [PrivilegeGrant] {
        switch self {
        case .bridge: [PrivilegeGrant(["CREATE", "DROP", "INSERT", "DELETE"], on: "mysql.wolfscale_primary")]
        case .send: [PrivilegeGrant(["CREATE TEMPORARY TABLES"], on: "mysql.*")]
        case .proxy, .events, .verify, .repair, .receive, .api: []
        }
    }
}

/// Privileges on one scope, spelled as `SHOW GRANTS` prints them.
struct PrivilegeGrant: Equatable, Sendable {
    var privileges: [String]
    /// `*.*`, `schema.*` or `schema.table`, without quotes.
    let scope: String

    static let global: String = "*.*"
    static let all: String = "ALL PRIVILEGES"
    static let grantOption: String = "GRANT OPTION"
    /// Servers before MariaDB 11.3 lack this privilege.
    static let showCreateRoutine: String = "SHOW CREATE ROUTINE"

    init(_ privileges: [String], on scope: String = global) {
        self.privileges = privileges
        self.scope = scope
    }

    /// The part of a GRANT or REVOKE before the account. It leaves out the grant option.
    var clause: SQL {
        let names: [SQL] = privileges.filter { $0 != Self.grantOption }
            .map { $0.fields(separatedBy: " ").map(SQL.init(word:)).joined(separator: " ") }
        return "\(names.isEmpty ? "USAGE" : names.joined(separator: ", ")) ON \(quotedScope)"
    }

    var quotedScope: SQL {
        scope.fields(separatedBy: ".").map { $0 == "*" ? "*" : SQL(word: $0) }.joined(separator: ".")
    }

    var hasGrantOption: Bool { privileges.contains(Self.grantOption) }

    func statement(to account: GaleraAccountName) -> SQL {
        "GRANT \(clause) TO \(account.quoted)\(hasGrantOption ? " WITH GRANT OPTION" : "")"
    }
}
