import ClusterCore
import MariaDBClient
import Probes

/// Sets up the replica channel, through which the server applies the log, and resets the replica's position.
extension MariaDBAdminSession {
    /// Stops and removes the replica channel, and returns the database's resulting state.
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
            // `gtid_slave_pos` is behind the binlog if the server was killed right after a DDL statement, and lacks
            // what it wrote as a primary. Whatever is in the binlog is also in the engine, as both are synced at each
            // commit.
            let held = before.position
            let hasNewTable = try Self.makePositionTable(session)
            // Set `gtid_slave_pos` only if necessary: clients in MASTER_GTID_WAIT block that statement, and with it the
            // whole server.
            if hasNewTable || before.slavePosition != held {
                try session.query("SET GLOBAL gtid_slave_pos = \(value: held)")
            }
            try Self.applySettings(.replica, serverID: serverID, session)
            if !held.isEmpty, try DatabaseProbe.observe(session).binlogState.gtids.isEmpty {
                // Restore the binlog state after RESET MASTER, because promotion needs a GTID history.
                try Self.resetBinlog(with: ["SET GLOBAL gtid_binlog_state = \(value: held)"], session)
            }
            try session.query(
                """
                CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT=\(relayPort), MASTER_USER=\(literal: user), \
                MASTER_PASSWORD=\(literal: password), MASTER_CONNECT_RETRY=1, MASTER_HEARTBEAT_PERIOD=2, \
                MASTER_USE_GTID=slave_pos, \(ReplicaStatusRow.withoutTLS)
                """)
            return try Self.start(at: held, session)
        }
    }

    /// Starts the replica channel exactly at `position`, even if an administrator sets a skip counter or a position
    /// concurrently. That is possible only until the SQL thread runs, so this starts the SQL thread, checks, and then
    /// starts the I/O thread.
    ///
    /// - Returns: The number of START SLAVE statements run.
    static func start(at position: GTIDPosition, _ session: SQLSession) throws(SQLError) -> UInt64 {
        var starts: UInt64 = 0
        while true {
            // With several GTID domains, `sql_slave_skip_counter` skips nothing and cannot be set, even to 0.
            if try session.query("SELECT @@global.sql_slave_skip_counter").scalar != "0" {
                try session.query("SET GLOBAL sql_slave_skip_counter = 0")
            }
            try session.query("START SLAVE SQL_THREAD")
            starts += 1
            // A concurrent `SET gtid_slave_pos` may still be in flight. SHOW SLAVE STATUS waits for it; the next query
            // would not.
            let channel = try DatabaseProbe.replicaChannels(session).first { $0.name.isEmpty }
            let isThere = try DatabaseProbe.observe(session).slavePosition == position
            // The I/O thread requests the position as of START SLAVE, even if it has changed since.
            let beginsThere = channel?.receivedPosition == position
            if isThere, beginsThere, try session.query("SELECT @@global.sql_slave_skip_counter").scalar == "0" { break }
            try session.query("STOP SLAVE SQL_THREAD")
            if !isThere { try session.query("SET GLOBAL gtid_slave_pos = \(value: position)") }
        }
        try session.query("START SLAVE IO_THREAD")
        return starts + 1
    }

    /// Loads the storage engine whose absence stopped the applier. Plugins are not replicated, and a leader may die
    /// before it reports a new one. Without this, no follower could then be promoted.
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

    /// Recreates `mysql.gtid_slave_pos`, which a replica needs and a `DROP TABLE` on the leader removes everywhere.
    ///
    /// - Returns: Whether the table was missing.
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

    /// The FEDERATED and SPIDER tables, whose rows are stored on other servers.
    func remoteTables() async throws -> Set<TableName> {
        try await runner.run(deadline: .seconds(60)) { session throws(SQLError) in
            let engines: SQL = "('FEDERATED', 'SPIDER')"
            guard try session.query("SELECT 1 FROM information_schema.ENGINES WHERE ENGINE IN \(engines)").scalar != nil
            else { return [] }
            let rows = try session.query(
                "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE ENGINE IN \(engines)"
            ).rows
            return Set(rows.map { TableName(schema: $0[0] ?? "", name: $0[1] ?? "") })
        }
    }

    // MARK: Resetting the binlog

    /// Resets the binlog of a server that has lost its GTID history, and sets its position.
    func setPosition(_ position: GTIDPosition) async throws {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            try session.query("STOP SLAVE")
            try Self.setPosition(position, session)
        }
    }

    static func setPosition(_ position: GTIDPosition, _ session: SQLSession) throws(SQLError) {
        // A primary runs without `mysql.gtid_slave_pos`, so it and its copies may lack that table.
        try makePositionTable(session)
        let statements: [SQL] = [
            "RESET MASTER", "SET GLOBAL gtid_slave_pos = \(value: position)",
            "SET GLOBAL gtid_binlog_state = \(value: position)",
        ]
        try resetBinlog(with: statements, session)
    }

    /// `RESET MASTER` and `SET gtid_binlog_state` wait for InnoDB's next sync of the redo log.
    private static func resetBinlog(with statements: [SQL], _ session: SQLSession) throws(SQLError) {
        try RedoLogProbe.withFrequentSyncs(session) { () throws(SQLError) in
            for statement in statements { try session.query(statement) }
        }
    }

    /// Stops the replica channel, and returns the resulting binlog state.
    func stopApplying() async throws -> GTIDState {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            try session.query("STOP SLAVE")
            return try DatabaseProbe.observe(session).binlogState
        }
    }

    /// Resets a stopped replica's binlog to the position that it has applied.
    ///
    /// - Parameter held: A position that the server has reached. `gtid_slave_pos` lacks what it wrote as a primary
    ///   until it follows again.
    /// - Returns: The new position; nil, with nothing changed, if there was a write since ``stopApplying()``.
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
