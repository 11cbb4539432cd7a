import ClusterCore
import Foundation
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import Probes
import Reconciler

/// What the agent does to its server by SQL. Each call is one short conversation as root through the socket; none uses a statement
/// that a held commit could block, but for those that say so.
package struct DatabaseControl: Sendable {
    package let runner: SQLRunner
    let logger: Logger

    func observe() async throws -> DatabaseObservation { try await DatabaseProbe.observe(runner) }

    /// Whether commits may be waiting in it, or clients may write: it was somebody's primary.
    func isPrimary() async throws -> Bool {
        let seen = try await observe()
        return !seen.isReadOnly || seen.semiSync.isEnabled
    }

    // MARK: Following

    /// Stops and removes the replica channel.
    /// - Returns: the state of the database without it.
    func removeChannel() async throws -> DatabaseObservation {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            try Self.installMissingEngine(session)
            try session.query("STOP SLAVE")
            try session.query("RESET SLAVE ALL")
            return try DatabaseProbe.observe(session)
        }
    }

    /// Points the replica channel at our relay, and starts it.
    /// - Parameter before: what ``removeChannel()`` returned. The channel starts at its position.
    /// - Returns: how often this has started the channel.
    func follow(
        from before: DatabaseObservation, serverID: UInt32, relayPort: Int, user: String, password: String
    ) async throws -> UInt64 {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            // The table of positions is behind the binlog when the server was killed right after a DDL statement, and knows nothing
            // of what the server wrote as a primary. What is in the binlog is in the engine (both are synced at each commit).
            let held = before.position
            let hasNewTable = try Self.makePositionTable(session)
            // Clients that wait in MASTER_GTID_WAIT hold this statement up, and with it the whole server.
            if hasNewTable || before.slavePosition != held {
                try session.query("SET GLOBAL gtid_slave_pos = '\(held)'")
            }
            try Self.establish(.replica, serverID: serverID, session)
            if !held.isEmpty, try DatabaseProbe.observe(session).binlogState.gtids.isEmpty {
                // After RESET MASTER. A server that knows no history could never be promoted.
                try session.query("SET GLOBAL gtid_binlog_state = '\(held)'")
            }
            try session.query(
                """
                CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT=\(relayPort), MASTER_USER='\(user)', \
                MASTER_PASSWORD='\(password)', MASTER_CONNECT_RETRY=1, MASTER_HEARTBEAT_PERIOD=2, \
                MASTER_USE_GTID=slave_pos, \(ReplicaChannel.withoutTLS)
                """)
            return try Self.start(at: held, session)
        }
    }

    /// Somebody may tell the channel to skip a transaction, or set another position, at this very moment. That is possible until the SQL
    /// thread runs, and this thread has nothing to apply before the I/O thread runs.
    /// - Returns: how many statements have started a thread.
    static func start(at position: GTIDPosition, _ session: SQLSession) throws(SQLError) -> UInt64 {
        var starts: UInt64 = 0
        while true {
            // With several GTID domains, the server refuses this statement, and also to skip anything.
            if try session.query("SELECT @@global.sql_slave_skip_counter").scalar != "0" {
                try session.query("SET GLOBAL sql_slave_skip_counter = 0")
            }
            try session.query("START SLAVE SQL_THREAD")
            starts += 1
            // A SET of the position that began before the thread ran is still under way. This question waits for it, the next does not.
            let channel = try DatabaseProbe.replicaChannels(session).first { $0.name.isEmpty }
            let isThere = try DatabaseProbe.observe(session).slavePosition == position
            // The I/O thread will ask for what the position was as that statement began, whatever it is now.
            let beginsThere = channel?.receivedPosition == position
            if isThere, beginsThere, try session.query("SELECT @@global.sql_slave_skip_counter").scalar == "0" { break }
            try session.query("STOP SLAVE SQL_THREAD")
            if !isThere { try session.query("SET GLOBAL gtid_slave_pos = '\(position)'") }
        }
        try session.query("START SLAVE IO_THREAD")
        return starts + 1
    }

    /// Plugins are not replicated. Without its engine a table cannot be made here, and no follower could ever be promoted if the leader
    /// died right after it was. Followers load what the leader has, but may not have heard of it yet.
    private static func installMissingEngine(_ session: SQLSession) throws(SQLError) {
        guard let failure = try DatabaseProbe.replicaChannels(session).first?.sqlFailure, failure.errno == 1286,
            let engine = failure.message.split(separator: "'").dropFirst(2).first(where: { !$0.contains(" ") })
        else { return }
        let library = engine == "FEDERATED" ? "ha_federatedx" : "ha_" + engine.lowercased()
        do throws(SQLError) { try DatabaseProbe.install(library, session) } catch {
            throw SQLError(
                kind: .client,
                message:
                    "the leader has tables with the engine \(engine), which cannot be loaded here: \(error.message). "
                    + "Install the package that has \(library).so")
        }
    }

    /// A replica cannot start without this table, and `DROP TABLE` on the leader removes it everywhere.
    /// - Returns: whether it was missing.
    @discardableResult
    static func makePositionTable(_ session: SQLSession) throws(SQLError) -> Bool {
        let known = try session.query(
            "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'mysql' AND TABLE_NAME = 'gtid_slave_pos'")
        guard known.rows.isEmpty else { return false }
        try session.query("SET SESSION sql_log_bin = 0")
        try session.query(
            """
            CREATE TABLE mysql.gtid_slave_pos (domain_id INT UNSIGNED NOT NULL, sub_id BIGINT UNSIGNED NOT NULL, \
            server_id INT UNSIGNED NOT NULL, seq_no BIGINT UNSIGNED NOT NULL, PRIMARY KEY (domain_id, sub_id)) \
            ENGINE=InnoDB COMMENT='Replication slave GTID position'
            """)
        try session.query("SET SESSION sql_log_bin = 1")
        return true
    }

    /// What stopped the replica channel; nil while it runs.
    func channelError() async throws -> String? {
        let channels = try await runner.run { session throws(SQLError) in try DatabaseProbe.replicaChannels(session) }
        guard let channel = channels.first else { return "the replica channel is gone" }
        if channel.isRunning { return nil }
        if let failure = channel.sqlFailure ?? channel.ioFailure { return "error \(failure.errno): \(failure.message)" }
        return channel.io == .stopped || !channel.isApplying ? "somebody has stopped the replica channel" : nil
    }

    func isInMemory(_ table: TableName) async throws -> Bool {
        try await runner.run { session throws(SQLError) in
            try session.execute(
                "SELECT ENGINE FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?",
                [.string(table.schema), .string(table.name)]
            ).rows.first?.first == "MEMORY"
        }
    }

    func waitsForLock() async throws -> Bool {
        try await runner.run { session throws(SQLError) in try DatabaseProbe.applierWaitsForLock(session) }
    }

    /// ``RemoteTables``
    func remoteTables() async throws -> Set<TableName> {
        try await runner.run(deadline: .seconds(60)) { session throws(SQLError) in
            let engines = "('FEDERATED', 'SPIDER')"
            guard try session.query("SELECT 1 FROM information_schema.ENGINES WHERE ENGINE IN \(engines)").scalar != nil
            else { return [] }
            let rows = try session.query(
                "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE ENGINE IN \(engines)"
            ).rows
            return Set(rows.map { TableName(schema: $0[0] ?? "", name: $0[1] ?? "") })
        }
    }

    func unfollow() async throws {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            try session.query("STOP SLAVE")
            try session.query("RESET SLAVE ALL")
        }
    }

    /// Gives the binary log the last transaction of each domain that it lacks, without a change. The server counts on from there, and the
    /// capture begins there.
    func logPlaceholders(through target: GTIDPosition, after held: GTIDPosition) async throws {
        try await runner.run { session throws(SQLError) in
            for gtid in target.gtids where !held.covers(gtid) {
                try session.query(
                    """
                    SET STATEMENT gtid_domain_id = \(gtid.domain), server_id = \(gtid.server), \
                    gtid_seq_no = \(gtid.sequence) FOR \(FollowerEventFilter.placeholder)
                    """)
            }
        }
    }

    // MARK: Promotion and its way back

    /// Sets what the role needs, except `read_only`, which is the last step of a promotion.
    private static func establish(
        _ role: DatabaseRules.ServerRole, serverID: UInt32, and more: [DatabaseRules.Setting] = [],
        _ session: SQLSession
    ) throws(SQLError) {
        var names = DatabaseRules.names
        let found = try DatabaseProbe.values(session, &names)
        for setting in DatabaseRules.settings(role, serverID: serverID) + more {
            guard let value = found[setting.name], !setting.isMet(by: value),
                role == .replica || setting.name != "read_only"
            else { continue }
            let isNumber = !setting.value.isEmpty && setting.value.allSatisfy(\.isNumber)
            try session.query("SET GLOBAL \(setting.name) = \(isNumber ? setting.value : "'\(setting.value)'")")
        }
    }

    /// - Parameter acceptance: which statements it accepts from clients.
    func holdCommits(serverID: UInt32, acceptance: [DatabaseRules.Setting]) async throws {
        try await runner.run { session throws(SQLError) in
            try Self.establish(.primary, serverID: serverID, and: acceptance, session)
            try Self.resumeSemiSync(session)
            let row =
                try session.query(
                    """
                    SELECT @@global.rpl_semi_sync_master_wait_point, @@global.rpl_semi_sync_master_timeout, \
                    @@global.rpl_semi_sync_master_wait_no_slave, @@global.sync_binlog, \
                    @@global.innodb_flush_log_at_trx_commit, @@global.gtid_strict_mode
                    """
                ).rows.first ?? []
            guard row == ["AFTER_SYNC", "18446744073709551615", "1", "1", "1", "1"] else {
                throw SQLError(
                    kind: .client,
                    message: "settings that the guarantee needs cannot be set: \(row.map { $0 ?? "NULL" }); "
                        + "`wolfscale validate` says what they must be")
            }
        }
    }

    /// After a commit that waited for longer than `rpl_semi_sync_master_timeout`, commits wait no more, although semi-sync is enabled.
    /// Under load that stays so: an answer would have to be ahead of every commit. Off and on again puts it right. No commit may wait
    /// then, since this would release it.
    private static func resumeSemiSync(_ session: SQLSession) throws(SQLError) {
        let seen = try DatabaseProbe.observe(session).semiSync
        guard seen.isEnabled, !seen.isHolding, seen.waitingSessions == 0 else { return }
        try session.query("SET GLOBAL rpl_semi_sync_master_enabled = OFF")
        try session.query("SET GLOBAL rpl_semi_sync_master_enabled = ON")
    }

    func openWrites(runsEvents: Bool) async throws {
        try await runner.run { session throws(SQLError) in
            try session.query("SET GLOBAL read_only = OFF")
            if runsEvents { try EventScheduler.switchEvents(on: true, session) }
        }
    }

    /// Waits for transactions that have written, commits under way included, while new writes wait behind it. One of the former may
    /// itself wait for a row that one of the latter has locked (`SELECT … FOR UPDATE`), which neither the server's metadata locks nor
    /// InnoDB sees as a deadlock. So each attempt is short, and lets go before the next.
    func closeWrites() async throws {
        for attempt in 1..<10 {
            if try await tryClosingWrites() { return }
            logger.info("transactions are in the way of read_only; trying again", metadata: ["attempt": "\(attempt)"])
            try await Task.sleep(for: .milliseconds(50 * attempt))
        }
        throw ControlError.wrongState(
            "transactions or LOCK TABLES of clients have kept read_only from being set for 10 s; end them, or try again later"
        )
    }

    /// - Returns: false when transactions were in the way for a second.
    private func tryClosingWrites() async throws -> Bool {
        try await runner.run(deadline: .seconds(15)) { session throws(SQLError) in
            // An event's account may write to a read-only server.
            try EventScheduler.switchEvents(on: false, session)
            try session.query("SET SESSION lock_wait_timeout = 1")
            do throws(SQLError) { try session.query("SET GLOBAL read_only = ON") } catch {
                if error.errno == Self.lockWaitTimeout { return false }
                throw error
            }
            return true
        }
    }

    private static let lockWaitTimeout: UInt32 = 1205

    func releaseCommits() async throws {
        _ = try await runner.run { session throws(SQLError) in
            try session.query("SET GLOBAL rpl_semi_sync_master_enabled = OFF")
        }
    }

    /// Stops the channels that somebody has made on a leader: they write to a read-only server, too.
    /// - Returns: the names of those that ran.
    func stopChannels() async throws -> [String] {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            let names = try DatabaseProbe.replicaChannels(session).filter { $0.io != .stopped || $0.isApplying }.map(
                \.name)
            for name in names { try session.query("STOP SLAVE '\(try session.escape(name))'") }
            return names
        }
    }

    func startChannels(_ names: [String]) async throws {
        if names.isEmpty { return }
        try await runner.run { session throws(SQLError) in
            for name in names { try session.query("START SLAVE '\(try session.escape(name))'") }
        }
    }

    /// Ends clients' sessions on a server that is read-only: a privileged one could still write. A commit that waits for its quorum is left in
    /// peace, since KILL without SOFT would let it through.
    func disconnectClients(except other: UInt? = nil) async throws {
        try await runner.run(deadline: .seconds(10)) { session throws(SQLError) in
            let own = session.threadID
            let rows = try session.query(
                "SELECT ID, COMMAND FROM information_schema.PROCESSLIST WHERE USER NOT IN ('system user', 'event_scheduler')"
            ).rows
            for row in rows {
                guard let text = row[0], let id = UInt(text), id != own, id != other,
                    row[1]?.hasPrefix("Binlog Dump") == false,
                    row[1] != "Daemon", row[1] != "Slave_worker"
                else { continue }
                do throws(SQLError) { try session.query("KILL SOFT CONNECTION \(id)") } catch {
                    // It has ended by itself.
                    if error.errno != 1094 { throw error }
                }
            }
        }
    }

    // MARK: Accounts

    /// Makes the application's account and schema if they are missing; never alters what is there.
    package func ensureApplication(user: String, password: String, database: String?) async throws {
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
    package nonisolated static func excessRights(of user: String, _ session: SQLSession) throws(SQLError) -> [String] {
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
