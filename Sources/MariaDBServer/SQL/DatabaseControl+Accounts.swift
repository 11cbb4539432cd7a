import Glibc
import Logging
import MariaDBClient
import Probes

/// Creates the application's account, and checks its privileges.
extension DatabaseControl {
    /// Makes the application's account and schema if they are missing; never alters what is there.
    func ensureApplication(user: String, password: String, database: String?) async throws {
        try await runner.run(deadline: .seconds(60)) { session throws(SQLError) in
            if let database {
                let quoted = SQLSession.quoted(database)
                let known = try session.execute(
                    "SELECT 1 FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = ?", [.string(database)])
                if known.rows.isEmpty { try session.query("CREATE DATABASE IF NOT EXISTS \(quoted)") }
            }
            let known = try session.execute("SELECT Host FROM mysql.global_priv WHERE User = ?", [.string(user)])
            guard known.rows.isEmpty else {
                for warning in try Self.excessRights(of: user, session) { logger.warning("\(warning)") }
                return
            }
            let name = "'\(try session.escape(user))'@'%'"
            try session.query("CREATE USER IF NOT EXISTS \(name) IDENTIFIED BY '\(try session.escape(password))'")
            for statement in Self.grants(to: name, on: database) { try session.query(statement) }
        }
    }

    /// A warning for each account of that name that may do more than an application needs.
    package static func excessRights(of user: String, _ session: SQLSession) throws(SQLError) -> [String] {
        var warnings: [String] = []
        let hosts = try session.execute("SELECT Host FROM mysql.global_priv WHERE User = ?", [.string(user)]).rows
        for host in hosts.compactMap({ $0[0] }) {
            let account = "'\(try session.escape(user))'@'\(try session.escape(host))'"
            let grants = try session.query("SHOW GRANTS FOR \(account)").rows.compactMap { $0.first ?? nil }
            let excess = grants.flatMap(DatabaseProbe.excess)
            guard !excess.isEmpty else { continue }
            warnings.append(
                "the application's account \(account) has more rights than it needs: \(excess.joined(separator: ", ")) ON *.*. The section \"Accounts of the databases\" in /usr/share/doc/wolfscale/docs/secure.md says how to take them away"
            )
        }
        return warnings
    }

    /// Everything in the application's schemas and nothing beside them: no accounts, no files of the host, no way past `read_only`.
    ///
    /// Without a name, these are all schemas but the server's own. The server takes the grant that fits a schema's name best, so a
    /// harmless one on `mysql` keeps the others out of there.
    static func grants(to name: String, on database: String?) -> [String] {
        if let database { return ["GRANT ALL PRIVILEGES ON \(SQLSession.quoted(database)).* TO \(name)"] }
        return [
            "GRANT CREATE TEMPORARY TABLES ON `mysql`.* TO \(name)", "GRANT SELECT, EXECUTE ON `sys`.* TO \(name)",
            "GRANT ALL PRIVILEGES ON `%`.* TO \(name)",
        ]
    }

}

/// Somebody else's replicas at the leader. A semi-synchronous one answers for the followers, and its answers release commits that no follower
/// has. (I12)
extension DatabaseControl {
    struct ForeignReplica: Sendable, Hashable {
        var user: String
        /// `address:port`
        var host: String
    }

    /// Disconnects semi-synchronous replicas that are not the agent's, and takes their accounts the right to come back. Others, such as
    /// readers of binary logs, may lose their connection once.
    ///
    /// - Parameter own: the agent's account.
    func stopForeignReplicas(except own: String) async throws -> (replicas: [ForeignReplica], revoked: [String]) {
        try await runner.run(deadline: .seconds(10)) { session throws(SQLError) in
            var found: [ForeignReplica] = []
            for row in try Self.dumps(session) where row.replica.user != own {
                let before = try DatabaseProbe.observe(session).semiSync.clients
                if before < 2 { break }
                try Self.disconnect(row.id, session)
                // Only the number of semi-synchronous replicas tells whether this was one.
                if try DatabaseProbe.observe(session).semiSync.clients < before { found.append(row.replica) }
            }
            // At once: the log would wait for the followers, which may be away. They get it by ``AccountWatch``.
            try session.query("SET SESSION sql_log_bin = 0")
            let revoked = try Self.revoke(Set(found.map(\.user)), session)
            try session.query("SET SESSION sql_log_bin = 1")
            for row in try Self.dumps(session) where found.contains(where: { $0.user == row.replica.user }) {
                try Self.disconnect(row.id, session)
            }
            return (found, revoked)
        }
    }

    /// From the accounts with these names, and from the roles by which they have it.
    ///
    /// - Returns: who has lost the right.
    private static func revoke(_ users: Set<String>, _ session: SQLSession) throws(SQLError) -> [String] {
        var holders: [String] = []
        for user in users {
            let rows = try session.execute(
                """
                WITH RECURSIVE holders (User, Host) AS ( \
                SELECT User, Host FROM mysql.global_priv WHERE User IN (?, 'PUBLIC') \
                UNION SELECT Role, '' FROM mysql.roles_mapping JOIN holders USING (User, Host)) \
                SELECT User, Host, is_role FROM mysql.user JOIN holders USING (User, Host) WHERE Repl_slave_priv = 'Y'
                """, [.string(user)]
            ).rows
            for row in rows {
                let (name, host) = (SQLSession.quoted(row[0] ?? ""), SQLSession.quoted(row[1] ?? ""))
                let holder = row[2] == "Y" ? name : "\(name)@\(host)"
                try session.query("REVOKE REPLICATION SLAVE ON *.* FROM \(holder)")
                holders.append(holder)
            }
        }
        return holders
    }

    private static func dumps(_ session: SQLSession) throws(SQLError) -> [(id: UInt64, replica: ForeignReplica)] {
        try session.query("SELECT ID, USER, HOST FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'")
            .rows.compactMap { row in
                guard let id = row[0].flatMap({ UInt64($0) }) else { return nil }
                return (id, ForeignReplica(user: row[1] ?? "", host: row[2] ?? ""))
            }
    }

    private static func disconnect(_ id: UInt64, _ session: SQLSession) throws(SQLError) {
        guard try session.attempt("KILL CONNECTION \(id)", tolerating: ServerErrno.unknownThread) else { return }
        for _ in 0..<100 {
            let rows = try session.query("SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = \(id)").rows
            if rows.isEmpty { return }
            usleep(10_000)
        }
    }
}
