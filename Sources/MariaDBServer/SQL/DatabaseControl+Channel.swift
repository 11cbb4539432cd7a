import ClusterCore
import MariaDBClient
import Probes
import Reconciler

/// Sets up the replica channel, through which the server applies the log, and resets the replica's position.
extension DatabaseControl {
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

    func isInMemory(_ table: TableName) async throws -> Bool {
        try await runner.run { session throws(SQLError) in
            try session.execute(
                "SELECT ENGINE FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?",
                [.string(table.schema), .string(table.name)]
            ).rows.first?.first == "MEMORY"
        }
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

    // MARK: Resetting the binlog

    /// Tells a server that has lost its history where it stands.
    func setPosition(_ position: GTIDPosition) async throws {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            try session.query("STOP SLAVE")
            try Self.setPosition(position, session)
        }
    }

    private static func setPosition(_ position: GTIDPosition, _ session: SQLSession) throws(SQLError) {
        try session.query("RESET MASTER")
        try session.query("SET GLOBAL gtid_slave_pos = '\(position)'")
        try session.query("SET GLOBAL gtid_binlog_state = '\(position)'")
    }

    /// Stops the replica channel, and says what the binary log holds then.
    func stopApplying() async throws -> GTIDState {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            try session.query("STOP SLAVE")
            return try DatabaseProbe.observe(session).binlogState
        }
    }

    /// Resets a stopped replica's binary log to the position that it has applied.
    /// - Parameter held: what it has at least. `gtid_slave_pos` lacks what it wrote as a primary until it follows again.
    /// - Returns: that position; nil, with nothing changed, if somebody has written since ``stopApplying()``.
    func forgetOwnTransactions(holding held: GTIDPosition, ifStill known: GTIDState) async throws -> GTIDPosition? {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            let seen = try DatabaseProbe.observe(session)
            guard seen.binlogState == known else { return nil }
            var position = held
            position.advance(to: seen.slavePosition)
            do throws(SQLError) { try Self.setPosition(position, session) } catch {
                // The next inspection finds what was logged right after RESET MASTER.
                guard Self.binlogIsNotEmpty.contains(error.errno) else { throw error }
            }
            return position
        }
    }

    /// ER_MASTER_GTID_POS_CONFLICTS_WITH_BINLOG, ER_MASTER_GTID_POS_MISSING_DOMAIN and ER_BINLOG_MUST_BE_EMPTY.
    private static let binlogIsNotEmpty: Set<UInt32> = [1947, 1948, 1956]
}
