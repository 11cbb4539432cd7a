import ClusterCore
import DataTransfer
import Foundation
import Glibc
import MariaDBClient

/// A running server whose data moves into the cluster.
struct ImportSource: Codable, Sendable, Equatable {
    var host: String
    var port: Int
    var user: String
    var usesTLS: Bool
    var scope: ImportScope
    /// The source's password, encrypted because it is stored in a table of the cluster.
    var sealedPassword: String

    init(host: String, port: Int, user: String, usesTLS: Bool, scope: ImportScope, sealedPassword: String) {
        self.host = host
        self.port = port
        self.user = user
        self.usesTLS = usesTLS
        self.scope = scope
        self.sealedPassword = sealedPassword
    }

    func login(password: String) -> SQLConfiguration {
        SQLConfiguration(
            address: .tcp(host: host, port: port), user: user, password: password,
            tls: usesTLS ? SQLConfiguration.TLS(verifiesServer: false) : nil, connectTimeout: .seconds(10),
            readTimeout: .seconds(3_600))
    }

    /// The option file with which MariaDB's client programs connect to the source.
    func optionFile(password: String) -> String {
        let escaped = password.replacingOccurrences(of: "\\", with: "\\\\").replacingOccurrences(of: "\"", with: "\\\"")
        return """
            [client]
            host=\(host)
            port=\(port)
            protocol=tcp
            user="\(user)"
            password="\(escaped)"
            \(usesTLS ? "ssl" : "loose-skip-ssl")
            loose-skip-ssl-verify-server-cert

            """
    }

    // MARK: Preflight checks

    /// Throws if the source cannot be imported. Changes nothing.
    static func check(_ session: SQLSession, _ login: SQLConfiguration, _ scope: ImportScope) throws {
        guard session.serverVersion.contains("MariaDB") else {
            throw ImportError(
                "the source is not a MariaDB server (\(session.serverVersion)); only those can be imported")
        }
        guard try session.query("SELECT @@log_bin").scalar == "1" else {
            throw ImportError(
                "the source writes no binary log, so it cannot be followed. Set log_bin in its configuration, and restart it"
            )
        }
        let status: [String: String]
        do throws(SQLError) {
            status = try session.query("SHOW MASTER STATUS").dictionaries.first ?? [:]
            try session.query("SHOW SLAVE HOSTS")
        } catch { throw ImportError(privileges(error)) }
        for setting in ["Binlog_Do_DB", "Binlog_Ignore_DB"] where status[setting]?.isEmpty == false {
            throw ImportError("the source does not log all databases (\(setting)). Remove that setting, and restart it")
        }
        guard try session.query("SELECT @@global.binlog_format").scalar != "STATEMENT" else {
            throw ImportError(
                "the source logs statements, and those may do something else in the cluster. Run there: "
                    + "SET GLOBAL binlog_format = 'ROW'. Then let its clients connect again")
        }
        try checkWriters(session, login)
        let grants = try session.query("SHOW GRANTS").rows.compactMap { $0.first ?? nil }.joined(separator: "\n")
        guard grants.contains("ALL PRIVILEGES ON *.*") || (grants.contains("RELOAD") && grants.contains("SELECT"))
        else {
            throw ImportError(privileges(nil))
        }
        let present = try session.applicationDatabases()
        for name in scope.databases?.sorted() ?? [] where !present.contains(name) {
            throw ImportError("the source has no database \(name)")
        }
        guard present.contains(where: scope.includes) else {
            throw ImportError("the source has no databases to import")
        }
        try checkEngines(session, scope)
    }

    /// Checks that the source's binlog has all writes, and that the source can be made read-only.
    private static func checkWriters(_ session: SQLSession, _ login: SQLConfiguration) throws {
        let channels = try session.query("SHOW ALL SLAVES STATUS").dictionaries
        guard !channels.contains(where: { $0["Slave_SQL_Running"] == "Yes" }) else {
            throw ImportError(
                "the source is a replica, and clients write elsewhere. Import from its primary, or run STOP ALL SLAVES first"
            )
        }
        guard try galeraNodes(session) != nil else { return }
        guard try session.query("SELECT @@log_slave_updates").scalar == "1" else {
            throw ImportError(
                "this Galera node does not log what other nodes write. Set log_slave_updates = ON there, and restart it"
            )
        }
        // The cutover makes every Galera node read-only, so all must be reachable.
        for session in try sessions(login) { session.close() }
    }

    private static func checkEngines(_ session: SQLSession, _ scope: ImportScope) throws {
        let others = try session.query(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES \
            WHERE TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED') AND ENGINE <> 'InnoDB' ORDER BY 1, 2
            """
        ).rows.filter { scope.includes($0[0] ?? "") }
        guard !others.isEmpty else { return }
        let statements = others.prefix(10).map { row in
            "ALTER TABLE \(SQLSession.quoted(row[0] ?? "")).\(SQLSession.quoted(row[1] ?? "")) ENGINE = InnoDB;"
        }
        throw ImportError(
            "\(others.count) tables are not InnoDB, and cannot be copied while clients write. Run at the source:\n"
                + statements.joined(separator: "\n") + (others.count > 10 ? "\n…" : ""))
    }

    /// Throws if the cluster is itself the source, or already has tables in a database to be imported.
    static func checkCluster(_ here: SQLSession, against there: SQLSession, _ scope: ImportScope) throws {
        let identity = "SELECT CONCAT_WS(' ', @@hostname, @@port, @@datadir)"
        guard try here.query(identity).scalar != there.query(identity).scalar else {
            throw ImportError("the source is this cluster's own leader")
        }
        let names = try there.applicationDatabases().filter(scope.includes)
        let occupied = try here.query("SELECT DISTINCT TABLE_SCHEMA FROM information_schema.TABLES").rows
            .compactMap { $0[0] }.filter(names.contains)
        guard occupied.isEmpty else {
            throw ImportError(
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
        var login = login
        login.initStatements += [
            "SET SESSION time_zone = '+00:00', sql_mode = '', wait_timeout = 2000000, net_write_timeout = 3600",
            "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ", "START TRANSACTION WITH CONSISTENT SNAPSHOT",
        ]
        return try SQLSession(login)
    }

    static func position(_ session: SQLSession) throws -> GTIDPosition {
        guard let text = try session.query("SELECT @@gtid_binlog_pos").scalar, let position = GTIDPosition(text) else {
            throw ImportError("the source does not say where its binary log ends")
        }
        return position
    }
}
