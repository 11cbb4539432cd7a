import ClusterCore
import MariaDBClient

/// The SQL with which the agent changes and checks the durability of a server. All functions block.
enum DurabilityStatements {
    /// The redo log is still written at each commit, so a server that is only killed recovers as usual.
    static func skipSyncs(_ session: SQLSession) throws(SQLError) {
        try session.query("SET GLOBAL sync_binlog = 0, GLOBAL innodb_flush_log_at_trx_commit = 2")
    }

    static func syncEachCommit(_ session: SQLSession) throws(SQLError) {
        try session.query("SET GLOBAL sync_binlog = 1, GLOBAL innodb_flush_log_at_trx_commit = 1")
    }

    /// Writes the redo log to its file. While the server skips syncs, this does not sync the file either.
    static func writeRedoLog(_ session: SQLSession) throws(SQLError) { try session.query("FLUSH LOCAL ENGINE LOGS") }

    /// Replaces the values of ``skipSyncs(_:)`` in polled variables, so that they do not count as a deviation.
    static func maskSkippedSyncs(in variables: inout [String: String]) {
        if variables["sync_binlog"] == "0" { variables["sync_binlog"] = "1" }
        if variables["innodb_flush_log_at_trx_commit"] == "2" { variables["innodb_flush_log_at_trx_commit"] = "1" }
    }

    /// InnoDB stores a commit's binlog coordinates in a rollback segment, and recreates those of an undo tablespace that
    /// it truncates. A truncation that has begun completes even if the setting is switched off.
    static let undoTruncation: String = """
        innodb_undo_log_truncate is on, or was changed since the server started, and a truncation erases the position \
        that InnoDB records. Remove it from database.server_options, and restart this host's agent
        """

    /// Whether the server may truncate an undo tablespace, or has done so since it started.
    static func mayTruncateUndo(_ session: SQLSession) throws(SQLError) -> Bool {
        try session.query(
            """
            SELECT 1 FROM information_schema.SYSTEM_VARIABLES WHERE VARIABLE_NAME = 'INNODB_UNDO_LOG_TRUNCATE' \
            AND (GLOBAL_VALUE = 'ON' OR GLOBAL_VALUE_ORIGIN = 'SQL')
            """
        ).scalar != nil
    }

    /// Why InnoDB's redo log would not be enough to recover this server; nil if it is.
    static func obstacle(_ session: SQLSession) throws(SQLError) -> String? {
        let engine = try session.query(
            """
            SELECT ENGINE FROM information_schema.ENGINES WHERE TRANSACTIONS = 'YES' \
            AND ENGINE NOT IN ('InnoDB', 'SEQUENCE') LIMIT 1
            """
        ).scalar
        if let engine {
            return """
                the storage engine \(engine) is loaded, and its commits are not in InnoDB's redo log. Uninstall that \
                engine, or remove database.durability
                """
        }
        let positions = try session.query(
            "SELECT ENGINE FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'mysql' AND TABLE_NAME = 'gtid_slave_pos'"
        ).scalar
        return positions == "InnoDB"
            ? nil : "mysql.gtid_slave_pos is not an InnoDB table; run ALTER TABLE mysql.gtid_slave_pos ENGINE = InnoDB"
    }

    /// The binlog coordinates of the last transaction that the engine has committed.
    static func committedCoordinates(_ session: SQLSession) throws(SQLError) -> SourceBinlogPosition {
        let rows = try session.query("SHOW STATUS LIKE 'Binlog_snapshot_%'").rows
        guard rows.count == 2, let file = rows[0][1], let offset = rows[1][1].flatMap({ UInt64($0) }) else {
            throw SQLError(kind: .client, message: "the server reports no binlog snapshot")
        }
        return SourceBinlogPosition(file: file, offset: offset)
    }

    /// Describes accounts, grants, routines, events, InnoDB's tables and prepared XA branches. The agent's own account
    /// is left out, because each start rewrites it.
    static func describeCatalog(_ session: SQLSession) throws(SQLError) -> String {
        // A statement that waits for the barrier may hold a lock on these tables.
        try session.query("SET SESSION lock_wait_timeout = 1")
        let tables: [SQL] = [
            "db", "tables_priv", "columns_priv", "procs_priv", "proxies_priv", "roles_mapping", "proc", "func",
            "servers",
        ]
        let accounts: SQL = """
            SELECT COUNT(*), BIT_XOR(CRC32(CONCAT_WS(',', HEX(Host), HEX(User), HEX(Priv)))) FROM mysql.global_priv \
            WHERE User <> \(value: AgentAccount.name)
            """
        // TRUNCATE TABLE changes a table's id, and none of its definitions. So does setting `gtid_slave_pos`.
        let tableIDs: SQL = """
            SELECT BIT_XOR(CRC32(CONCAT(TABLE_ID, HEX(NAME)))) FROM information_schema.INNODB_SYS_TABLES \
            WHERE NAME NOT LIKE '%/#sql%' AND NAME <> 'mysql/gtid_slave_pos'
            """
        let checksums: SQL = "CHECKSUM TABLE mysql.\(tables.joined(separator: ", mysql."))"
        var lines = [try DDLIdleCheckpoint.readCatalog(session)]
        for query in [checksums, accounts, tableIDs, "XA RECOVER"] {
            lines += try session.query(query).rows.map { $0.map { $0 ?? "NULL" }.joined(separator: ",") }.sorted()
        }
        return lines.joined(separator: "\n")
    }

    /// An id that is higher than those of all statements that have started so far.
    static func currentQueryID(_ session: SQLSession) throws(SQLError) -> UInt64 {
        try session.query("SELECT QUERY_ID FROM information_schema.PROCESSLIST WHERE ID = CONNECTION_ID()").scalar
            .flatMap { UInt64($0) } ?? .max
    }

    /// Whether a statement other than a `SELECT` that started before `queryID` is still running.
    static func isRunningWrite(before queryID: UInt64, _ session: SQLSession) throws(SQLError) -> Bool {
        try session.query(
            """
            SELECT 1 FROM information_schema.PROCESSLIST WHERE QUERY_ID < \(queryID) AND ID <> CONNECTION_ID() \
            AND LEFT(INFO_BINARY, 20) NOT REGEXP '(?i)^[[:space:](]*(SELECT|WITH)[[:space:]]' LIMIT 1
            """
        ).scalar != nil
    }
}
