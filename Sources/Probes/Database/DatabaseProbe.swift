import ClusterCore
import Foundation
import MariaDBClient

/// Queries a MariaDB server's state. Unless noted, these statements do not block behind commits that wait for the
/// quorum, as many others do.
public enum DatabaseProbe {
    /// Reads the server's state with five statements, in under a millisecond if it is healthy. Blocks: call it on a
    /// ``SQLRunner``'s thread.
    public static func observe(_ session: SQLSession) throws(SQLError) -> DatabaseObservation {
        let variables = try ServerVariables(
            session.query(
                """
                SELECT @@version AS version, @@server_id AS server_id, \(SQLSession.isReadOnly) AS read_only, \
                @@gtid_slave_pos AS gtid_slave_pos, @@gtid_binlog_pos AS gtid_binlog_pos, \
                @@gtid_binlog_state AS gtid_binlog_state, @@rpl_semi_sync_master_enabled AS semi_sync_enabled, \
                @@max_connections AS max_connections
                """
            ).dictionaries.first ?? [:])
        let status = try ServerVariables(
            status(session, like: "Rpl_semi_sync_master_%", "Com_start_%", "Uptime", "Threads_connected"))
        let version = try variables.text("version")
        return DatabaseObservation(
            version: ServerVersion(version), versionText: version, serverID: try variables.number("server_id"),
            isReadOnly: try variables.flag("read_only"), uptimeSeconds: status.counter("Uptime"),
            sessionOpenedAt: session.openedAt,
            slavePosition: try variables.parsed("gtid_slave_pos") { GTIDPosition($0) },
            binlogPosition: try variables.parsed("gtid_binlog_pos") { GTIDPosition($0) },
            binlogState: try variables.parsed("gtid_binlog_state") { GTIDState($0) },
            semiSync: DatabaseObservation.SemiSync(
                isEnabled: try variables.flag("semi_sync_enabled"),
                isHolding: try status.flag("Rpl_semi_sync_master_status"),
                clients: status.counter("Rpl_semi_sync_master_clients"),
                waitingSessions: status.counter("Rpl_semi_sync_master_wait_sessions"),
                unacknowledged: status.counter("Rpl_semi_sync_master_no_tx")),
            channelStarts: status.counter("Com_start_slave") + status.counter("Com_start_all_slaves"),
            refusesClients: status.counter("Threads_connected") >= max(1, variables.counter("max_connections") as Int))
    }

    /// False once the server could not create its next binary log. `@@log_bin` stays ON then, and SHOW BINARY LOGS would wait
    /// behind commits.
    public static func isBinlogOpen(_ session: SQLSession) throws(SQLError) -> Bool {
        do throws(SQLError) { try session.query("DO BINLOG_GTID_POS('wolfscale', 0)") } catch {
            guard error.kind == .server else { throw error }
            return error.errno != noBinaryLogging
        }
        return true
    }

    private static let noBinaryLogging: UInt32 = 1381

    /// Whether an applier waits for a metadata lock, or for a row lock that no other applier holds.
    public static func applierWaitsForLock(_ session: SQLSession) throws(SQLError) -> Bool {
        try session.query(
            """
            SELECT EXISTS (SELECT 1 FROM information_schema.PROCESSLIST \
            WHERE USER = 'system user' AND STATE LIKE 'Waiting for % lock') \
            OR EXISTS (\(rowLockBlockers))
            """
        ).scalar == "1"
    }

    /// A query for the client sessions whose InnoDB locks an applier waits for. All transactions that have only read
    /// have the ID 0, so for those the second column names the table, on which the blocker must have a lock.
    public static let rowLockBlockers: SQL = """
        SELECT holder.trx_mysql_thread_id, IF(holder.trx_id = 0, lock_table, NULL) \
        FROM information_schema.INNODB_LOCK_WAITS JOIN information_schema.INNODB_LOCKS ON lock_id = requested_lock_id \
        JOIN information_schema.INNODB_TRX waiter ON waiter.trx_id = requesting_trx_id \
        JOIN information_schema.PROCESSLIST applier ON applier.ID = waiter.trx_mysql_thread_id \
        JOIN information_schema.INNODB_TRX holder ON holder.trx_id = blocking_trx_id \
        JOIN information_schema.PROCESSLIST client ON client.ID = holder.trx_mysql_thread_id \
        WHERE applier.USER = 'system user' AND client.USER <> 'system user' AND holder.trx_lock_structs > 0
        """

    /// The status of all replica channels. Blocks while a STOP SLAVE is in progress.
    public static func replicaChannels(_ session: SQLSession) throws(SQLError) -> [ReplicaStatusRow] {
        try session.query("SHOW ALL SLAVES STATUS").dictionaries.map { ReplicaStatusRow($0) }
    }

    /// Lists application tables that do not use InnoDB. Their writes are visible before the quorum has them, and are
    /// not undone after a crash. This opens every table definition, so call it rarely, and not while commits wait.
    public static func nonTransactionalTables(
        _ session: SQLSession, limit: Int = 100
    ) throws(SQLError) -> [NonInnoDBTable] {
        try session.query(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME, ENGINE FROM information_schema.TABLES \
            WHERE TABLE_TYPE IN ('BASE TABLE', 'SEQUENCE') AND ENGINE <> 'InnoDB' AND TABLE_SCHEMA NOT IN \
            ('mysql', 'sys', 'performance_schema', 'information_schema') LIMIT \(limit)
            """
        ).rows.map { NonInnoDBTable(schema: $0[0] ?? "", name: $0[1] ?? "", engine: $0[2] ?? "") }
    }

    /// The longest time that a session has been blocked by FLUSH TABLES WITH READ LOCK or a backup lock; 0 if none is.
    public static func backupLockSeconds(_ session: SQLSession) throws(SQLError) -> Int {
        let longest = try session.query(
            "SELECT MAX(TIME) FROM information_schema.PROCESSLIST WHERE STATE = 'Waiting for backup lock'"
        ).scalar
        return longest.flatMap { Int($0) } ?? 0
    }

    /// The global privileges in a `SHOW GRANTS` line that no application needs: managing accounts, accessing host
    /// files, and bypassing `read_only`.
    public static func excess(inGrant grant: String) -> [String] {
        let excessive: Set<String> = [
            "ALL PRIVILEGES", "READ ONLY ADMIN", "READ_ONLY ADMIN", "SUPER", "FILE", "CREATE USER",
        ]
        guard grant.hasPrefix("GRANT "), let scope = grant.range(of: " ON *.* TO ") else { return [] }
        return grant[..<scope.lowerBound].dropFirst("GRANT ".count).split(separator: ",")
            .map { String($0.drop { $0 == " " }) }.filter { excessive.contains($0) }
    }

    /// Reads global variables with SHOW GLOBAL VARIABLES. Names that the server lacks are omitted.
    public static func variables(
        _ session: SQLSession, _ names: some Sequence<String>
    ) throws(SQLError) -> [String: String] {
        let quoted: [SQL] = names.map(SQL.init(value:))
        let rows = try session.query(
            "SHOW GLOBAL VARIABLES WHERE Variable_name IN (\(quoted.joined(separator: ", ")))"
        ).rows
        return pairs(rows)
    }

    /// Reads global variables without blocking behind waiting commits. Removes unknown ones from `names`.
    public static func values(_ session: SQLSession, _ names: inout [String]) throws(SQLError) -> [String: String] {
        while !names.isEmpty {
            let list: SQL = names.map { "@@global.\(word: $0) AS \(word: $0)" }.joined(separator: ", ")
            do throws(SQLError) {
                return try session.query("SELECT \(list)").dictionaries.first ?? [:]
            } catch {
                guard error.errno == 1193, let unknown = names.first(where: { error.message.contains("'\($0)'") })
                else {
                    throw error
                }
                names.removeAll { $0 == unknown }
            }
        }
        return [:]
    }

    /// The libraries from which plugins were loaded.
    public static func plugins(_ session: SQLSession) throws(SQLError) -> [String] {
        try session.query("SELECT DISTINCT dl FROM mysql.plugin ORDER BY dl").rows.compactMap { $0[0] }
    }

    /// Runs INSTALL SONAME, which persists on this server but is not replicated.
    public static func install(_ library: String, _ session: SQLSession) throws(SQLError) {
        try session.query("INSTALL SONAME \(literal: library)")
    }

    /// Reads status variables with LIKE. With WHERE, the server would also count the accounts, which blocks while a
    /// `CREATE USER` waits for the quorum.
    public static func status(_ session: SQLSession, like patterns: String...) throws(SQLError) -> [String: String] {
        var values: [String: String] = [:]
        for pattern in patterns {
            let found = pairs(try session.query("SHOW GLOBAL STATUS LIKE \(literal: pattern)").rows)
            values.merge(found) { $1 }
        }
        return values
    }

    private static func pairs(_ rows: [[String?]]) -> [String: String] {
        var pairs: [String: String] = [:]
        for row in rows where row.count >= 2 { if let name = row[0] { pairs[name] = row[1] } }
        return pairs
    }
}

public struct NonInnoDBTable: Sendable, Hashable, CustomStringConvertible {
    public var schema: String
    public var name: String
    public var engine: String

    public var description: String { "\(schema).\(name) (\(engine))" }
}

/// Parses server variables by name, with errors that name the missing or malformed variable.
struct ServerVariables {
    private let values: [String: String]

    init(_ values: [String: String]) { self.values = values }

    func text(_ name: String) throws(SQLError) -> String {
        guard let value = values[name] else {
            throw SQLError(
                kind: .client,
                message: "the server does not report \(name); check that it is a supported release of MariaDB")
        }
        return value
    }

    func parsed<Value>(_ name: String, _ parse: (String) -> Value?) throws(SQLError) -> Value {
        let text = try text(name)
        guard let value = parse(text) else {
            throw SQLError(
                kind: .client,
                message:
                    """
                    the server reports '\(text)' for \(name), which the agent cannot parse; check that it is a \
                    supported release of MariaDB
                    """)
        }
        return value
    }

    func number<Number: FixedWidthInteger>(_ name: String) throws(SQLError) -> Number {
        try parsed(name) { Number($0) }
    }

    /// Reads a status counter, treating nonsense as 0 so that one bad value does not fail the probe. Counters wrap to
    /// 18446744073709551615 when they are decremented after `FLUSH STATUS`, or when the clock is set back.
    func counter<Number: FixedWidthInteger>(_ name: String) -> Number {
        values[name].flatMap { Int64($0) }.flatMap { Number(exactly: $0) } ?? 0
    }

    func flag(_ name: String) throws(SQLError) -> Bool {
        try parsed(name) { text in
            switch text.uppercased() {
            case "ON", "1", "YES": true
            case "OFF", "0", "NO": false
            default: nil
            }
        }
    }
}
