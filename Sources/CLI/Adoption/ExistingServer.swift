import ClusterCore
import Foundation
import Glibc
import Keeper
import MariaDBClient
import NodeRuntime
import Probes

/// A MariaDB server that runs on this host without an agent.
struct ExistingServer {
    let dataDirectory: String
    let pid: pid_t
    let version: ServerVersion
    private let session: SQLSession

    private static let sockets = ["/run/mysqld/mysqld.sock", "/var/lib/mysql/mysql.sock", "/tmp/mysql.sock"]

    /// Finds the server that runs on a data directory, and logs in as this OS user.
    init(on path: String, socket: String?) throws {
        let directory = URL(fileURLWithPath: path).resolvingSymlinksInPath().path
        guard FileManager.default.fileExists(atPath: directory + "/mysql") else {
            throw CommandFailure("\(path) is not the data directory of a MariaDB server")
        }
        var problem = "no server listens on \(socket ?? Self.sockets.joined(separator: ", "))"
        for socket in socket.map({ [$0] }) ?? Self.sockets + [directory + "/mysql.sock"]
        where FileManager.default.fileExists(atPath: socket) {
            do throws(SQLError) {
                let session = try SQLSession(
                    SQLConfiguration(address: .unix(socket), user: NSUserName(), connectTimeout: .seconds(5)))
                let row = try session.query("SELECT @@datadir, @@pid_file, @@version").rows.first ?? []
                let found = URL(fileURLWithPath: row[0] ?? "").resolvingSymlinksInPath().path
                guard found == directory else {
                    problem = "the server at \(socket) uses \(found)"
                    continue
                }
                let pidFile = URL(fileURLWithPath: row[1] ?? "", relativeTo: URL(fileURLWithPath: directory + "/")).path
                guard let text = FileManager.default.contents(atPath: pidFile),
                    let pid = pid_t(
                        String(decoding: text, as: UTF8.self).trimmingCharacters(in: .whitespacesAndNewlines)),
                    let version = ServerVersion(row[2] ?? "")
                else { throw SQLError(kind: .client, message: "its process cannot be found by \(pidFile)") }
                (dataDirectory, self.pid, self.version, self.session) = (directory, pid, version, session)
                return
            } catch { problem = "\(socket): \(error)" }
        }
        throw CommandFailure(
            "cannot log in to the server that uses \(path): \(problem). Check that the server runs, and run this command as root. If "
                + "its socket is elsewhere, add --socket PATH")
    }

    // MARK: What it is

    /// Why its data cannot be taken over as they are.
    func obstacles() throws -> [String] {
        var obstacles: [String] = []
        if !version.truncatesUnacknowledgedTail {
            obstacles.append(
                "MariaDB \(version) is too old. Upgrade the server first: to 10.6.19, 10.11.9, 11.4.3 or later"
            )
        }
        if try !DatabaseProbe.replicaChannels(session).isEmpty {
            obstacles.append("it is a replica of another server: run STOP SLAVE and RESET SLAVE ALL first")
        }
        let values = try DatabaseProbe.variables(
            session,
            [
                "binlog_storage_engine", "wsrep_on", "innodb_data_home_dir", "innodb_undo_directory",
                "innodb_log_group_home_dir",
            ])
        if let engine = values["binlog_storage_engine"], !engine.isEmpty {
            obstacles.append(
                "its binlog is inside InnoDB: remove binlog_storage_engine from its option file and restart it")
        }
        if values["wsrep_on"] == "ON" {
            obstacles.append(
                "it is a Galera node. A bridge connects Galera clusters: see /usr/share/doc/wolfscale/docs/galera-bridge.md"
            )
        }
        for (name, value) in values.sorted(by: { $0.key < $1.key })
        where value.hasPrefix("/") && URL(fileURLWithPath: value).resolvingSymlinksInPath().path != dataDirectory {
            obstacles.append("\(name) is \(value): all of its files must be in \(dataDirectory)")
        }
        return obstacles
    }

    /// Where clients reach it.
    func address() throws -> (host: String, port: Int) {
        let row = try session.query("SELECT @@bind_address, @@port").rows.first ?? []
        let host = row[0].flatMap { ["", "*", "::"].contains($0) ? nil : $0 } ?? "0.0.0.0"
        return (host, row[1].flatMap { Int($0) } ?? 3306)
    }

    /// Those of applications.
    func schemas() throws -> [String] {
        try session.query(
            """
            SELECT SCHEMA_NAME FROM information_schema.SCHEMATA \
            WHERE SCHEMA_NAME NOT IN ('mysql', 'sys', 'performance_schema', 'information_schema') ORDER BY 1
            """
        ).rows.compactMap { $0[0] }
    }

    func tablesOutsideInnoDB() throws -> [ForeignTable] { try DatabaseProbe.nonTransactionalTables(session) }

    /// What its administrator has set, as lines of an option file, without what the agent decides.
    func settings() throws -> [String] {
        let rows = try session.query(
            """
            SELECT LOWER(VARIABLE_NAME), GLOBAL_VALUE FROM information_schema.SYSTEM_VARIABLES \
            WHERE GLOBAL_VALUE IS NOT NULL AND (GLOBAL_VALUE_ORIGIN IN ('CONFIG', 'COMMAND-LINE', 'SQL') OR VARIABLE_NAME IN \
            ('CHARACTER_SET_SERVER', 'COLLATION_SERVER', 'EVENT_SCHEDULER', 'LOWER_CASE_TABLE_NAMES', 'SQL_MODE')) ORDER BY 1
            """
        ).rows
        return try plugins()
            + rows.compactMap { row in
                guard let name = row[0], let value = row[1], !Self.isDecidedByAgent(name) else { return nil }
                return value.contains { $0 == "#" || $0 == ";" } ? "\(name)=\"\(value)\"" : "\(name)=\(value)"
            }
    }

    /// No variable has the lines that load plugins. Those that `INSTALL SONAME` has loaded are known to the data.
    private func plugins() throws -> [String] {
        try session.query(
            """
            SELECT DISTINCT PLUGIN_LIBRARY FROM information_schema.PLUGINS WHERE PLUGIN_LIBRARY IS NOT NULL \
            AND PLUGIN_STATUS = 'ACTIVE' AND PLUGIN_NAME NOT IN (SELECT name FROM mysql.plugin) ORDER BY 1
            """
        ).rows.compactMap { row in row[0].map { "plugin_load_add=\($0)" } }
    }

    private static let ownNames: Set<String> = [
        "basedir", "bind_address", "binlog_storage_engine", "datadir", "init_file", "innodb_data_home_dir",
        "innodb_log_group_home_dir",
        "innodb_undo_directory", "log_error", "pid_file", "port", "read_only", "secure_timestamp", "server_id",
        "skip_networking", "skip_slave_start", "socket", "tmpdir", "timestamp", "user",
    ]
    private static let ownPrefixes = [
        "binlog_checksum", "binlog_do_db", "binlog_format", "binlog_ignore_db", "gtid_", "log_bin",
        "log_slave_updates", "relay_log", "replicate_", "report_", "rpl_",
        "slave_", "sync_binlog", "wsrep_",
    ]

    private static func isDecidedByAgent(_ name: String) -> Bool {
        ownNames.contains(name) || ownPrefixes.contains { name.hasPrefix($0) }
            || ServerOptions.guarantee.contains { $0.option == name && name != "event_scheduler" }
    }

    // MARK: Its end

    /// Lets it write what it has in memory while clients go on, so that stopping it takes a second and not a minute.
    func writeOutMemory() throws {
        try session.query("SET GLOBAL innodb_max_dirty_pages_pct = 0")
        let deadline = ContinuousClock.now + .seconds(120)
        while ContinuousClock.now < deadline {
            let dirty = try session.query("SHOW GLOBAL STATUS LIKE 'Innodb_buffer_pool_pages_dirty'").rows.first?[1]
            if Int(dirty ?? "0") ?? 0 < 2_000 { return }
            usleep(200_000)
        }
    }

    /// Ends it in order, and keeps whoever starts it at boot from doing so again.
    /// - Returns: the transactions that it holds, and the service that was switched off.
    func stop() throws -> (held: GTIDState, service: SystemService?) {
        let binlog = try session.query("SELECT @@log_bin_basename").scalar
        var held = GTIDState(try DatabaseProbe.observe(session).slavePosition.gtids)
        let service = try Self.service(of: pid)
        do {
            if let service {
                try service.switchOff()
            } else {
                do throws(SQLError) { try session.query("SHUTDOWN") } catch {
                    // It may end before it answers.
                }
            }
            let deadline = ContinuousClock.now + .seconds(600)
            while kill(pid, 0) == 0 {
                guard ContinuousClock.now < deadline else {
                    throw CommandFailure("the server (process \(pid)) has not ended within 10 minutes")
                }
                usleep(10_000)
            }
        } catch {
            var advice = "Nothing was moved"
            if let service {
                do { try service.switchOn() } catch {
                    advice += ". Switch its service on again: systemctl enable --now \(service.name)"
                }
            }
            throw CommandFailure("cannot stop the server: \(error). \(advice)")
        }
        // Written by a polite shutdown, after the last transaction.
        if let binlog, let text = FileManager.default.contents(atPath: binlog + ".state") {
            let gtids = String(decoding: text, as: UTF8.self).split(separator: "\n").joined(separator: ",")
            if let state = GTIDState(gtids) { held.advance(to: state) }
        }
        return (held, service)
    }

    private static func service(of pid: pid_t) throws -> SystemService? {
        guard FileManager.default.fileExists(atPath: "/run/systemd/system") else { return nil }
        // The process is 0 for a service that does not exist.
        return try ["mariadb", "mysql", "mysqld"].first { try SystemService.property("MainPID", of: $0) == "\(pid)" }
            .map { try SystemService(name: $0) }
    }
}

/// A service of systemd, with the sockets that start it: Debian's `mariadb.socket` takes the server's port at each boot.
struct SystemService {
    let name: String
    let sockets: [String]

    init(name: String) throws {
        self.name = name
        sockets = try Self.property("TriggeredBy", of: name).split(separator: " ").map(String.init)
    }

    func switchOff() throws { try ManagedServer.run("/bin/systemctl", ["disable", "--now", name] + sockets) }

    func switchOn() throws {
        try ManagedServer.run("/bin/systemctl", ["enable", name] + sockets)
        try ManagedServer.run("/bin/systemctl", ["start", name])
    }

    static func property(_ property: String, of name: String) throws -> String {
        try ManagedServer.run("/bin/systemctl", ["show", "-p", property, "--value", name])
            .trimmingCharacters(in: .whitespacesAndNewlines)
    }
}
