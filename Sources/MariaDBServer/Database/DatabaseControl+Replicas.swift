import Glibc
import MariaDBClient
import Probes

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
        do throws(SQLError) { try session.query("KILL CONNECTION \(id)") } catch {
            // It has ended by itself.
            if error.errno == 1094 { return }
            throw error
        }
        for _ in 0..<100 {
            let rows = try session.query("SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = \(id)").rows
            if rows.isEmpty { return }
            usleep(10_000)
        }
    }
}
