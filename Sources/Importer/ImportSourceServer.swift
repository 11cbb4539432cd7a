import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Platform
import Probes

/// A running server whose data moves into the cluster.
struct ImportSourceServer: Codable, Sendable, Equatable {
    var host: String
    var port: Int
    var user: String
    var usesTLS: Bool
    var scope: ImportDatabaseFilter
    /// The source's password, encrypted because it is stored in a table of the cluster.
    var sealedPassword: String

    func login(password: String) -> SQLConfiguration {
        SQLConfiguration(
            address: .tcp(host: host, port: port), user: user, password: password,
            tls: usesTLS ? SQLConfiguration.TLS(verifiesServer: false) : nil, connectTimeout: .seconds(10),
            readTimeout: .seconds(3_600))
    }

    /// The option file with which MariaDB's client programs connect to the source.
    func optionFile(password: String) -> String {
        """
        [client]
        host=\(host)
        port=\(port)
        protocol=tcp
        user=\(user.quotedForOptionFile)
        password=\(password.quotedForOptionFile)
        \(usesTLS ? "ssl" : "loose-skip-ssl")
        loose-skip-ssl-verify-server-cert

        """
    }

    // MARK: Preflight checks

    /// Throws if the source cannot be imported. Changes nothing.
    static func check(_ session: SQLSession, _ login: SQLConfiguration, _ scope: ImportDatabaseFilter) throws {
        guard session.serverVersion.contains("MariaDB") else {
            throw DataTransferError(
                """
                the source is not a MariaDB server (\(session.serverVersion)); only those can be imported. Load a dump \
                of it instead
                """)
        }
        guard try session.query("SELECT @@log_bin").scalar == "1" else {
            throw DataTransferError(
                "the source writes no binary log, so it cannot be followed. Set log_bin in its configuration, and restart it"
            )
        }
        let status: [String: String]
        do throws(SQLError) {
            status = try session.query("SHOW MASTER STATUS").dictionaries.first ?? [:]
            try session.query("SHOW SLAVE HOSTS")
        } catch { throw DataTransferError(privileges(error)) }
        for setting in ["Binlog_Do_DB", "Binlog_Ignore_DB"] where status[setting]?.isEmpty == false {
            throw DataTransferError(
                "the source does not log all databases (\(setting)). Remove that setting, and restart it")
        }
        guard try session.query("SELECT @@global.binlog_format").scalar != "STATEMENT" else {
            throw DataTransferError(
                "the source logs statements, and those may do something else in the cluster. Run there: "
                    + "SET GLOBAL binlog_format = 'ROW'. Then let its clients connect again")
        }
        try checkWriters(session, login)
        let grants = try session.query("SHOW GRANTS").rows.compactMap { $0.first ?? nil }.joined(separator: "\n")
        guard grants.contains("ALL PRIVILEGES ON *.*") || (grants.contains("RELOAD") && grants.contains("SELECT"))
        else {
            throw DataTransferError(privileges(nil))
        }
        let present = try session.applicationDatabases()
        for name in scope.databases?.sorted() ?? [] where !present.map(\.exact).contains(name) {
            throw DataTransferError(
                "the source has no database \(name); check --databases against SHOW DATABASES there")
        }
        guard present.contains(where: scope.includes) else {
            throw DataTransferError(
                """
                the source has no databases to import; check its address, and that the account can see them with SHOW \
                DATABASES
                """)
        }
        try checkEngines(session, scope)
    }

    /// Checks that the source's binlog has all writes, and that the source can be made read-only.
    private static func checkWriters(_ session: SQLSession, _ login: SQLConfiguration) throws {
        let channels = try session.query("SHOW ALL SLAVES STATUS").dictionaries
        guard !channels.contains(where: { $0["Slave_SQL_Running"] == "Yes" }) else {
            throw DataTransferError(
                "the source is a replica, and clients write elsewhere. Import from its primary, or run STOP ALL SLAVES first"
            )
        }
        guard try galeraNodes(session) != nil else { return }
        guard try session.query("SELECT @@log_slave_updates").scalar == "1" else {
            throw DataTransferError(
                "this Galera node does not log what other nodes write. Set log_slave_updates = ON there, and restart it"
            )
        }
        // The cutover makes every Galera node read-only, so all must be reachable.
        for session in try sessions(login) { session.close() }
    }

    private static func checkEngines(_ session: SQLSession, _ scope: ImportDatabaseFilter) throws {
        let others = try session.query(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES \
            WHERE TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED') AND ENGINE <> 'InnoDB' ORDER BY 1, 2
            """
        ).rows.filter { scope.includes($0[0] ?? "") }
        guard !others.isEmpty else { return }
        let statements: [String] = others.prefix(10).map { row in
            "ALTER TABLE \(TableName(schema: row[0] ?? "", name: row[1] ?? "").quoted) ENGINE = InnoDB;"
        }
        throw DataTransferError(
            "\(others.count) tables are not InnoDB, and cannot be copied while clients write. Run at the source:\n"
                + statements.joined(separator: "\n") + (others.count > 10 ? "\n…" : ""))
    }

    /// Throws if the cluster is itself the source, or already has tables in a database to be imported.
    static func checkCluster(_ here: SQLSession, against there: SQLSession, _ scope: ImportDatabaseFilter) throws {
        let identity: SQL = "SELECT CONCAT_WS(' ', @@hostname, @@port, @@datadir)"
        guard try here.query(identity).scalar != there.query(identity).scalar else {
            throw DataTransferError(
                "the source is this cluster's own leader; give the address of the server that you want to import from")
        }
        let names = try there.applicationDatabases().filter(scope.includes).map(\.exact)
        let occupied: [String] = try here.query("SELECT DISTINCT BINARY TABLE_SCHEMA FROM information_schema.TABLES")
            .rows
            .compactMap { $0[0] }.filter { names.contains($0.exact) }
        guard occupied.isEmpty else {
            throw DataTransferError(
                "the cluster has tables in \(occupied.sorted().joined(separator: ", ")) already. Drop these databases, or import only "
                    + "others with --databases")
        }
    }

    private static func privileges(_ error: SQLError?) -> String {
        "the account lacks privileges at the source\(error.map { " (\($0.message))" } ?? ""). "
            + "Run there: GRANT ALL PRIVILEGES ON *.* TO the account"
    }

    /// A session that sees all rows as of one transaction.
    static func snapshot(_ login: SQLConfiguration) throws(SQLError) -> SQLSession {
        let settings: SQL =
            "SET SESSION time_zone = '+00:00', sql_mode = 0, wait_timeout = 2000000, net_write_timeout = 3600"
        return try SQLSession.snapshot(login, settings: [settings])
    }

    static func position(_ session: SQLSession) throws -> GTIDPosition {
        guard let text = try session.query("SELECT @@gtid_binlog_pos").scalar, let position = GTIDPosition(text) else {
            throw DataTransferError("the source does not report its binlog position; check that log_bin is on there")
        }
        return position
    }
}

// MARK: Making the source read-only

extension ImportSourceServer {
    /// The addresses of a Galera cluster's nodes; nil for a single server.
    static func galeraNodes(_ session: SQLSession) throws(SQLError) -> [String]? {
        guard Int(try wsrep("cluster_size", session)) ?? 0 > 1 else { return nil }
        return try wsrep("incoming_addresses", session).split(separator: ",").map(String.init)
    }

    /// Opens a session on the source server, or on every node of its Galera cluster.
    static func sessions(_ login: SQLConfiguration) throws -> [SQLSession] {
        let session = try SQLSession(login)
        guard let nodes = try galeraNodes(session) else { return [session] }
        let addresses = nodes.compactMap(address)
        guard addresses.count == nodes.count else { return try group(of: session, login, count: nodes.count) }
        session.close()
        return try addresses.map { host, port in
            var other = login
            other.address = .tcp(host: host, port: port)
            do { return try SQLSession(other) } catch {
                throw DataTransferError(
                    "the Galera node \(host):\(port) cannot be reached from the leader, so it could not be made read-only: "
                        + "\(error)")
            }
        }
    }

    /// Parses an address such as `10.0.0.1:3306`; nil for `AUTO`, which a node without a configured address reports.
    private static func address(_ node: String) -> (host: String, port: Int)? {
        guard let colon = node.lastIndex(of: ":"), let port = Int(node[node.index(after: colon)...]), port > 0 else {
            return nil
        }
        return (node[..<colon].filter { !"[]".contains($0) }, port)
    }

    /// Finds the Galera nodes through the hosts in `wsrep_cluster_address`, assuming that all use the same SQL port.
    private static func group(of first: SQLSession, _ login: SQLConfiguration, count: Int) throws -> [SQLSession] {
        guard case .tcp(_, let port) = login.address else { return [first] }
        let cluster = try wsrep("cluster_state_uuid", first)
        var found = [try wsrep("gcomm_uuid", first): first]
        var failures: [String] = []
        for host in groupHosts(try first.query("SELECT @@wsrep_cluster_address").scalar ?? "")
        where found.count < count {
            var other = login
            other.address = .tcp(host: host, port: port)
            do throws(SQLError) {
                let session = try SQLSession(other)
                let (id, its) = (try wsrep("gcomm_uuid", session), try wsrep("cluster_state_uuid", session))
                if found[id] == nil, its == cluster {
                    found[id] = session
                } else {
                    session.close()
                }
            } catch { failures.append(" \(host): \(error).") }
        }
        guard found.count == count else {
            for session in found.values { session.close() }
            throw DataTransferError(
                "the source is a Galera cluster of \(count) nodes, and only \(found.count) can be found, so it could not be "
                    + "closed.\(failures.joined()) Set wsrep_node_incoming_address = HOST:PORT on every node, and "
                    + "restart them one by one")
        }
        return Array(found.values)
    }

    private static func wsrep(_ name: String, _ session: SQLSession) throws(SQLError) -> String {
        try session.query("SHOW STATUS LIKE \(literal: "wsrep_" + name)").rows.first?[1] ?? ""
    }

    /// Extracts the hosts from an address such as `gcomm://10.0.0.1,10.0.0.2:4567?pc.wait_prim=no`.
    static func groupHosts(_ address: String) -> [String] {
        guard let start = address.range(of: "://")?.upperBound else { return [] }
        return address[start...].prefix { $0 != "?" }.split(separator: ",").map { part in
            let text = part.trimmingCharacters(in: .whitespaces)
            if text.hasPrefix("[") { return String(text.dropFirst().prefix { $0 != "]" }) }
            return String(text.prefix { $0 != ":" })
        }
    }

    static func setReadOnly(_ isReadOnly: Bool, _ login: SQLConfiguration) throws {
        let sessions = try sessions(login)
        defer { for session in sessions { session.close() } }
        for session in sessions {
            try session.query("SET SESSION lock_wait_timeout = 3")
            do throws(SQLError) { try session.query("SET GLOBAL read_only = \(isReadOnly ? 1 : 0)") } catch {
                guard error.errno == 1205 else { throw error }
                throw DataTransferError("a long statement is in the way. Look at SHOW PROCESSLIST there, and try again")
            }
        }
        guard sessions.count > 1 else { return }
        // Wait until each node has applied the last commits of the others.
        for session in sessions {
            try session.query("SET SESSION wsrep_sync_wait = 15")
            try session.query("SELECT 1")
        }
    }

    /// Connected clients whose accounts a read-only server does not stop: `app (connections: 2)`; empty if there are none.
    static func writersDespiteReadOnly(_ session: SQLSession) throws(SQLError) -> String {
        // Since MariaDB 10.11, SUPER alone does not bypass `read_only`.
        let isSuperEnough = (ServerVersion(session.serverVersion)?.series ?? .init(10, 4)) < .init(10, 11)
        return try session.query(
            """
            SELECT USER, COUNT(*) FROM information_schema.PROCESSLIST \
            WHERE ID <> CONNECTION_ID() AND COMMAND NOT LIKE 'Binlog Dump%' AND QUOTE(USER) IN \
            (SELECT SUBSTRING_INDEX(GRANTEE, '@', 1) FROM information_schema.USER_PRIVILEGES \
            WHERE PRIVILEGE_TYPE IN ('READ_ONLY ADMIN'\(isSuperEnough ? ", 'SUPER'" : ""))) GROUP BY 1 ORDER BY 1
            """
        ).rows.map { "\($0[0] ?? "") (connections: \($0[1] ?? ""))" }.joined(separator: ", ")
    }

    static func runsEvents(_ session: SQLSession) throws(SQLError) -> Bool {
        try session.query("SELECT @@global.event_scheduler").scalar == "ON"
    }

    static func setEvents(_ isOn: Bool, _ login: SQLConfiguration) throws {
        for session in try sessions(login) {
            defer { session.close() }
            try session.query("SET GLOBAL event_scheduler = \(isOn ? "ON" : "OFF")")
        }
    }

    /// Makes the source writable again, and restarts its event scheduler if the cutover stopped it.
    static func reopen(_ record: ImportJobRecord, _ login: SQLConfiguration) throws {
        try setReadOnly(false, login)
        if record.hasStoppedEvents == true { try setEvents(true, login) }
    }
}
