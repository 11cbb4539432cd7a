import ClusterCore
import Foundation
import Glibc
import MariaDBClient
import MariaDBServer
import Platform
import Probes

/// A MariaDB server that runs on this host without an agent.
struct PreexistingMariaDB {
    let dataDirectory: String
    let pid: pid_t
    let version: ServerVersion
    let profile: MariaDBSettingsSnapshot
    private let session: SQLSession
    /// The command line and environment of the process.
    private let arguments: [String]
    private let environment: [String]

    private static let sockets = ["/run/mysqld/mysqld.sock", "/var/lib/mysql/mysql.sock", "/tmp/mysql.sock"]

    /// Finds the server that runs on a data directory, and logs in as this OS user.
    init(on path: String, socket: String?) throws {
        let directory = URL(fileURLWithPath: path).resolvingSymlinksInPath().path
        guard FileManager.default.fileExists(atPath: directory + "/mysql") else {
            throw CLIError(
                """
                \(path) is not the data directory of a MariaDB server; give --adopt the directory that SELECT \
                @@datadir shows
                """)
        }
        var problem = "no server listens on \(socket ?? Self.sockets.joined(separator: ", "))"
        for socket in socket.map({ [$0] }) ?? Self.sockets + [directory + "/mysql.sock"]
        where FileManager.default.fileExists(atPath: socket) {
            do {
                let session = try SQLSession(
                    SQLConfiguration(address: .unix(socket), user: NSUserName(), connectTimeout: .seconds(5)))
                let row = try session.query("SELECT @@datadir, @@pid_file, @@version").rows.first ?? []
                let found = URL(fileURLWithPath: row[0] ?? "").resolvingSymlinksInPath().path
                guard found == directory else {
                    problem = "the server at \(socket) uses \(found)"
                    continue
                }
                let pidFile = URL(fileURLWithPath: row[1] ?? "", relativeTo: URL(fileURLWithPath: directory + "/")).path
                guard let text = FileManager.default.text(atPath: pidFile),
                    let pid = pid_t(text.trimmingCharacters(in: .whitespacesAndNewlines)),
                    let version = ServerVersion(row[2] ?? "")
                else { throw SQLError(kind: .client, message: "its process cannot be found by \(pidFile)") }
                let profile = try MariaDBSettingsSnapshot(session, pid: pid)
                self.profile = profile
                (arguments, environment) = (
                    Self.strings(in: "/proc/\(pid)/cmdline"), Self.strings(in: "/proc/\(pid)/environ")
                )
                (dataDirectory, self.pid, self.version, self.session) = (directory, pid, version, session)
                return
            } catch { problem = "\(socket): \(error)" }
        }
        throw CLIError(
            "cannot log in to the server that uses \(path): \(problem). Check that the server runs, and run this command as root. If "
                + "its socket is elsewhere, add --socket PATH")
    }

    private static func strings(in file: String) -> [String] {
        let content = (try? FileHandle(forReadingAtPath: file)?.readToEnd()) ?? Data()
        return content.split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
    }

    // MARK: Inspecting the server

    /// The reasons why this server cannot be adopted in its current state.
    func obstacles() throws -> [String] {
        var obstacles: [String] = []
        if !version.truncatesUnacknowledgedTail {
            obstacles.append(
                "MariaDB \(version) is too old. Upgrade the server first: to 10.6.19, 10.11.9, 11.4.3 or later"
            )
        }
        if let installed = MariaDBExecutable.version(of: try MariaDBExecutable.require("mariadbd")),
            installed.series != version.series
        {
            obstacles.append("it runs MariaDB \(version), but \(installed) is installed: finish that upgrade first")
        }
        if try !DatabaseProbe.replicaChannels(session).isEmpty {
            obstacles.append(
                "it is a replica of another server: run STOP SLAVE and RESET SLAVE ALL first, once it has caught up; that ends its replication"
            )
        }
        let values = try DatabaseProbe.variables(
            session,
            [
                "binlog_storage_engine", "wsrep_on", "innodb_data_home_dir", "innodb_undo_directory",
                "innodb_log_group_home_dir", "aria_log_dir_path", "innodb_data_file_path", "innodb_temp_data_file_path",
            ])
        if let engine = values["binlog_storage_engine"], !engine.isEmpty {
            obstacles.append(
                "its binlog is inside InnoDB: remove binlog_storage_engine from its option file and restart it")
        }
        if values["wsrep_on"] == "ON" {
            obstacles.append(
                "it is a Galera node. A bridge connects Galera clusters: see /usr/share/doc/wolfscale/docs/bridge/setup.md"
            )
        }
        for (name, value) in values.sorted(by: { $0.key < $1.key })
        where value.hasPrefix("/") && URL(fileURLWithPath: value).resolvingSymlinksInPath().path != dataDirectory {
            obstacles.append(
                "\(name) is \(value): all of its files must be in \(dataDirectory). Stop the server, move the files there, and set \(name) to that directory"
            )
        }
        return obstacles
    }

    var socket: String { profile.variables["socket"] ?? "" }

    /// The server's TCP addresses. A server without networking gets loopback, which the proxy needs.
    var address: (hosts: [String], port: Int) {
        guard let port = profile.variables["port"].flatMap(Int.init), port != 0 else { return (["127.0.0.1"], 3306) }
        let hosts = (profile.variables["bind_address"] ?? "").split { $0 == "," || $0 == " " }.map(String.init)
        return (hosts.isEmpty ? ["*"] : hosts, port)
    }

    /// The names of the server's schemas, without the system schemas.
    func schemas() throws -> [String] {
        try session.query(
            """
            SELECT SCHEMA_NAME FROM information_schema.SCHEMATA \
            WHERE SCHEMA_NAME NOT IN ('mysql', 'sys', 'performance_schema', 'information_schema') ORDER BY 1
            """
        ).rows.compactMap { $0[0] }
    }

    func tablesOutsideInnoDB() throws -> [NonInnoDBTable] { try DatabaseProbe.nonTransactionalTables(session) }

    /// The options from the server's option files and command line.
    func startOptions() -> [OptionFileLine] {
        let selectors = arguments.filter { $0.hasPrefix("--defaults-") || $0 == "--no-defaults" }
        let printed = try? MariaDBExecutable.run(
            "/usr/bin/env", context + ["my_print_defaults"] + selectors + ["--mysqld"])
        return ((printed ?? "").split(separator: "\n").map(String.init) + arguments).filter { $0.hasPrefix("--") }
            .map { OptionFileLine(argument: String($0.dropFirst(2))) }
    }

    /// Arguments for `env` that restore the working directory and the variables with which the server was started.
    private var context: [String] {
        let directory = environment.first { $0.hasPrefix("PWD=") }.map { String($0.dropFirst("PWD=".count)) }
        let variables = environment.filter { $0.starts(with: /(TZ|HOME|TMPDIR|MYSQL_\w+|MARIADB_\w+)=/) }
        return ["-C", directory.flatMap { access($0, X_OK) == 0 ? $0 : nil } ?? "/"] + variables
    }

    /// The plugin libraries that were loaded by server options, not by `INSTALL SONAME`.
    func loadedLibraries() throws -> [String] {
        try session.query(
            """
            SELECT DISTINCT PLUGIN_LIBRARY FROM information_schema.PLUGINS WHERE PLUGIN_LIBRARY IS NOT NULL \
            AND PLUGIN_NAME NOT IN (SELECT name FROM mysql.plugin) ORDER BY 1
            """
        ).rows.compactMap { $0[0] }
    }

    /// The plugins that `INSTALL SONAME` registered in `mysql.plugin`.
    func installedPlugins() throws -> [(name: String, library: String)] {
        try session.query("SELECT LOWER(name), dl FROM mysql.plugin").rows.map { ($0[0] ?? "", $0[1] ?? "") }
    }

    /// The accounts whose logins depend on the server's OS user, or do not pass through the proxy.
    func loginChanges() throws -> [String] {
        func uses(_ plugins: SQL) -> SQL { "Priv REGEXP '\"plugin\": *\"(\(plugins))\"'" }
        let kinds: [(condition: SQL, effect: String)] = [
            (
                uses("pam|gssapi"),
                "log in by PAM or GSSAPI, which works only if the agent's user gets access to their files"
            ),
            (
                """
                (\(uses("pam|gssapi|unix_socket|mysql_old_password")) OR JSON_VALUE(Priv, '$.ssl_type') > 1 OR \
                Host REGEXP '^[^:]*[a-z][^:]*$' AND Host <> 'localhost') AND User NOT IN (\(value: ""), 'root', 'mysql')
                """,
                "can log in to the server, but not through the proxy"
            ),
        ]
        return try kinds.compactMap { condition, effect in
            let accounts = try session.query(
                "SELECT CONCAT(User, '@', Host) FROM mysql.global_priv WHERE \(condition) ORDER BY 1"
            )
            .rows.compactMap { $0[0] }
            return accounts.isEmpty ? nil : "these accounts \(effect): \(accounts.joined(separator: ", "))"
        }
    }

    // MARK: Stopping and restarting the server

    /// Flushes InnoDB's dirty pages while clients continue, so that the shutdown takes a second instead of a minute.
    func flushDirtyPages() throws {
        try session.query("SET GLOBAL innodb_max_dirty_pages_pct = 0")
        _ = try blockingWait(upTo: .seconds(120), pollingEvery: .milliseconds(200)) {
            let dirty = try session.query("SHOW GLOBAL STATUS LIKE 'Innodb_buffer_pool_pages_dirty'").rows.first?[1]
            return Int(dirty ?? "0") ?? 0 < 2_000
        }
    }

    /// Shuts the server down cleanly, and disables its systemd service.
    /// - Returns: The server's final GTID state, and the service that was disabled.
    func stop() throws -> (held: GTIDState, service: SystemdService?) {
        let binlog = try session.query("SELECT @@log_bin_basename").scalar
        var held = GTIDState(try DatabaseProbe.observe(session).slavePosition.gtids)
        let service = try Self.service(of: pid)
        do {
            if let service {
                try service.disable()
            } else {
                // The server may exit before it answers SHUTDOWN.
                _ = try? session.query("SHUTDOWN")
            }
            guard blockingWait(upTo: .seconds(600), pollingEvery: .milliseconds(10), until: { !isRunning }) else {
                throw CLIError("the server (process \(pid)) has not exited within 10 minutes")
            }
        } catch {
            var advice = "Nothing was moved; check the server's error log, and run this command again"
            if let service {
                do { try service.enable() } catch {
                    advice += ". Switch its service on again: systemctl enable --now \(service.name)"
                }
            }
            throw CLIError("cannot stop the server: \(error). \(advice)")
        }
        // A clean shutdown writes the final GTID state to the binlog's `.state` file.
        if let binlog, let text = FileManager.default.text(atPath: binlog + ".state") {
            let gtids = text.split(separator: "\n").joined(separator: ",")
            if let state = GTIDState(gtids) { held.advance(to: state) }
        }
        return (held, service)
    }

    /// Whether the server's process is alive. A zombie still accepts signals, so its state is checked too.
    private var isRunning: Bool {
        kill(pid, 0) == 0 && Self.strings(in: "/proc/\(pid)/stat").first?.contains(") Z ") != true
    }

    /// Restarts the server the way it was originally started, and waits until it accepts connections.
    func restart(_ service: SystemdService?, as user: uid_t) throws {
        if let service { return try service.enable() }
        let command =
            ["/usr/bin/env"] + context + ["setsid", try MariaDBExecutable.require("mariadbd")] + arguments.dropFirst()
        _ = try ChildProcess.spawn(command + (geteuid() == 0 ? ["--user=\(user)"] : []), log: "/dev/null")
        let isUp = blockingWait(upTo: .seconds(120)) { (try? SQLSession(session.configuration)) != nil }
        guard isUp else { throw CLIError("it does not answer at \(socket)") }
    }

    private static func service(of pid: pid_t) throws -> SystemdService? {
        guard FileManager.default.fileExists(atPath: "/run/systemd/system") else { return nil }
        // systemd reports a MainPID of 0 for a service that does not exist.
        return try ["mariadb", "mysql", "mysqld"].first { try SystemdService.property("MainPID", of: $0) == "\(pid)" }
            .map { try SystemdService(name: $0) }
    }
}

/// Blocks the thread until `condition` holds. Returns false if it still does not hold after `timeout`.
private func blockingWait(
    upTo timeout: Duration, pollingEvery interval: Duration = .milliseconds(100), until condition: () throws -> Bool
) rethrows -> Bool {
    let deadline = ContinuousClock.now + timeout
    while try !condition() {
        guard .now < deadline else { return false }
        Thread.sleep(forTimeInterval: interval / .seconds(1))
    }
    return true
}
