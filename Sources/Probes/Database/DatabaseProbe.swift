import ClusterCore
import Foundation
import MariaDBClient

/// Asks a MariaDB server how it is. The statements here do not wait while commits wait for their quorum, when much else does.
public enum DatabaseProbe {
    /// Five statements, a fraction of a millisecond on a healthy server. Blocks: call it from a runner's thread.
    public static func observe(_ session: SQLSession) throws(SQLError) -> DatabaseObservation {
        let variables = try ServerAnswer(
            session.query(
                """
                SELECT @@version AS version, @@server_id AS server_id, \(SQLSession.isReadOnly) AS read_only, \
                @@gtid_slave_pos AS gtid_slave_pos, @@gtid_binlog_pos AS gtid_binlog_pos, \
                @@gtid_binlog_state AS gtid_binlog_state, @@rpl_semi_sync_master_enabled AS semi_sync_enabled, \
                @@max_connections AS max_connections
                """
            ).dictionaries.first ?? [:])
        let status = try ServerAnswer(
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
                unacknowledged: status.counter("Rpl_semi_sync_master_no_tx"),
                acknowledged: status.counter("Rpl_semi_sync_master_yes_tx")),
            channelStarts: status.counter("Com_start_slave") + status.counter("Com_start_all_slaves"),
            refusesClients: status.counter("Threads_connected") >= max(1, variables.counter("max_connections") as Int))
    }

    /// The same through a runner, whose deadline bounds it.
    public static func observe(
        _ runner: SQLRunner, deadline: Duration? = nil
    ) async throws(SQLError) -> DatabaseObservation {
        try await runner.run(deadline: deadline) { session throws(SQLError) in try observe(session) }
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

    /// Whether a transaction that is being applied waits for a lock.
    public static func applierWaitsForLock(_ session: SQLSession) throws(SQLError) -> Bool {
        try session.query(
            """
            SELECT EXISTS (SELECT 1 FROM information_schema.PROCESSLIST \
            WHERE USER = 'system user' AND STATE LIKE 'Waiting for % lock') \
            OR EXISTS (SELECT 1 FROM information_schema.INNODB_TRX JOIN information_schema.PROCESSLIST \
            ON trx_mysql_thread_id = ID WHERE trx_state = 'LOCK WAIT' AND USER = 'system user')
            """
        ).scalar == "1"
    }

    /// All replica channels. Waits for a STOP SLAVE under way.
    public static func replicaChannels(_ session: SQLSession) throws(SQLError) -> [ReplicaChannel] {
        try session.query("SHOW ALL SLAVES STATUS").dictionaries.map { ReplicaChannel($0) }
    }

    /// Application tables that another engine than InnoDB keeps: their rows are not held back until the quorum, nor undone
    /// after a crash. Opens every table's definition, so ask seldom, and not while commits wait.
    public static func nonTransactionalTables(
        _ session: SQLSession, limit: Int = 100
    ) throws(SQLError) -> [ForeignTable] {
        try session.query(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME, ENGINE FROM information_schema.TABLES \
            WHERE TABLE_TYPE IN ('BASE TABLE', 'SEQUENCE') AND ENGINE <> 'InnoDB' AND TABLE_SCHEMA NOT IN \
            ('mysql', 'sys', 'performance_schema', 'information_schema') LIMIT \(limit)
            """
        ).rows.map { ForeignTable(schema: $0[0] ?? "", name: $0[1] ?? "", engine: $0[2] ?? "") }
    }

    /// How long somebody's FLUSH TABLES WITH READ LOCK, or a backup, has kept a session from writing, in seconds; 0 while none waits.
    public static func backupLockSeconds(_ session: SQLSession) throws(SQLError) -> Int {
        let longest = try session.query(
            "SELECT MAX(TIME) FROM information_schema.PROCESSLIST WHERE STATE = 'Waiting for backup lock'"
        ).scalar
        return longest.flatMap { Int($0) } ?? 0
    }

    /// What a line of `SHOW GRANTS` allows beyond any application's needs: other accounts, files of the host, writes despite `read_only`.
    public static func excess(inGrant grant: String) -> [String] {
        let excessive: Set<String> = [
            "ALL PRIVILEGES", "READ ONLY ADMIN", "READ_ONLY ADMIN", "SUPER", "FILE", "CREATE USER",
        ]
        guard grant.hasPrefix("GRANT "), let scope = grant.range(of: " ON *.* TO ") else { return [] }
        return grant[..<scope.lowerBound].dropFirst("GRANT ".count).split(separator: ",")
            .map { String($0.drop { $0 == " " }) }.filter { excessive.contains($0) }
    }

    /// Global variables by name; those the server does not have are missing.
    public static func variables(
        _ session: SQLSession, _ names: some Sequence<String>
    ) throws(SQLError) -> [String: String] {
        var quoted: [String] = []
        for name in names { quoted.append("'\(try session.escape(name))'") }
        let rows = try session.query(
            "SHOW GLOBAL VARIABLES WHERE Variable_name IN (\(quoted.joined(separator: ", ")))"
        ).rows
        return pairs(rows)
    }

    /// The values of these global variables, also while commits wait. Those that the server does not know are taken out of `names`.
    public static func values(_ session: SQLSession, _ names: inout [String]) throws(SQLError) -> [String: String] {
        while !names.isEmpty {
            let list = names.map { "@@global.\($0) AS \($0)" }.joined(separator: ", ")
            do throws(SQLError) {
                return try session.query("SELECT " + list).dictionaries.first ?? [:]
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

    /// Loads all plugins of a library. The server keeps that, and does not replicate it.
    public static func install(_ library: String, _ session: SQLSession) throws(SQLError) {
        try session.query("INSTALL SONAME '\(try session.escape(library))'")
    }

    /// With WHERE the server would count the accounts, too, for which it waits while a `CREATE USER` waits for its quorum.
    public static func status(_ session: SQLSession, like patterns: String...) throws(SQLError) -> [String: String] {
        var values: [String: String] = [:]
        for pattern in patterns {
            let found = pairs(try session.query("SHOW GLOBAL STATUS LIKE '\(pattern)'").rows)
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

/// A table outside InnoDB.
public struct ForeignTable: Sendable, Hashable, CustomStringConvertible {
    public var schema: String
    public var name: String
    public var engine: String

    public var description: String { "\(schema).\(name) (\(engine))" }
}

/// Values by name, with an error that says which one is not as expected.
struct ServerAnswer {
    private let values: [String: String]

    init(_ values: [String: String]) { self.values = values }

    func text(_ name: String) throws(SQLError) -> String {
        guard let value = values[name] else {
            throw SQLError(kind: .client, message: "the server does not give \(name)")
        }
        return value
    }

    func parsed<Value>(_ name: String, _ parse: (String) -> Value?) throws(SQLError) -> Value {
        let text = try text(name)
        guard let value = parse(text) else {
            throw SQLError(kind: .client, message: "the server gives '\(text)' for \(name)")
        }
        return value
    }

    func number<Number: FixedWidthInteger>(_ name: String) throws(SQLError) -> Number {
        try parsed(name) { Number($0) }
    }

    /// `FLUSH STATUS` resets counters that are decremented later, and others run backwards when the clock does. Then they say 18446744073709551615.
    /// One such value must not hide the others, so what makes no sense counts as 0.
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
