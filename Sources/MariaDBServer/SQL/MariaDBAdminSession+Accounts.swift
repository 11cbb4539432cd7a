import Glibc
import Logging
import MariaDBClient
import Probes
import Reconciler

/// Creates the application's account, and checks its privileges.
extension MariaDBAdminSession {
    /// Makes the application's account and schema if they are missing; never alters what is there.
    ///
    /// - Returns: Whether the account was missing.
    func ensureApplication(user: String, password: String, database: String?) async throws -> Bool {
        try await runner.run(deadline: .seconds(60)) { session throws(SQLError) in
            if let database {
                let quoted = SQL(identifier: database)
                let known = try session.execute(
                    "SELECT 1 FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = ?", [.string(database)])
                if known.rows.isEmpty { try session.query("CREATE DATABASE IF NOT EXISTS \(quoted)") }
            }
            let known = try session.execute("SELECT Host FROM mysql.global_priv WHERE User = ?", [.string(user)])
            guard known.rows.isEmpty else {
                for warning in try Self.excessPrivileges(of: user, on: database, session) {
                    logger.warning("\(warning)")
                }
                return false
            }
            let name: SQL = "\(literal: user)@'%'"
            try session.query("CREATE USER IF NOT EXISTS \(name) IDENTIFIED BY \(literal: password)")
            for statement in ApplicationGrants.statements(to: name, on: database) { try session.query(statement) }
            return true
        }
    }

    /// A warning for each account named `user` that has more privileges than an application needs.
    package static func excessPrivileges(of user: String, on database: String?, _ session: SQLSession) throws(SQLError)
        -> [String]
    {
        var warnings: [String] = []
        let hosts = try session.execute("SELECT Host FROM mysql.global_priv WHERE User = ?", [.string(user)]).rows
        for host in hosts.compactMap({ $0[0] }) {
            let account: SQL = "\(literal: user)@\(literal: host)"
            let grants = try session.query("SHOW GRANTS FOR \(account)").rows.compactMap { $0.first ?? nil }
            if let database, grants.contains(where: { $0.contains(" ON `%`.* TO ") }) {
                warnings.append(
                    "database.database names \(database), but the application's account \(account), and so each API token, "
                        + "reaches all schemas. To narrow it, run: GRANT ALL ON \(SQL(schemaPattern: database)).* TO \(account); "
                        + "REVOKE ALL ON `%`.* FROM \(account)")
            }
            let excess = grants.flatMap(DatabaseProbe.excess)
            guard !excess.isEmpty else { continue }
            warnings.append(
                "the application's account \(account) has more rights than it needs: \(excess.joined(separator: ", ")) ON *.*. The section \"Accounts of the databases\" in /usr/share/doc/wolfscale/docs/run/security.md says how to take them away"
            )
        }
        return warnings
    }
}

/// Handles replicas of the primary that are not cluster members. The ACKs of a semi-sync one would release commits that
/// no follower has. (I12)
extension MariaDBAdminSession {
    struct ExternalReplica: Sendable, Hashable {
        var user: String
        /// The replica's `address:port`, as in the process list.
        var host: String
    }

    /// Disconnects semi-sync replicas other than the agent, and revokes their accounts' replication privilege. Other
    /// binlog readers may be disconnected once.
    ///
    /// - Parameter own: The agent's user name.
    func stopExternalReplicas(except own: String) async throws -> (replicas: [ExternalReplica], revoked: [String]) {
        try await runner.run(deadline: .seconds(10)) { session throws(SQLError) in
            var found: [ExternalReplica] = []
            for row in try Self.dumps(session) where row.replica.user != own {
                let before = try DatabaseProbe.observe(session).semiSync.clients
                if before < 2 { break }
                try Self.disconnect(row.id, session)
                // Only a drop in the count of semi-sync clients shows that the killed connection was one.
                if try DatabaseProbe.observe(session).semiSync.clients < before { found.append(row.replica) }
            }
            // Revoke without logging, because a logged statement would wait for followers that may be offline.
            // ``UnloggedGrantMonitor`` replicates the change later.
            try session.query("SET SESSION sql_log_bin = 0")
            let revoked = try Self.revoke(Set(found.map(\.user)), session)
            try session.query("SET SESSION sql_log_bin = 1")
            for row in try Self.dumps(session) where found.contains(where: { $0.user == row.replica.user }) {
                try Self.disconnect(row.id, session)
            }
            return (found, revoked)
        }
    }

    /// Revokes REPLICATION SLAVE from these users, and from the roles through which they have it.
    ///
    /// - Returns: The accounts and roles that lost the privilege.
    private static func revoke(_ users: Set<String>, _ session: SQLSession) throws(SQLError) -> [String] {
        var holders: [String] = []
        for user in users {
            let rows = try session.execute(
                """
                WITH RECURSIVE holders (User, Host) AS ( \
                SELECT User, Host FROM mysql.global_priv WHERE User IN (?, 'PUBLIC') \
                UNION SELECT Role, \(value: "") FROM mysql.roles_mapping JOIN holders USING (User, Host)) \
                SELECT User, Host, is_role FROM mysql.user JOIN holders USING (User, Host) WHERE Repl_slave_priv = 'Y'
                """, [.string(user)]
            ).rows
            for row in rows {
                let (name, host) = (SQL(identifier: row[0] ?? ""), SQL(identifier: row[1] ?? ""))
                let holder: SQL = row[2] == "Y" ? name : "\(name)@\(host)"
                try session.query("REVOKE REPLICATION SLAVE ON *.* FROM \(holder)")
                holders.append(holder.text)
            }
        }
        return holders
    }

    private static func dumps(_ session: SQLSession) throws(SQLError) -> [(id: UInt64, replica: ExternalReplica)] {
        try session.query("SELECT ID, USER, HOST FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'")
            .rows.compactMap { row in
                guard let id = row[0].flatMap({ UInt64($0) }) else { return nil }
                return (id, ExternalReplica(user: row[1] ?? "", host: row[2] ?? ""))
            }
    }

    private static func disconnect(_ id: UInt64, _ session: SQLSession) throws(SQLError) {
        guard try session.attempt("KILL CONNECTION \(id)", tolerating: MariaDBErrno.unknownThread) else { return }
        for _ in 0..<100 {
            let rows = try session.query("SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = \(id)").rows
            if rows.isEmpty { return }
            usleep(10_000)
        }
    }
}
